//! Finds the keys that a member of a chain can't read alone: those that received entries write, and
//! that are not known to be committed.
//!
//! Only reads need that, so entries are looked at when one comes. Without reads, this costs
//! nothing.

use palisade_base::Work;
use palisade_replication::chain::Chain;
use palisade_txn::{Command, Commands};
use palisade_wire::Commit;

use crate::replica::pending_writes::PendingWrites;

/// Number of commands after which a read looks at no further entry. After a start, a member may
/// hold many.
const MAX_COMMANDS: usize = 1_024;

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
        self.seen_index = self.seen_index.max(chain.commit_index()).min(chain.last_index());
        let mut seen = 0;
        while self.seen_index < chain.last_index() && seen < MAX_COMMANDS {
            self.seen_index += 1;
            let entry = chain.entry(self.seen_index);
            let payload = &entry.expect("an entry is in memory until it is committed").payload;
            for command in Commands::of(payload) {
                let writes = match Command::from_payload(payload.slice_ref(command.payload)) {
                    Ok(Command::Commit(command)) => command.request.commit,
                    Ok(Command::Prepare(prepare)) => prepare.writes,
                    Ok(Command::Decide(decide)) => decide.request.commit,
                    // Reads of what a prepared transaction writes wait for `Resolve` anyway.
                    _ => Commit::new(),
                };
                work.keys(writes.parts(), 0);
                self.keys.push_all_of(self.seen_index, &writes, || None);
                seen += 1;
            }
        }
        self.seen_index < chain.last_index() || self.keys.last_of_key(key) > 0
    }
}
