//! Reads the first pages of many spans of a transaction in one round trip. For SQL; no part of the
//! public API.

use bytes::Bytes;
use palisade_router::ScanSpan;
use palisade_wire::{Outcome, Strength};

use super::{Transaction, scan::TransactionScan};
use crate::{ClientError, Snapshot};

/// Where the stored rows of a page come from.
#[derive(Clone, Copy, Debug)]
pub enum PageSource<'a> {
    /// The latest state, under locks of this strength.
    Locked(Strength),
    /// A snapshot, without locks.
    Snapshot(&'a Snapshot),
}

/// The first rows of a span, with the transaction's own writes.
#[derive(Debug)]
pub struct FirstPage {
    /// The keys and their values. Empty only if the span has none.
    pub rows: Vec<(Bytes, Bytes)>,
    /// True if no rows follow.
    pub has_ended: bool,
}

impl Transaction {
    /// Returns what the first page of a scan of each span would. Under locks, it also caches
    /// `guards` as `get_locked` does, if those can share its round trip.
    #[doc(hidden)]
    pub async fn first_pages(
        &mut self,
        guards: &[Bytes],
        spans: Vec<ScanSpan>,
        source: PageSource<'_>,
    ) -> Result<Vec<FirstPage>, ClientError> {
        spans.iter().try_for_each(ScanSpan::check).map_err(ClientError::rejected)?;
        let mut stored = self.read_ahead(guards, &spans, source).await?.into_iter();
        let mut pages = Vec::with_capacity(spans.len());
        for span in spans {
            let scan = TransactionScan::new(self, span).beginning_with(stored.next());
            let mut scan = match source {
                PageSource::Locked(strength) => scan.with_strength(strength),
                PageSource::Snapshot(snapshot) => scan.in_snapshot(snapshot),
            };
            let rows = scan.next_page().await?.unwrap_or_default();
            pages.push(FirstPage { rows, has_ended: scan.has_ended() });
        }
        Ok(pages)
    }

    /// Returns true if it has written or deleted keys of a span.
    #[doc(hidden)]
    pub fn has_written_in(&self, span: &ScanSpan) -> bool {
        self.writes.rows_in(span).next().is_some()
            || self.writes.first_stretch(span) != (false, None)
    }

    /// Returns the stored page of each span, or none if they can't share a round trip.
    async fn read_ahead(
        &mut self,
        guards: &[Bytes],
        spans: &[ScanSpan],
        source: PageSource<'_>,
    ) -> Result<Vec<Outcome>, ClientError> {
        match source {
            _ if self.client.transport.is_in_process() || spans.iter().any(ScanSpan::is_empty) => {
                Ok(Vec::new())
            }
            PageSource::Snapshot(snapshot) => {
                let targets = Vec::from_iter(spans.iter().map(ScanSpan::first_page));
                let answers = snapshot.read_many(&targets, targets.len()).await?;
                Ok(answers.into_iter().flatten().collect())
            }
            PageSource::Locked(strength) if self.is_patient() => {
                self.lock_pages(guards, spans, strength.max(Strength::Shared)).await
            }
            PageSource::Locked(_) => Ok(Vec::new()),
        }
    }
}
