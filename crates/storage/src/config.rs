//! The settings of an engine.

use palisade_base::Planted;

use crate::{fault::StorageFault, sst::TableFormat};

/// The settings of an engine. The default suits one that is only read.
#[derive(Clone, Copy, Debug, Default)]
pub struct EngineConfig {
    /// Which rows are in SSTables, and how they are written.
    pub format: TableFormat,
    /// Bytes of writes between two flushes, at least.
    pub flush_bytes: u64,
    /// How long replaced versions stay in SSTables, in microseconds. 0 if they go to none.
    pub history_us: u64,
    /// Time without a write after which an engine is [idle](crate::Pace), in microseconds.
    pub idle_us: u64,
    /// A rule to break, in tests.
    pub planted: Planted<StorageFault>,
}
