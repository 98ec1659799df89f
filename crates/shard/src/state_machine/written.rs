//! Pages of what was written in a period, for watches.

use palisade_clock::Timestamp;
use palisade_control::RangeDescriptor;
use palisade_wire::{Basis, Outcome, Rejection, ScanRequest};

use super::StateMachine;
use crate::{pages::page_of_writes, work::Work};

impl StateMachine {
    /// Returns a page of the writes after `after_ts` in a span within the range. It ends after a
    /// whole transaction, so it may exceed the limits of a page by one.
    pub(super) fn written_page(
        &self,
        scan: &ScanRequest,
        after_ts: Timestamp,
        as_of: Option<Timestamp>,
        descriptor: &RangeDescriptor,
        work: &mut Work,
    ) -> Outcome {
        let Self::Keys { store, .. } = self else {
            return Outcome::Rejected(Rejection::WrongRange);
        };
        let collected = Outcome::Rejected(Rejection::Collected);
        let Some(at_ts) = as_of.or_else(|| self.settled_ts()) else { return collected };
        let Ok(writes) = store.writes_after(after_ts) else { return collected };
        let basis = as_of.map_or(Basis::Latest, Basis::AsOf);
        page_of_writes(writes, scan, (after_ts, at_ts), basis, descriptor, work)
    }
}
