//! What a restore means for a request.

use palisade_clock::Timestamp;
use palisade_wire::Request;

/// The fields [`Request::is_restore`] and [`Request::bound_ts`] in one word, because each pending
/// request has a copy. Zero marks a request of a restore, and any other value is the bound.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RestoreRule(Timestamp);

impl RestoreRule {
    /// The rule of most requests: they use any data that no restore is writing.
    #[cfg(test)]
    pub(crate) const UNBOUND: Self = Self(Timestamp::MAX);

    const PART_OF_RESTORE: Self = Self(Timestamp::ZERO);

    pub(crate) fn of(request: &Request) -> Self {
        if request.is_restore {
            return Self::PART_OF_RESTORE;
        }
        Self(request.bound_ts.max(Timestamp::from_bits(1)))
    }

    pub(crate) fn is_restore(self) -> bool {
        self == Self::PART_OF_RESTORE
    }

    /// Returns true if the request is bound to data that a restore with this end has replaced.
    pub(crate) fn is_outdated_by(self, ended_ts: Timestamp) -> bool {
        !self.is_restore() && self.0 < ended_ts
    }

    /// Returns a request with this rule.
    pub(crate) fn apply_to(self, request: Request) -> Request {
        let bound_ts = if self.is_restore() { Timestamp::MAX } else { self.0 };
        Request { is_restore: self.is_restore(), bound_ts, ..request }
    }
}
