//! The sizes and roles of a shard's replicas. An idle shard does not read them again.

use palisade_wire::RangeId;

use crate::replicas::Replicas;

/// The replicas with keys, as of their last turns. Pending children are left out.
#[derive(Debug, Default)]
pub(super) struct Census {
    /// [`Replicas::runs`] when it was taken.
    runs: u64,
    pub(super) replicas: u32,
    pub(super) data_bytes: u64,
    /// The ranges that are led here in ascending order, with their sizes in bytes.
    pub(super) led: Vec<(RangeId, u64)>,
}

impl Census {
    /// Visits all replicas, unless none has run or was dropped since the last call.
    pub(super) fn update(&mut self, replicas: &Replicas) {
        if self.runs == replicas.runs() {
            return;
        }
        *self = Self { runs: replicas.runs(), ..Self::default() };
        for (range, replica) in replicas.iter() {
            if range == RangeId::CONTROL || replica.is_pending_child() {
                continue;
            }
            let data_bytes = replica.engine().sizes().rows_bytes;
            self.data_bytes += data_bytes;
            self.replicas += 1;
            if replica.group.orders_writes() {
                self.led.push((range, data_bytes));
            }
        }
    }
}
