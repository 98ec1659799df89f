//! Computes the room in a shard's log, SSTable file and memory from figures of their use.

pub(crate) mod allowance;
pub(crate) mod install_room;
pub(crate) mod log_room;
pub(crate) mod thresholds;
pub(crate) mod usage;
pub(crate) mod warm_up;
