//! A crash right after a chosen log record, with which a script visits every step of a protocol.

use palisade_replication::Append;
use palisade_wire::RangeId;

use super::{RecordCrash, Victims, World};

impl World {
    /// Crashes nodes after a record, counted from 0 over all logs from now on. That record is the
    /// last of its log, and is durable. The nodes start again a little later.
    pub fn crash_after_record(&mut self, record: usize, victims: Victims) {
        self.script.record_crash = Some(RecordCrash { records_left: record, victims });
    }

    /// Returns true if that crash is yet to happen.
    pub fn awaits_record_crash(&self) -> bool {
        self.script.record_crash.is_some()
    }

    /// Counts the writes of a turn. Returns true if the node has crashed after one of them.
    pub(super) fn crashes_within(
        &mut self,
        (node, slot): (usize, usize),
        appends: &[(RangeId, Append)],
    ) -> bool {
        let Some(RecordCrash { records_left, victims }) = self.script.record_crash.take() else {
            return false;
        };
        if let Some(records_left) = records_left.checked_sub(appends.len()) {
            self.script.record_crash = Some(RecordCrash { records_left, victims });
            return false;
        }
        self.write(node, slot, appends[..=records_left].to_vec());
        let runtime = self.nodes[node].shards[slot].runtime.as_mut().expect("its turn has ended");
        while let Some(sync) = runtime.sync_plan() {
            runtime.synced(&sync);
        }
        match victims {
            Victims::Writer => self.crash_and_restart(node),
            Victims::All => (0..self.nodes.len()).for_each(|node| self.crash_and_restart(node)),
        }
        true
    }
}
