//! The links of a chain: attaching, fetching, forwarding, and reporting commits.

use palisade_wire::{Generation, PeerAddress};

use super::{Body, Chain, Message};
use crate::{After, Effects, Entry};

/// Limit of the entries in one message, in bytes.
pub(super) const MAX_MESSAGE_BYTES: usize = 1024 * 1024;

/// Limit of the entries in the first [`SHORT_MESSAGES`] of a turn, in bytes. A member forwards a
/// message only once it has all of it, so with long ones the links of a chain would take turns.
const SHORT_MESSAGE_BYTES: usize = 16 * 1024;

/// A longer backlog continues in long messages: each message behind a lost one causes a probe.
const SHORT_MESSAGES: usize = 32;

/// Once the head has sent this many bytes beyond one stable index, it waits for the next. That
/// would else queue behind a whole burst, and the links would be idle while the burst commits.
const MAX_UNSTABLE_BYTES: usize = 64 * 1024;

/// The link to a successor that has attached.
#[derive(Debug)]
pub(super) struct Downstream {
    /// The link that the successor drew. Every `Forward` carries it.
    link: u64,
    /// Index of the next entry to send.
    next_index: u64,
    /// The stable index last sent; `None` before the first one.
    told_stable: Option<u64>,
    /// The size of the entries that were sent with that index, and lie beyond it.
    unstable_bytes: usize,
    /// Index up to which the successor holds all entries durably, as far as it has said so.
    pub(super) held_index: u64,
}

/// The entries and the stable index that a predecessor sent.
pub(super) struct Forwarded {
    /// Index and epoch of the entry before them.
    pub(super) previous: (u64, u64),
    pub(super) stable_index: u64,
    pub(super) entries: Vec<Entry>,
}

/// The report of a successor that attaches.
#[derive(Clone, Copy)]
pub(super) struct Attached {
    pub(super) link: u64,
    pub(super) last_index: u64,
    pub(super) last_term: u64,
    pub(super) commit_index: u64,
}

impl Chain {
    /// Takes the next step towards links to both neighbours.
    pub(super) fn link_up(&mut self, effects: &mut Effects<Message>) {
        if !self.is_attached() {
            self.probe(effects);
        } else if !self.is_head() && !self.is_fed() {
            self.ask_for_probe(effects);
        }
    }

    pub(super) fn probe(&mut self, effects: &mut Effects<Message>) {
        if let Some(successor) = self.successor() {
            let probe = self.message(Body::Probe { session: self.session });
            effects.send(successor, probe, After::Appends);
        }
    }

    pub(super) fn ask_for_probe(&mut self, effects: &mut Effects<Message>) {
        if let Some(predecessor) = self.predecessor() {
            effects.send(predecessor, self.message(Body::Hello), After::Appends);
        }
    }

    /// Probes the successor if the commit index stalls, because messages may have been lost.
    pub(super) fn probe_if_stalled(&mut self, now_us: u64, effects: &mut Effects<Message>) {
        let moved = self.commit_index != self.stall_commit;
        // A new tail may have said in a lost message that it holds all entries.
        let awaits_tail = self.successor() == self.tail() && !self.completes_tail();
        if moved || self.commit_index == self.log.last_index() && !awaits_tail {
            self.stall_commit = self.commit_index;
            self.stall_due_us = now_us + self.timing.stall_us;
        } else if now_us >= self.stall_due_us && self.downstream.is_some() {
            self.stall_due_us = now_us + self.timing.stall_us;
            self.probe(effects);
        }
    }

    /// Reports to the predecessor where this log ends.
    pub(super) fn attach(&mut self, session: u64, effects: &mut Effects<Message>) {
        let Some(predecessor) = self.predecessor() else { return };
        let link = match self.link {
            Some((of_session, link)) if of_session == session => link,
            _ => self.random.u64(..),
        };
        self.link = Some((session, link));
        let body = Body::Attach {
            session,
            link,
            last_index: self.log.last_index(),
            last_term: self.log.last_term(),
            commit_index: self.commit_index,
        };
        effects.send(predecessor, self.message(body), After::Appends);
    }

    /// Handles the successor's report of where its log ends.
    pub(super) fn attached(&mut self, attached: Attached, effects: &mut Effects<Message>) {
        let Attached { link, last_index, last_term, commit_index } = attached;
        if last_index > self.log.last_index() {
            if self.downstream.is_none() {
                let body =
                    Body::Fetch { session: self.session, from_index: self.log.last_index() + 1 };
                if let Some(successor) = self.successor() {
                    effects.send(successor, self.message(body), After::Nothing);
                }
            }
            return;
        }
        // A new tail may have waited for so long that these were dropped. It must leave and catch
        // up.
        let held_index = self.downstream.as_ref().map_or(0, |downstream| downstream.held_index);
        let held_index = last_index.max(held_index);
        self.lacks_dropped = held_index + 1 < self.log.first_index();
        // Logs of one chain agree wherever both have entries. If they differ, the successor holds
        // entries of an epoch whose members all lost them. It then stays unattached, and `is_ready`
        // stays false here.
        if self.log.term_at(last_index) != Some(last_term) {
            // A restart may cut a new tail's log back to its time as a shadow, whose terms are its
            // own. It must leave too.
            let is_shadow = Generation::of(last_term) < Generation::of(self.membership.epoch);
            self.lacks_dropped |=
                self.downstream.is_none() && (is_shadow || last_index < self.commit_index);
            return;
        }
        let first = self.downstream.is_none();
        self.downstream = Some(Downstream {
            link,
            next_index: last_index + 1,
            told_stable: None,
            unstable_bytes: 0,
            held_index,
        });
        self.commit_to(commit_index.clamp(self.commit_index, self.log.last_index()), effects);
        if first {
            self.ask_for_probe(effects);
        }
    }

    pub(super) fn answer_fetch(
        &mut self,
        to: PeerAddress,
        session: u64,
        from_index: u64,
        effects: &mut Effects<Message>,
    ) {
        let entries = self.log.slice(from_index, MAX_MESSAGE_BYTES);
        effects.send(to, self.message(Body::Fetched { session, entries }), After::Nothing);
    }

    /// Appends the entries that the successor held beyond this log, and probes it again.
    pub(super) fn fetched(
        &mut self,
        from: PeerAddress,
        entries: Vec<Entry>,
        now_us: u64,
        effects: &mut Effects<Message>,
    ) {
        for entry in entries {
            if entry.term > self.membership.epoch {
                return effects.invalid(from, "an entry of a later epoch");
            }
            if entry.index == self.log.last_index() + 1 && entry.term >= self.log.last_term() {
                self.log.append(entry, now_us, effects);
            }
        }
        self.probe(effects);
    }

    /// Handles entries and a stable index from the predecessor.
    pub(super) fn accept(
        &mut self,
        from: PeerAddress,
        forwarded: Forwarded,
        now_us: u64,
        effects: &mut Effects<Message>,
    ) {
        let Forwarded { previous: (previous_index, previous_term), stable_index, entries } =
            forwarded;
        if self.log.term_at(previous_index) != Some(previous_term) {
            if previous_index > self.log.last_index() {
                // A message was lost.
                self.ask_for_probe(effects);
            }
            return;
        }
        let first_index = self.log.first_index();
        for entry in entries.into_iter().filter(|entry| entry.index >= first_index) {
            match self.log.term_at(entry.index) {
                // The entry was sent again.
                Some(term) if term == entry.term => {}
                Some(_) => return effects.invalid(from, "another entry in place of a known one"),
                None if entry.index == self.log.last_index() + 1
                    && (self.log.last_term()..=self.membership.epoch).contains(&entry.term) =>
                {
                    self.log.append(entry, now_us, effects);
                }
                None => return effects.invalid(from, "entries with a gap or of a wrong epoch"),
            }
        }
        if self.upstream_stable.is_none() {
            self.first_stable = stable_index;
        }
        self.upstream_stable = Some(stable_index.max(self.upstream_stable.unwrap_or(0)));
        self.advance_commit(effects);
    }

    /// Returns true if the successor lacks the stable index, without which nothing commits.
    pub(super) fn owes_stable_index(&self) -> bool {
        self.downstream.as_ref().is_some_and(|link| link.told_stable != Some(self.stable_index()))
    }

    /// Sends the successor its next entries, and the stable index if it has changed.
    pub(super) fn send_entries(&mut self, effects: &mut Effects<Message>) {
        // A member that is not fed does not know what is stable upstream.
        if !self.is_head() && !self.is_fed() {
            return;
        }
        let stable_index = self.stable_index();
        let (epoch, is_head) = (self.membership.epoch, self.is_head());
        let (Some(successor), Some(link)) = (self.successor(), &mut self.downstream) else {
            return;
        };
        // A late `Attach` may name an index that was dropped since. Only committed entries are
        // dropped, and the successor holds those.
        link.next_index = link.next_index.max(self.log.first_index());
        if link.told_stable != Some(stable_index) {
            link.unstable_bytes = 0;
        }
        for sent in 0.. {
            if is_head && link.unstable_bytes >= MAX_UNSTABLE_BYTES {
                return;
            }
            let max_bytes =
                if sent < SHORT_MESSAGES { SHORT_MESSAGE_BYTES } else { MAX_MESSAGE_BYTES };
            let entries = self.log.slice(link.next_index, max_bytes);
            if entries.is_empty() && link.told_stable == Some(stable_index) {
                return;
            }
            let previous_index = link.next_index - 1;
            let previous_term =
                self.log.term_at(previous_index).expect("what was sent before is in the log");
            link.next_index += entries.len() as u64;
            link.told_stable = Some(stable_index);
            let unstable = entries.iter().filter(|entry| entry.index > stable_index);
            link.unstable_bytes += unstable.map(|it| it.payload.len()).sum::<usize>();
            let body = Body::Forward {
                link: link.link,
                previous_index,
                previous_term,
                stable_index,
                entries,
            };
            effects.send(successor, Message { epoch, body }, After::Nothing);
        }
    }

    /// Sends the predecessor a commit index that has changed.
    pub(super) fn report_commit(&mut self, effects: &mut Effects<Message>) {
        if self.commit_index == self.reported_commit {
            return;
        }
        if let Some(predecessor) = self.predecessor() {
            let body = Body::Committed { index: self.commit_index };
            effects.send(predecessor, self.message(body), After::Nothing);
        }
        self.reported_commit = self.commit_index;
    }
}

#[cfg(test)]
mod tests {
    use palisade_wire::{Generation, NodeId, NodeProblem, PeerAddress, RangeId, ShardId};

    use super::{
        super::{Setup, Timing},
        *,
    };
    use crate::{
        Context, Membership, PeerTiming, Peers, Planted, Protocol, RecoveredGroup, SnapshotPart,
    };

    fn at(node: u16) -> PeerAddress {
        PeerAddress { node: NodeId(node), shard: ShardId(0) }
    }

    /// Returns the head of a chain of two, which has committed four entries.
    fn head(cx: Context<'_>) -> Chain {
        let membership = Membership { epoch: 1, members: vec![at(0), at(1)] };
        let setup = Setup {
            range: RangeId(1),
            me: at(0),
            membership,
            recovered: RecoveredGroup::default(),
            random_seed: 1,
            planted: Planted::default(),
        };
        let mut head = Chain::new(setup, Timing::default()).unwrap();
        let effects = &mut Effects::default();
        head.attached(attach(0), effects);
        for _ in 0..4 {
            head.propose(bytes::Bytes::from_static(b"x"), cx, effects).unwrap();
        }
        head.flush(0, cx, effects);
        head.durable(4, cx, effects);
        head.attached(attach(4), effects);
        assert_eq!(head.commit_index(), 4);
        head
    }

    fn attach(last_index: u64) -> Attached {
        let last_term = u64::from(last_index > 0);
        Attached { link: last_index, last_index, last_term, commit_index: last_index }
    }

    #[test]
    fn successor_whose_log_differs_below_the_commit_index_is_lagging() {
        let peers = Peers::new(PeerTiming::default(), 1, [at(1)], 1);
        let cx = Context { now_us: 1, peers: &peers };
        let mut head = head(cx);
        head.downstream = None;
        head.attached(Attached { last_term: 7, ..attach(2) }, &mut Effects::default());
        assert_eq!(head.missing(cx), [(at(1), NodeProblem::Lagging)]);
    }

    #[test]
    fn burst_is_forwarded_in_short_messages_and_mostly_behind_its_stable_index() {
        let peers = Peers::new(PeerTiming::default(), 1, [at(1)], 1);
        let cx = Context { now_us: 1, peers: &peers };
        let (mut head, effects) = (head(cx), &mut Effects::default());
        for _ in 0..4 + SHORT_MESSAGES + 9 {
            head.propose(vec![0; SHORT_MESSAGE_BYTES].into(), cx, effects).unwrap();
        }
        head.flush(4, cx, effects);
        let last = head.log.last_index();
        head.flush(last, cx, effects);
        head.durable(last, cx, effects);
        head.flush_urgent(cx, effects);
        head.propose(vec![0].into(), cx, effects).unwrap();
        head.flush(last, cx, effects);
        let sent = effects.sends.iter().filter_map(|send| match &send.message.body {
            Body::Forward { entries, stable_index, .. } => Some((entries.len(), *stable_index)),
            _ => None,
        });
        let expected =
            [&[(1, 4); 4][..], &[(1, last); SHORT_MESSAGES], &[(9, last), (1, last)]].concat();
        assert_eq!(Vec::from_iter(sent), expected);
    }

    /// A restart sets the commit index back to that of the checkpoint.
    #[test]
    fn successor_whose_log_ends_in_an_earlier_generation_is_lagging() {
        let peers = Peers::new(PeerTiming::default(), 1, [at(1)], 1);
        let cx = Context { now_us: 1, peers: &peers };
        let mut head = head(cx);
        (head.downstream, head.commit_index) = (None, 0);
        head.membership.epoch = Generation::default().next().unwrap().first_epoch();
        head.attached(Attached { last_term: 7, ..attach(2) }, &mut Effects::default());
        assert_eq!(head.missing(cx), [(at(1), NodeProblem::Lagging)]);
    }

    /// A checkpoint may be written in the turn of a late `Attach`.
    #[test]
    fn attach_below_truncated_head_is_ignored() {
        let peers = Peers::new(PeerTiming::default(), 1, [at(1)], 1);
        let cx = Context { now_us: 1, peers: &peers };
        let (mut head, effects) = (head(cx), &mut Effects::default());
        head.attached(attach(1), effects);
        let mut part = head.snapshot_head(head.commit_index);
        for (number, last) in [(0, false), (1, true)] {
            part = SnapshotPart { part: number, last, ..part };
            head.write_snapshot(part.clone(), 0, cx, effects);
        }
        assert_eq!(head.first_index(), 5);
        effects.sends.clear();
        head.flush(4, cx, effects);
        let forwarded = effects.sends.iter().find_map(|send| match &send.message.body {
            Body::Forward { previous_index, .. } => Some(*previous_index),
            _ => None,
        });
        assert_eq!(forwarded, Some(4));
    }
}
