//! The state of a transaction at a participant.

use palisade_clock::Timestamp;
use palisade_wire::RangeId;

use crate::{Installed, Priority, ReadOnlyVote, resend_timer::ResendTimer};

/// Follows the last entry about the transaction in the log, whether that is applied or not.
#[derive(Clone, Copy, Debug)]
pub(super) enum Record {
    /// The part has no writes, and has voted without an entry.
    ReadOnly(ReadOnlyPart),
    /// Its `Prepare` is at this index, and is not applied.
    Preparing { index: u64 },
    /// Its vote is resent until the decision arrives. The coordinator's own part sends none.
    Prepared { timer: Option<ResendTimer> },
    /// It is large and has committed. So many of its steps are proposed.
    Installing(Installed),
    /// Its `Resolve` is at this index, and is not applied. Without a timestamp, it aborts.
    Resolving { index: u64, commit_ts: Option<Timestamp> },
    /// A `Prevent` is at this index.
    Preventing { index: u64 },
}

/// A part whose read-only vote the coordinator may rely on.
#[derive(Clone, Copy, Debug)]
pub(super) struct ReadOnlyPart {
    pub(super) coordinator: RangeId,
    pub(super) expires_ts: Timestamp,
    pub(super) priority: Priority,
    /// Above every commit that the transaction may have read here.
    pub(super) prepare_ts: Timestamp,
    pub(super) vote: ReadOnlyVote,
    pub(super) since_us: u64,
    pub(super) timer: ResendTimer,
}

impl Record {
    /// Returns true if applying the entries up to `applied_index` leaves this record as it is.
    pub(super) fn outlasts(&self, applied_index: u64) -> bool {
        match *self {
            Self::Preparing { index }
            | Self::Resolving { index, .. }
            | Self::Preventing { index } => index > applied_index,
            Self::ReadOnly(_) | Self::Installing(_) => true,
            Self::Prepared { .. } => false,
        }
    }
}
