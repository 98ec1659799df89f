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
