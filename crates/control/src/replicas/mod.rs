//! How many replicas each range has. See `docs/design/replicas.md`.
//!
//! Invariants:
//! - No merge crosses a key at which the setting changes.
//! - Only a setting of 1 takes a range below three replicas, and none takes range 0 there.
//! - A range without a setting never loses a replica by these rules.

mod count;
mod settings;
mod shrink;
mod targets;
#[cfg(test)]
mod tests;

pub use count::{InvalidReplicas, REPLICAS, ReplicaCount};
pub use settings::{ReplicaSetting, ReplicaSettings};
pub use shrink::ResizeFault;
pub(crate) use shrink::Shrinker;
pub use targets::{Outage, ReplicaTargets};
