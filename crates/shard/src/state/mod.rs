//! The state of a range, to which committed entries are applied.

mod applied;
mod change_feeds;
mod control;
mod data;
mod deadlines;
mod distributed;
mod effect;
mod key_spans;
mod large_values;
mod poisoned_keys;
mod read_leases;
mod scratch;
mod staged;
mod stored_policy;
mod writes;

pub(crate) use applied::{Applied, Built, RangeState};
pub(crate) use change_feeds::ChangeFeeds;
pub(crate) use control::ControlState;
pub(crate) use data::{DataState, settled};
pub(crate) use deadlines::RowsAt;
pub(crate) use distributed::Distributed;
pub(crate) use effect::{Effect, NotApplied};
pub(crate) use key_spans::{KeySpans, written_by};
pub(crate) use read_leases::ReadLeases;
pub(crate) use scratch::Scratch;
pub(crate) use stored_policy::StoredPolicy;
