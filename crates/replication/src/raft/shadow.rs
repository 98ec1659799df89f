//! The log of a replica that is in no group yet, because its range is about to succeed others.
//!
//! Its owner writes the entries, and ends them with a seal. The replica then founds the group like
//! any other generation: see [`GroupLog`](crate::GroupLog).

use bytes::Bytes;

use super::{Message, Raft};
use crate::{Context, Effects, Entry, EntryKind};

impl Raft {
    /// Lets an empty log begin after `index`. The owner must write a snapshot at that index before
    /// any entry.
    ///
    /// # Panics
    ///
    /// If the replica has written anything.
    pub fn begin_after(&mut self, index: u64, term: u64) {
        self.log.begin_after((index, term));
        (self.term, self.commit_index) = (term, index);
    }

    /// Appends an entry, and commits it at once unless it is a seal.
    ///
    /// # Panics
    ///
    /// If the replica is in a group, or if `term` is below that of the last entry.
    pub fn append_alone(
        &mut self,
        (kind, term): (EntryKind, u64),
        payload: Bytes,
        cx: Context<'_>,
        effects: &mut Effects<Message>,
    ) {
        assert!(self.members().voters.is_empty(), "{}: appends without its group", self.name);
        let index = self.log.last_index() + 1;
        self.term = term;
        self.append(Entry { index, term, kind, payload }, cx.now_us, effects);
        self.commit_to(index, effects);
    }
}

#[cfg(test)]
mod tests {
    use palisade_wire::{Generation, NodeId, PeerAddress, RangeId};

    use super::*;
    use crate::{
        Members, PeerTiming, Peers, Planted, Protocol, RecoveredGroup,
        raft::{Body, Setup, Timing},
    };

    #[test]
    fn checkpoint_of_a_shadow_is_not_continued_with_the_entries_of_another() {
        let me = PeerAddress::default();
        let leader = PeerAddress { node: NodeId(2), ..me };
        let setup = Setup {
            range: RangeId(8),
            me,
            members: Members::default(),
            generation: Generation::default(),
            recovered: RecoveredGroup::default(),
            departure: None,
            random_seed: 0,
            planted: Planted::default(),
        };
        let mut raft = Raft::new(setup, Timing::default(), 0).unwrap();
        raft.begin_after(10, 0);
        let peers = Peers::new(PeerTiming::default(), 1, [leader], 0);
        for previous_index in [8, 9, 10] {
            let entry =
                |index| Entry { index, term: 2, kind: EntryKind::Command, payload: Bytes::new() };
            let entries = (previous_index + 1..=12).map(entry).collect();
            let body = Body::Append {
                previous_index,
                previous_term: 2,
                commit_index: 12,
                round: 0,
                entries,
            };
            let (cx, mut effects) = (Context { now_us: 0, peers: &peers }, Effects::default());
            raft.receive(leader, Message { term: 3, body }, cx, &mut effects);
            assert_eq!(raft.last_index(), 10);
            let wants_snapshot = Body::Mismatched { previous_index, try_index: 0, round: 0 };
            assert_eq!(effects.sends[0].message.body, wants_snapshot);
        }
    }
}
