//! The state that the threads of a process share.

use std::{collections::BTreeMap, sync::Arc};

use palisade_sql_plan::{catalog::Oid, system::Progress};
use parking_lot::Mutex;

use super::{counters::Counters, statistics::KnownStatistics, wait_graphs::WaitGraphs};
use crate::{
    activity::{SessionList, StatementTimes},
    spill::SpillDisk,
};

/// The sessions, the reserved numbers, the statistics, the long statements, the known waits and the
/// disk of a process. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Shared {
    /// Each open session is in it.
    pub sessions: SessionList,
    /// The totals of the statements that [`Session::count_call`](crate::Session::count_call) got.
    pub statement_times: StatementTimes,
    /// Takes the rows that statements can't keep in memory. The default itself lies in memory.
    pub spill_disk: SpillDisk,
    pub(super) counters: Counters,
    pub(super) statistics: KnownStatistics,
    pub(super) wait_graphs: WaitGraphs,
    /// By the ids of the database and of the session.
    progress: Arc<Mutex<BTreeMap<(Oid, u32), Progress>>>,
}

/// Shows the progress of a statement until it is dropped.
pub(crate) struct Reporter {
    shared: Shared,
    key: (Oid, u32),
}

impl Shared {
    /// Returns the state of a new process whose statements spill to a disk.
    pub fn with_spill_disk(spill_disk: SpillDisk) -> Self {
        Self { spill_disk, ..Self::default() }
    }

    pub(crate) fn reporter(&self, database: Oid, process_id: u32) -> Reporter {
        Reporter { shared: self.clone(), key: (database, process_id) }
    }

    pub(crate) fn progress(&self, database: Oid) -> Vec<(u32, Progress)> {
        self.progress
            .lock()
            .iter()
            .filter(|it| it.0.0 == database)
            .map(|(key, it)| (key.1, *it))
            .collect()
    }
}

impl Reporter {
    pub(crate) fn report(&self, progress: Progress) {
        self.shared.progress.lock().insert(self.key, progress);
    }
}

impl Drop for Reporter {
    fn drop(&mut self) {
        self.shared.progress.lock().remove(&self.key);
    }
}
