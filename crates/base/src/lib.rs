//! Small parts that many crates share: a queue of numbered items, abbreviated keys, prefetch hints,
//! a budget of work, a signal between the tasks of one thread, and the switch for planted faults.

mod abbreviation;
mod planted;
mod prefetch;
mod sequence;
mod signal;
mod work;

pub use abbreviation::abbreviate;
pub use planted::Planted;
pub use prefetch::{prefetch, prefetch_after, prefetch_before, prefetch_start};
pub use sequence::Sequence;
pub use signal::Signal;
pub use work::Work;
