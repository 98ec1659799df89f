//! Finds the keys that a member of a chain can't read alone: those that received entries write, and
//! that are not known to be committed.
//!
//! Only reads need that, so entries are looked at when one comes. Without reads, this costs
//! nothing.

use palisade_base::Work;
use palisade_replication::chain::Chain;
use palisade_txn::Command;
use palisade_wire::Commit;

use crate::replica::pending_writes::PendingWrites;

/// Maximum number of entries that are looked at for one read. After a start, a member may hold
/// many.
const MAX_ENTRIES: u64 = 1_024;

/// The keys of entries that are not known to be committed.
#[derive(Debug, Default)]
pub(super) struct DirtyKeys {
    keys: PendingWrites,
    /// Index of the last entry that was looked at, in this epoch of the chain. An index has one
    /// entry during an epoch.
    seen_index: u64,
    epoch: u64,
}

impl DirtyKeys {
    /// Returns true if the member's log may hold an entry that writes the key and is not known to
    /// be committed.
    pub(super) fn contains(&mut self, key: &[u8], chain: &Chain, work: &mut Work) -> bool {
        let epoch = chain.membership().epoch;
        if epoch != self.epoch {
            *self = Self { epoch, ..Self::default() };
        }
        self.keys.applied(chain.commit_index());
        let from_index = self.seen_index.max(chain.commit_index());
        self.seen_index = chain.last_index().min(from_index + MAX_ENTRIES);
        for index in from_index + 1..=self.seen_index {
            let entry = chain.entry(index).expect("an entry is in memory until it is committed");
            let writes = match Command::from_payload(entry.payload.clone()) {
                Ok(Command::Commit(command)) => command.request.commit,
                Ok(Command::Prepare(prepare)) => prepare.writes,
                Ok(Command::Decide(decide)) => decide.request.commit,
                // Reads of what a prepared transaction writes wait for `Resolve` anyway.
                _ => Commit::new(),
            };
            work.keys(writes.parts(), 0);
            self.keys.push_all_of(index, &writes);
        }
        self.seen_index < chain.last_index() || self.keys.last_of_key(key) > 0
    }
}
