//! The frozen types of the public API, and their conversions to and from the internal ones.
//!
//! A program may match these enums without a wildcard, and build these structs by a literal. So no
//! type here ever gains a variant or a public field, and its serde form stays. The types of the
//! same names in `wire`, `map`, `router` and `clock` are internal, and grow. Each `of` names all
//! their variants and fields, so it fails to build until it says what a released program sees.
//!
//! | something new | its place in the public API |
//! | --- | --- |
//! | a rejection, a refusal | a variant of `ClientError`: see `ClientError::rejected` |
//! | an option | a method of `ClientBuilder`, and of `palisade::DatabaseBuilder` |
//! | a kind of write or condition | a method of `Commit`, which keeps it in its private field |
//! | a field of the status or of the map | a method of `ClusterStatus` |
//! | a clock source, a role, a problem | the same, and `of` returns the nearest frozen variant |
//! | an administrator's change | a method of `Client`, like `transfer_leadership` |
//! | an error of opening or of storage | a variant of `palisade::Error` or `EmbeddedError` |
//!
//! Left out: values that do not grow (ids, `Timestamp`, `Row`, `Span`, `Mode`), and types with
//! private fields. They are shared with the internal crates. `tests/released/programs` pins both
//! kinds.

mod change;
mod commit;
pub(crate) mod commit_expiries;
mod commit_parts;
mod health;
mod node;
mod options;
mod placement;
mod range_descriptor;
mod range_map;
mod range_status;
mod refusal;
mod rejection;
mod status;
mod storage_status;
mod topology;
mod watch_event;

pub use change::Change;
pub use commit::Commit;
pub use commit_parts::{Arithmetic, Condition, Expected, NewValue, Write};
pub use health::{Admission, BoundSource, NodeProblem};
pub use node::{NodeAddress, NodeDescriptor, NodeLocation};
pub use options::{ClientOptions, CommitProtocol};
pub use placement::Placement;
pub use range_descriptor::RangeDescriptor;
pub use range_map::RangeMap;
pub use range_status::{RangeStatus, Role};
pub use refusal::Refusal;
pub use rejection::Rejection;
pub use status::{NodeStatus, ShardStatus};
pub use storage_status::StorageStatus;
pub use topology::Topology;
pub use watch_event::{DataChange, WatchEvent};
