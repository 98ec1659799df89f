//! Small parts that replication, storage and the shard share: a queue of numbered items, prefetch
//! hints, a budget of work, and the switch for planted faults.

mod planted;
mod prefetch;
mod sequence;
mod work;

pub use planted::Planted;
pub use prefetch::{prefetch, prefetch_before, prefetch_start};
pub use sequence::Sequence;
pub use work::Work;
