//! Chain replication (van Renesse and Schneider, OSDI'04).
//!
//! The problem: a majority protocol makes one replica send every entry to all the others. In a
//! chain each member sends it once, to the next one. Writes enter at the head, which orders them,
//! and flow down the chain. The tail commits them. A chain has no votes: its members are decided
//! elsewhere, epoch by epoch, and every message carries the epoch.
//!
//! Forwarding an entry only once it is durable would make a chain of three pay three syncs one
//! after the other. Here a member forwards at once, and reports with it which index is *stable*:
//! durable at itself and at every member before it. The tail commits what is stable upstream and
//! durable at the tail. So all syncs run in parallel, and a committed entry is durable at every
//! member. Only the end of a large burst waits for the sync of the head.
//!
//! The cost: a member that crashed may have forwarded entries that it then lost. Its successor's
//! log is longer, and a new entry at the same index would fork the chain. So after a start, and in
//! a new epoch, the chain links up from its tail, which is attached by itself. A member asks its
//! successor where its log ends, fetches the entries that it lacks, and sends those that the
//! successor lacks. Only then does it attach to its own predecessor. The head orders nothing before
//! its successor is attached. So the longest log reaches the head before anything is added.
//!
//! Fencing: a member serves nothing until both its links are up, in its epoch and since its start.
//! The links of all members together span the chain. So a member that was removed while it was down
//! never serves: one of its neighbours has moved to a later epoch, or itself lacks a link for the
//! same reason. A member that is removed while it runs commits nothing more, and reads only under a
//! lease, which ends before the new epoch takes effect: see `lease`. Every member serves reads: see
//! `read`.
//!
//! Late messages: a message may be arbitrarily late, while an index may be ordered again in the
//! same epoch after every member lost it. So a member draws a random session at its start and in
//! each epoch, and a random link when it attaches. Replies to it carry the session, and entries
//! sent to it carry the link. It ignores those of an earlier session or link.
//!
mod join;
mod lease;
mod link;
mod message;
mod read;
mod stall;
mod switch;

use bytes::Bytes;
use palisade_wire::{Generation, PeerAddress, RangeId, Role, WireError};

pub use message::{Body, Message};

use crate::{
    After, Context, Effects, Entry, EntryKind, MAX_UNCOMMITTED_BYTES, Membership, Planted,
    Protocol, ProtocolFault, RecoveredGroup, Refusal, SnapshotPart,
    codec::{decode_members, encode_members},
    contract::Name,
    entry_log::EntryLog,
};

/// Timing of a chain.
#[derive(Clone, Copy, Debug)]
pub struct Timing {
    /// Interval between requests to a neighbour that has not answered, in microseconds.
    pub retry_us: u64,
    /// A member probes its successor if its commit index has not advanced for this long while
    /// entries are uncommitted, in microseconds.
    pub stall_us: u64,
    /// A member stops holding requests if another one has been missing for this long, in
    /// microseconds.
    pub repair_us: u64,
    /// A member leaves if a write to its log takes this long, in microseconds: the chain waits for
    /// the slowest disk.
    pub slow_disk_us: u64,
    /// A replica that is no member may join after it has heard all members for this long, in
    /// microseconds.
    pub join_us: u64,
}

impl Timing {
    /// Returns the timing for a network round trip of `round_trip_us` between the most distant
    /// nodes. 0 within one data center.
    pub fn for_round_trip(round_trip_us: u64) -> Self {
        Self {
            retry_us: 20_000 + 3 * round_trip_us / 2,
            // A commit passes down the whole chain and back.
            stall_us: 200_000 + 4 * round_trip_us,
            // A report, its gathering, the commit and the new map take four round trips.
            repair_us: 300_000 + 4 * round_trip_us,
            slow_disk_us: 500_000,
            join_us: 1_000_000,
        }
    }
}

impl Default for Timing {
    fn default() -> Self {
        Self::for_round_trip(0)
    }
}

/// What a member of a chain is created from.
#[derive(Debug)]
pub struct Setup {
    /// The range that the chain replicates.
    pub range: RangeId,
    /// The address of the member.
    pub me: PeerAddress,
    /// The members. Those of a later epoch in the log supersede them.
    pub membership: Membership,
    /// The state that recovery found in the log.
    pub recovered: RecoveredGroup,
    /// Seed of the random sessions and links.
    pub random_seed: u64,
    /// A rule to break, in tests.
    pub planted: Planted<ProtocolFault>,
}

/// A member of a chain.
#[derive(Debug)]
pub struct Chain {
    name: Name,
    me: PeerAddress,
    timing: Timing,
    random: fastrand::Rng,
    planted: Planted<ProtocolFault>,
    membership: Membership,
    log: EntryLog,
    commit_index: u64,
    uncommitted_bytes: usize,

    /// Identifies this member since its start and in this epoch, so that late replies to an earlier
    /// session are ignored.
    session: u64,
    /// The session of the predecessor's last probe, and the link drawn for it, which the
    /// predecessor sends with entries. A later probe of the same session gets the same link, so
    /// that a probe repeated before its answer arrived does not invalidate the link.
    link: Option<(u64, u64)>,
    /// The promises between the members, on which reads rely.
    promises: lease::Promises,
    /// The reads that wait for an answer of the tail.
    questions: read::Questions,
    contact: stall::Contact,
    /// The progress of a replica that is no member.
    learner: join::Learner,
    /// Index of the last entry when this member entered the epoch or started. The entries up to it
    /// include all that were committed in earlier epochs.
    entered_index: u64,
    /// The link to the successor; `None` at the tail, and until the successor has attached.
    downstream: Option<link::Downstream>,
    /// True if the successor lacks entries that this member has dropped, or can't append them.
    lacks_dropped: bool,
    /// Index durable at every member before this one, as the predecessor reported in this epoch;
    /// `None` before the first report.
    upstream_stable: Option<u64>,
    /// The first such report. It covers all entries that were committed in earlier epochs, which a
    /// new tail may lack.
    first_stable: u64,
    /// The commit index last sent to the predecessor.
    reported_commit: u64,
    retry_due_us: u64,
    stall_due_us: u64,
    stall_commit: u64,
    /// True if this replica can't read all of its state.
    is_impaired: bool,
}

impl Chain {
    /// Creates a member from the state that recovery found in the log.
    ///
    /// # Errors
    ///
    /// [`WireError`] if the recovered membership cannot be decoded; not retryable.
    ///
    /// # Panics
    ///
    /// If the recovered entries have a gap.
    pub fn new(setup: Setup, timing: Timing) -> Result<Self, WireError> {
        let Setup { range, me, membership, recovered, random_seed, planted } = setup;
        let name = Name { range, me };
        let generation = recovered.generation();
        let membership = match recovered.state {
            Some((epoch, payload))
                if epoch >= membership.epoch && Generation::of(epoch) == generation =>
            {
                Membership { epoch, members: decode_members(payload)? }
            }
            _ if Generation::of(membership.epoch) < generation => {
                switch::first_membership(generation, &recovered.entries)?
            }
            _ => membership,
        };
        let mut random = fastrand::Rng::with_seed(random_seed);
        let base = recovered.snapshot.map_or((0, 0), |snapshot| (snapshot.index, snapshot.term));
        let mut chain = Self {
            name,
            me,
            timing,
            session: random.u64(..),
            random,
            link: None,
            planted,
            promises: lease::Promises::at_start(membership.epoch),
            questions: read::Questions::default(),
            contact: stall::Contact::Complete,
            learner: join::Learner::default(),
            entered_index: 0,
            membership,
            log: EntryLog::new(name, base, recovered.entries),
            commit_index: base.0,
            uncommitted_bytes: 0,
            downstream: None,
            lacks_dropped: false,
            upstream_stable: None,
            first_stable: 0,
            reported_commit: 0,
            retry_due_us: 0,
            stall_due_us: 0,
            stall_commit: 0,
            is_impaired: false,
        };
        chain.drop_entries_if_removed();
        chain.entered_index = chain.log.last_index();
        Ok(chain)
    }

    /// Drops the entries that are not committed here, if this replica is no member any more. They
    /// have no use, but the shard's log would be kept for them.
    fn drop_entries_if_removed(&mut self) {
        if self.place().is_none() {
            self.log.truncate(self.commit_index + 1);
            self.uncommitted_bytes = 0;
        }
    }

    /// Enters a later epoch, and requests the write of its membership. Other epochs are ignored.
    pub fn install(
        &mut self,
        membership: Membership,
        cx: Context<'_>,
        effects: &mut Effects<Message>,
    ) {
        if membership.epoch <= self.membership.epoch {
            return;
        }
        self.leave_epoch(&membership, cx, effects);
        let payload = encode_members(&membership);
        self.log.append_state(membership.epoch, payload, cx.now_us, effects);
        self.membership = membership;
        self.drop_entries_if_removed();
        self.refuse_questions(effects);
        self.contact = stall::Contact::Complete;
        self.learner = join::Learner::default();
        self.entered_index = self.log.last_index();
        self.session = self.random.u64(..);
        self.link = None;
        self.downstream = None;
        self.lacks_dropped = false;
        self.upstream_stable = None;
        self.reported_commit = 0;
        self.retry_due_us = 0;
        self.end_promises(cx, effects);
        self.advance_commit(effects);
        self.ask_for_support(cx, effects);
    }

    /// Returns the member's role in its chain.
    pub fn role(&self) -> Role {
        match (self.place(), self.membership.members.len()) {
            (None, _) => Role::Learner,
            (Some(0), 1) => Role::Single,
            (Some(0), _) => Role::Head,
            (Some(place), members) if place + 1 == members => Role::Tail,
            _ => Role::Middle,
        }
    }

    /// Returns the current epoch and its members, from head to tail.
    pub fn membership(&self) -> &Membership {
        &self.membership
    }

    /// Returns true if the log on disk holds entries that were removed here, because this replica
    /// is no member any more.
    pub fn has_removed_entries(&self) -> bool {
        self.place().is_none() && self.log.has_removed()
    }

    /// Returns the index of the first entry in memory.
    pub fn first_index(&self) -> u64 {
        self.log.first_index()
    }

    /// Returns the index of the last entry.
    pub fn last_index(&self) -> u64 {
        self.log.last_index()
    }

    /// Returns the index of the last entry that is durable here with all entries before it.
    pub fn durable_index(&self) -> u64 {
        self.log.durable_index()
    }

    /// Returns an entry, if it is in memory.
    pub fn entry(&self, index: u64) -> Option<&Entry> {
        self.log.entry(index)
    }

    /// Returns the index of the last entry known to be committed.
    pub fn commit_index(&self) -> u64 {
        self.commit_index
    }

    /// Returns true if the member's links to its neighbours are up, or if a replica that is no
    /// member has caught up.
    pub fn is_ready(&self) -> bool {
        if self.is_learner() {
            return self.has_caught_up();
        }
        self.is_attached() && (self.is_head() || self.is_fed())
    }

    /// Returns the next member, how many entries of this member are not known to be committed, and
    /// about how many bytes they take.
    pub fn successor_lag(&self) -> Option<(PeerAddress, u64, u64)> {
        let entries = self.log.last_index().saturating_sub(self.commit_index);
        Some((self.successor()?, entries, self.log.bytes_of_last(entries)))
    }

    fn place(&self) -> Option<usize> {
        self.membership.members.iter().position(|member| *member == self.me)
    }

    fn is_head(&self) -> bool {
        self.place() == Some(0)
    }

    fn is_tail(&self) -> bool {
        self.place().is_some_and(|place| place + 1 == self.membership.members.len())
    }

    fn head(&self) -> Option<PeerAddress> {
        self.membership.members.first().copied()
    }

    fn tail(&self) -> Option<PeerAddress> {
        self.membership.members.last().copied()
    }

    fn predecessor(&self) -> Option<PeerAddress> {
        let before = self.place()?.checked_sub(1)?;
        Some(self.membership.members[before])
    }

    fn successor(&self) -> Option<PeerAddress> {
        self.membership.members.get(self.place()? + 1).copied()
    }

    fn message(&self, body: Body) -> Message {
        Message { epoch: self.membership.epoch, body }
    }

    /// Returns true if this member may take part in its epoch, and its log holds everything that
    /// any member after it holds.
    fn is_attached(&self) -> bool {
        !self.is_entering() && (self.is_tail() || self.downstream.is_some())
    }

    /// Returns true if the predecessor has reported in this epoch what is stable, and this member
    /// holds what the first report covers.
    fn is_fed(&self) -> bool {
        let holds_all = self.log.durable_index() >= self.first_stable;
        self.upstream_stable.is_some() && (holds_all || self.planted.is(ProtocolFault::UnfedTail))
    }

    /// Returns the last index that is durable at this member and at every member before it, as far
    /// as this member knows.
    fn stable_index(&self) -> u64 {
        let durable = self.log.durable_index();
        let alone = self.is_tail() && self.planted.is(ProtocolFault::EagerTail);
        if alone || self.is_head() {
            durable
        } else {
            durable.min(self.upstream_stable.unwrap_or(0))
        }
    }

    fn commit_to(&mut self, index: u64, effects: &mut Effects<Message>) {
        // The next generation commits the seal.
        let index = self.seal_at().map_or(index, |(seal, _)| index.min(seal - 1));
        assert!(index <= self.log.last_index(), "{}: commits what it does not hold", self.name);
        let bytes = self.log.copy_committed(self.commit_index, index, &mut effects.committed);
        self.uncommitted_bytes = self.uncommitted_bytes.saturating_sub(bytes);
        self.commit_index = self.commit_index.max(index);
    }

    /// Tail: commits the entries that are durable everywhere.
    fn advance_commit(&mut self, effects: &mut Effects<Message>) {
        if self.is_tail() && !self.is_entering() {
            self.commit_to(self.stable_index().max(self.commit_index), effects);
        }
    }
}

impl Protocol for Chain {
    type Message = Message;

    fn tick(&mut self, cx: Context<'_>, effects: &mut Effects<Message>) {
        self.check_contact(cx);
        if self.is_learner() {
            return self.learn(cx, effects);
        }
        self.end_promises(cx, effects);
        // A chain of one receives no message that would advance its commit index.
        self.advance_commit(effects);
        if cx.now_us < self.retry_due_us {
            return;
        }
        self.retry_due_us = cx.now_us + self.timing.retry_us;
        self.link_up(effects);
        self.ask_for_support(cx, effects);
        self.tick_questions(cx, effects);
        self.probe_if_stalled(cx.now_us, effects);
    }

    fn wants_ticks(&self, cx: Context<'_>) -> bool {
        self.is_learner()
            || !self.is_ready()
            || self.contact != stall::Contact::Complete
            || self.commit_index < self.log.last_index()
            || !self.questions.is_empty()
            || self.lacks_support(cx)
            || self.missing(cx).iter().any(|(_, loss)| self.may_lead_to_removal(*loss))
    }

    fn receive(
        &mut self,
        from: PeerAddress,
        message: Message,
        cx: Context<'_>,
        effects: &mut Effects<Message>,
    ) {
        let is_current =
            message.epoch == self.membership.epoch || self.planted.is(ProtocolFault::AnyEpoch);
        if !is_current || from == self.me {
            return;
        }
        if let Body::Pull { last_index, last_term } = message.body {
            return self.answer_pull(from, (last_index, last_term), effects);
        }
        if !self.membership.members.contains(&from) {
            return;
        }
        let from_predecessor = Some(from) == self.predecessor();
        let from_successor = Some(from) == self.successor();
        match message.body {
            Body::Hello if from_successor => self.probe(effects),
            Body::Probe { session } if from_predecessor && self.is_attached() => {
                self.attach(session, effects);
            }
            Body::Attach { session, link, last_index, last_term, commit_index }
                if from_successor && session == self.session && !self.is_entering() =>
            {
                self.attached(
                    link::Attached { link, last_index, last_term, commit_index },
                    effects,
                );
            }
            Body::Fetch { session, from_index } if from_predecessor && from_index > 0 => {
                self.answer_fetch(from, session, from_index, effects);
            }
            Body::Fetched { session, entries }
                if from_successor && session == self.session && self.downstream.is_none() =>
            {
                self.fetched(from, entries, cx.now_us, effects);
            }
            Body::Forward { link, previous_index, previous_term, stable_index, entries }
                if from_predecessor && self.link.is_some_and(|(_, ours)| ours == link) =>
            {
                let previous = (previous_index, previous_term);
                let forwarded = link::Forwarded { previous, stable_index, entries };
                self.accept(from, forwarded, cx.now_us, effects);
            }
            Body::Committed { index } if from_successor && index <= self.log.last_index() => {
                if let Some(downstream) = &mut self.downstream {
                    downstream.held_index = index.max(downstream.held_index);
                }
                self.commit_to(index.max(self.commit_index), effects);
            }
            Body::Pulled { previous_index, previous_term, commit_index, entries }
                if self.is_learner() =>
            {
                let previous = (previous_index, previous_term);
                self.pulled(from, join::Pulled { previous, entries, commit_index }, cx, effects);
            }
            Body::AskCommit { session, number } if self.is_tail() && self.is_ready() => {
                let body = Body::AnswerCommit { session, number, index: self.commit_index };
                effects.send(from, self.message(body), After::Nothing);
            }
            Body::AnswerCommit { session, number, index }
                if session == self.session && index <= self.log.last_index() =>
            {
                self.answered(number, index, effects);
            }
            Body::Support { to_session, is_question } if to_session == cx.peers.session() => {
                self.supported(from, is_question, cx, effects);
            }
            // Late, or from a former neighbour or session.
            _ => {}
        }
    }

    fn durable(&mut self, number: u64, cx: Context<'_>, effects: &mut Effects<Message>) {
        self.log.set_durable(number);
        self.end_promises(cx, effects);
        self.advance_commit(effects);
    }

    fn propose(
        &mut self,
        payload: Bytes,
        cx: Context<'_>,
        effects: &mut Effects<Message>,
    ) -> Result<(u64, u64), Refusal> {
        let (index, term) = self.check_proposal(payload.len())?;
        self.uncommitted_bytes += payload.len();
        let entry = Entry { index, term, kind: EntryKind::Command, payload };
        self.log.append(entry, cx.now_us, effects);
        Ok((index, term))
    }

    fn check_proposal(&self, bytes: usize) -> Result<(u64, u64), Refusal> {
        if !self.orders_writes() {
            return Err(Refusal::NotServing { hint: self.hint() });
        }
        if self.uncommitted_bytes + bytes > MAX_UNCOMMITTED_BYTES {
            return Err(Refusal::Overloaded);
        }
        Ok((self.log.last_index() + 1, self.membership.epoch))
    }

    fn seal(
        &mut self,
        payload: Bytes,
        cx: Context<'_>,
        effects: &mut Effects<Message>,
    ) -> Result<(), Refusal> {
        if !self.orders_writes() {
            return Err(Refusal::NotServing { hint: self.hint() });
        }
        let (index, term) = (self.log.last_index() + 1, self.membership.epoch);
        let entry = Entry { index, term, kind: EntryKind::Seal, payload };
        self.log.append(entry, cx.now_us, effects);
        Ok(())
    }

    fn read(&mut self, token: u64, effects: &mut Effects<Message>) -> Result<(), Refusal> {
        // A chain of one that has just started holds committed entries, and no message or sync
        // advances its commit index.
        self.advance_commit(effects);
        let serves = self.is_ready() && !self.is_learner() && !self.may_be_succeeded();
        if self.is_tail() || !serves {
            return self.read_clean(token);
        }
        self.read_dirty(token);
        Ok(())
    }

    fn flush(&mut self, written: u64, cx: Context<'_>, effects: &mut Effects<Message>) {
        self.answer_reads(cx, effects);
        self.ask_tail(effects);
        self.send_entries(effects);
        self.report_commit(effects);
        self.log.number_writes(written);
        self.log.forget_surplus();
    }

    fn flush_urgent(&mut self, cx: Context<'_>, effects: &mut Effects<Message>) {
        self.answer_reads(cx, effects);
        self.ask_tail(effects);
        if self.owes_stable_index() {
            self.send_entries(effects);
        }
    }

    fn last_unsynced(&self) -> u64 {
        self.log.last_unsynced()
    }

    fn uncommitted_bytes(&self) -> usize {
        self.uncommitted_bytes
    }

    fn entries_bytes(&self) -> u64 {
        self.log.entries_bytes()
    }

    fn has_surplus_entries(&self) -> bool {
        self.log.has_surplus()
    }

    fn snapshot_head(&self, index: u64) -> SnapshotPart {
        assert!(index <= self.commit_index, "{}: a snapshot of uncommitted entries", self.name);
        let term = self.log.term_at(index).expect("what was applied last is not forgotten");
        SnapshotPart { index, term, part: 0, last: false, payload: Bytes::new() }
    }

    fn write_state(&mut self, cx: Context<'_>, effects: &mut Effects<Message>) {
        let payload = encode_members(&self.membership);
        self.log.append_state(self.membership.epoch, payload, cx.now_us, effects);
    }

    fn accepts_snapshot(&self, part: &SnapshotPart) -> bool {
        // Every member holds all committed entries.
        self.is_learner()
            && part.term <= self.membership.epoch
            && !self.log.contradicts(part, self.commit_index)
    }

    fn write_snapshot(
        &mut self,
        part: SnapshotPart,
        keep_bytes: usize,
        cx: Context<'_>,
        effects: &mut Effects<Message>,
    ) {
        let SnapshotPart { index, last, .. } = part;
        let is_own = index <= self.commit_index;
        assert!(is_own || self.is_learner(), "{}: a snapshot from elsewhere", self.name);
        let replaced = self.log.append_snapshot(part, keep_bytes, cx.now_us, effects);
        assert!(
            !(replaced && is_own),
            "{}: a snapshot of its own state differs from its log",
            self.name
        );
        if last {
            self.commit_index = self.commit_index.max(index);
        }
    }

    fn orders_writes(&self) -> bool {
        self.holds_proposals() && self.is_ready() && self.seal_at().is_none()
    }

    fn holds_proposals(&self) -> bool {
        self.is_head() && !self.is_stalled()
    }
}
