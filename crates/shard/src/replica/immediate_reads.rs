//! Reads that need no turn.
//!
//! The callers of an embedded database share its state. A turn needs the state for itself alone,
//! but most reads change nothing and wait for nothing. A read is answered here, at the same time as
//! others, if [`reads`](super::reads) would not make it wait. Otherwise it becomes a request.

use palisade_base::Work;
use palisade_clock::{Now, Timestamp};
use palisade_replication::Context;
use palisade_storage::{ColdSpan, FetchedRows, Miss};
use palisade_wire::{Basis, ScanRequest};

use super::{
    Replica,
    reads::answers::{outcome_of, read_page},
    restoring::is_whole_at,
};
use crate::{
    TestFault,
    cold_read::{ColdRow, ReadNow, value_now},
    state::RowsAt,
    turn::Turn,
};

impl Replica {
    /// Begins the term of the leader. Returns false if this replica can't lead.
    pub(crate) fn prepare_reads_now(&mut self, turn: &mut Turn<'_>) -> bool {
        self.lead(turn).is_ok()
    }

    /// Returns the latest value of a key, or its value at a timestamp, unless the read may have to
    /// wait.
    pub(crate) fn get_now(
        &self,
        key: &[u8],
        at_ts: Option<Timestamp>,
        cx: Context<'_>,
        now: Now,
    ) -> Option<ReadNow<ColdRow>> {
        let leader = self.current_leader()?;
        let is_complete = self.descriptor.holds(key)
            && self.is_settled(cx)
            && is_whole_at(at_ts, &self.applied)
            && at_ts.is_none_or(|at_ts| now.wall.has_passed(at_ts))
            && self.has_applied(leader.proposed_before_key(key));
        if !is_complete {
            return None;
        }
        let read_ts = at_ts.unwrap_or_else(|| Timestamp::from_physical_us(now.wall.latest_us));
        let basis = at_ts.map_or(Basis::Latest, Basis::AsOf);
        let Some(found) = self.engine().get_shared(key, at_ts) else {
            let key = self.engine().cold_key(key, at_ts)?;
            return Some(ReadNow::Cold(Box::new(ColdRow { key, basis, read_ts })));
        };
        let found = Some(found).filter(|found| now.wall.has_passed(found.version_ts))?;
        value_now(found, basis, read_ts).map(ReadNow::Done)
    }

    /// Returns a page of a scan at a timestamp, unless the read may have to wait. `rows` are those
    /// that were read for it.
    pub(crate) fn page_now(
        &self,
        scan: &ScanRequest,
        at_ts: Timestamp,
        rows: &FetchedRows,
        cx: Context<'_>,
        now: Now,
    ) -> Option<ReadNow<ColdSpan>> {
        let leader = self.current_leader()?;
        let is_complete = self.begins_here(scan)
            && self.is_settled(cx)
            && is_whole_at(Some(at_ts), &self.applied)
            && now.wall.has_passed(at_ts)
            && (at_ts <= self.reads.safe_ts(&self.applied)
                || self.has_applied(leader.proposed_before_span()));
        if !is_complete {
            return None;
        }
        let work = &mut Work::new(u32::MAX);
        match read_page(&self.applied, &self.config, scan, Some(at_ts), rows, work) {
            Ok(mut page) => {
                RowsAt::new(at_ts).convert(&mut page, scan.after_ts.is_some());
                Some(ReadNow::Done(outcome_of(page, Some(at_ts))))
            }
            Err(Miss::Collected) => None,
            Err(Miss::Rows { wanted, .. }) => {
                Some(ReadNow::Cold(Box::new(self.engine().cold_span(wanted))))
            }
        }
    }

    /// Returns true if the entry at an index is applied.
    fn has_applied(&self, index: u64) -> bool {
        index <= self.applied.index || self.config.planted.is(TestFault::EarlyImmediateReads)
    }

    /// Returns true if this replica sequences the writes for certain, has applied all entries that
    /// it knows to be committed, no transaction over several ranges is undecided, and no key has
    /// been poisoned.
    fn is_settled(&self, cx: Context<'_>) -> bool {
        self.group.is_leased(cx)
            && self.backlog.committed().is_empty()
            && self.applied.poisoned.were_none()
            && self.distributed().is_some_and(|state| state.prepared.is_empty())
    }
}
