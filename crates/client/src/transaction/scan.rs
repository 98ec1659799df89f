//! Scans of a transaction: the keys of a span, one page at a time, with its own writes.

use bytes::Bytes;
use palisade_router::{Call, ReadMode, ScanSpan};
use palisade_wire::{self as wire, MAX_COMMIT_PARTS, MAX_PAGE_ROWS, Outcome, Row, Span, Strength};

use crate::{
    ClientError, KeySpan, Prefix, Rejection, Snapshot, Transaction, error::unexpected,
    system_rows::SystemRows,
};

/// Rows that are read at a time to find some that others have not locked.
const CANDIDATES: u32 = 64;

impl Transaction {
    /// Returns a scan of a span of keys, in order. It includes this transaction's own writes. It
    /// may cover several ranges.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// # let mut tx = client.begin();
    /// let users = tx.scan("users/a".."users/b").all().await?;
    /// tx.put("users/count", users.len().to_string())?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub fn scan(&mut self, span: impl KeySpan) -> TransactionScan<'_> {
        TransactionScan::new(self, ScanSpan::over(span))
    }

    /// Returns a scan of the keys that begin with `prefix`. It includes this transaction's own
    /// writes.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// # let mut tx = client.begin();
    /// let users = tx.scan_prefix("users/").all().await?.len();
    /// tx.put("users/count", users.to_string())?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub fn scan_prefix(&mut self, prefix: impl AsRef<[u8]>) -> TransactionScan<'_> {
        TransactionScan::new(self, ScanSpan::over(Prefix(prefix)))
    }

    /// Deletes the keys of a span of any size, and returns how many it deleted. To count them, it
    /// reads and locks them as [`TransactionScan::for_update`] does, one page at a time.
    /// [`Transaction::clear_span`] reads nothing.
    ///
    /// Up to [`MAX_COMMIT_PARTS`] keys are deleted one by one, and more as one span.
    ///
    /// # Errors
    ///
    /// As for [`Transaction::get`] and [`Transaction::clear_span`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// # let mut tx = client.begin();
    /// let deleted = tx.delete_span("users/a".."users/b").await?;
    /// tx.put("users/deleted", deleted.to_string())?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn delete_span(&mut self, span: impl KeySpan) -> Result<u64, ClientError> {
        let (begin, end) = span.into_bounds();
        let span = ScanSpan::new(begin.clone(), end.clone());
        let mut scan = TransactionScan::new(self, span).for_update();
        let (mut deleted, mut keys) = (0, Vec::new());
        while let Some(rows) = scan.next_page().await? {
            deleted += rows.len();
            if deleted <= MAX_COMMIT_PARTS {
                // A copy does not keep the values of the page in memory.
                keys.extend(rows.iter().map(|(key, _)| Bytes::copy_from_slice(key)));
            }
        }
        if deleted <= MAX_COMMIT_PARTS {
            keys.into_iter().try_for_each(|key| self.delete(key))?;
        } else {
            self.buffer_deleted_span(Span { begin, end })?;
        }
        Ok(deleted as u64)
    }
}

/// A scan of a transaction; see [`Transaction::scan`]. The part of the span that was read is
/// locked, with the gaps between its keys, so all pages are consistent. Each page takes one lock.
/// Pages and bounds have the limits of a [`Scan`](crate::Scan).
#[derive(Debug)]
pub struct TransactionScan<'a> {
    transaction: &'a mut Transaction,
    /// The span that is still to be read; `None` at the end.
    left: Option<ScanSpan>,
    /// The number of rows that are still to be returned, at most.
    max_rows: usize,
    strength: Strength,
    locking: Locking,
    /// The source of the stored rows, if they are not the latest ones.
    snapshot: Option<&'a Snapshot>,
    /// The stored first page, if it was read with those of other scans.
    read_ahead: Option<Box<Outcome>>,
    system_rows: SystemRows,
    /// Whether the bounds have the size of a key.
    checked: Result<(), wire::Rejection>,
}

/// How a scan deals with the locks of others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Locking {
    Wait,
    SkipLocked,
    Unlocked,
}

impl<'a> TransactionScan<'a> {
    pub(super) fn new(transaction: &'a mut Transaction, span: ScanSpan) -> Self {
        let (checked, system_rows, left) = (span.check(), SystemRows::of(&span), Some(span));
        let (max_rows, strength, locking) = (usize::MAX, Strength::Shared, Locking::Wait);
        Self {
            transaction,
            checked,
            left,
            max_rows,
            strength,
            locking,
            snapshot: None,
            read_ahead: None,
            system_rows,
        }
    }

    /// Takes the answer to its first request, which must have had the same locks or snapshot.
    pub(super) fn beginning_with(self, stored: Option<Outcome>) -> Self {
        Self { read_ahead: stored.map(Box::new), ..self }
    }

    /// Makes the scan return keys in descending order.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// # let mut tx = client.begin();
    /// let last = tx.scan_prefix("events/").backward().page_rows(1).next_page().await?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    #[must_use]
    pub fn backward(mut self) -> Self {
        self.left = self.left.map(|span| ScanSpan { backward: true, ..span });
        self
    }

    /// Limits the rows that are read and locked at a time: from 1 to
    /// [`MAX_PAGE_ROWS`](crate::MAX_PAGE_ROWS), which is the default. The transaction's own writes
    /// in the span come on top, up to that default in total. Rows that are read but not needed stay
    /// locked against writes by others.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// # let mut tx = client.begin();
    /// let first = tx.scan_prefix("jobs/").page_rows(1).next_page().await?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    #[must_use]
    pub fn page_rows(mut self, max_rows: u32) -> Self {
        self.left = self.left.map(|span| ScanSpan { max_rows, ..span });
        self
    }

    /// Ends the scan after a number of rows. Not limited by default. Locks few rows beyond them.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// # let mut tx = client.begin();
    /// let first = tx.scan_prefix("jobs/").limit(10).all().await?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    #[must_use]
    pub fn limit(mut self, rows: usize) -> Self {
        self.max_rows = rows;
        self
    }

    /// Locks the rows against reads by others too.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// # let mut tx = client.begin();
    /// let jobs = tx.scan_prefix("jobs/").for_update().all().await?;
    /// for (key, _) in jobs {
    ///     tx.put(key, "done")?;
    /// }
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    #[must_use]
    pub fn for_update(self) -> Self {
        self.with_strength(Strength::Exclusive)
    }

    /// Chooses among the locks of a patient transaction. For SQL; no part of the public API.
    #[doc(hidden)]
    #[must_use]
    pub fn with_strength(mut self, strength: Strength) -> Self {
        self.strength = strength.max(Strength::Shared);
        self
    }

    /// Leaves out the rows that other transactions have locked. Locks the rows that it returns as
    /// [`TransactionScan::for_update`] does, but not the gaps between them. With it, many workers
    /// take different rows of one queue. Leaves out rows that this transaction has inserted.
    ///
    /// Makes a call for each row that it returns or leaves out, so keep pages small.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// # let mut tx = client.begin();
    /// let job = tx.scan_prefix("jobs/").skip_locked().page_rows(1).next_page().await?;
    /// for (key, _) in job.unwrap_or_default() {
    ///     tx.delete(key)?;
    /// }
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    #[must_use]
    pub fn skip_locked(mut self) -> Self {
        self.locking = Locking::SkipLocked;
        self
    }

    /// Reads the latest rows, and locks nothing. For SQL; no part of the public API.
    #[doc(hidden)]
    #[must_use]
    pub fn without_locks(mut self) -> Self {
        self.locking = Locking::Unlocked;
        self
    }

    /// Reads a snapshot under the transaction's own writes, and locks nothing. For SQL; no part of
    /// the public API.
    #[doc(hidden)]
    #[must_use]
    pub fn in_snapshot(mut self, snapshot: &'a Snapshot) -> Self {
        self.transaction.has_unlocked_reads = true;
        self.snapshot = Some(snapshot);
        self
    }

    /// Returns the next keys and values, at least one, or `None` at the end of the span. A future
    /// that is dropped loses no row.
    ///
    /// # Errors
    ///
    /// As for [`Transaction::get`]. [`ClientError::Rejected`] with [`Rejection::KeySize`] states
    /// that a bound is longer than [`MAX_KEY_BYTES`](crate::MAX_KEY_BYTES). After any other error,
    /// the transaction does not commit.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// # let mut tx = client.begin();
    /// let mut jobs = tx.scan_prefix("jobs/").page_rows(10);
    /// let first = jobs.next_page().await?.unwrap_or_default();
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn next_page(&mut self) -> Result<Option<Vec<(Bytes, Bytes)>>, ClientError> {
        self.checked.map_err(ClientError::rejected)?;
        if self.max_rows == 0 {
            return Ok(None);
        }
        let max_rows = u32::try_from(self.max_rows).unwrap_or(u32::MAX);
        if let Some(span) = &mut self.left {
            span.max_rows = span.max_rows.min(max_rows);
        }
        let page = if self.locking == Locking::SkipLocked {
            self.next_free_rows().await?
        } else {
            self.next_rows().await?
        };
        self.max_rows -= page.as_ref().map_or(0, Vec::len);
        Ok(page)
    }

    /// Returns true if the last page reached the end of the span. For typed tables; no part of the
    /// public API.
    #[doc(hidden)]
    pub fn has_ended(&self) -> bool {
        self.left.as_ref().is_none_or(ScanSpan::is_empty)
    }

    async fn next_rows(&mut self) -> Result<Option<Vec<(Bytes, Bytes)>>, ClientError> {
        // The stored rows that own deletes have hidden. Each request grows by their number, so that
        // a scan with small pages does not pass them one by one.
        let mut hidden = 0;
        while let Some(span) = self.left.clone().filter(|span| !span.is_empty()) {
            let page_rows = span.max_rows.clamp(1, MAX_PAGE_ROWS);
            let request =
                ScanSpan { max_rows: MAX_PAGE_ROWS.min(page_rows + hidden), ..span.clone() };
            let (stored, resume) = self.read_stored(&request).await?;
            let max_rows = if hidden == 0 { MAX_PAGE_ROWS } else { page_rows };
            hidden = MAX_PAGE_ROWS.min(hidden + stored.len() as u32);
            let (covered, left) = match resume {
                None => (span.clone(), None),
                Some(resume) => {
                    let (covered, left) = span.clone().split(resume);
                    (covered, Some(left))
                }
            };
            let (rows, is_cut) = self.merge_own(stored, &covered, max_rows)?;
            self.left = match rows.last() {
                Some((last, _)) if is_cut => Some(rest_after(span, last)),
                _ => left,
            };
            if !rows.is_empty() {
                return Ok(Some(rows));
            }
        }
        self.left = None;
        Ok(None)
    }

    /// Returns the first stored rows of a span, and the bound at which the scan resumes. Passes a
    /// span that the transaction has deleted without a call.
    async fn read_stored(
        &mut self,
        span: &ScanSpan,
    ) -> Result<(Vec<Row>, Option<Bytes>), ClientError> {
        let up_to = |bound: &Option<Bytes>| {
            bound.clone().map_or_else(|| span.clone(), |bound| span.clone().split(bound).0)
        };
        // A lock on the system keys would keep all leases from being renewed.
        let (is_hidden, outer) = self.system_rows.first_stretch(span);
        let (is_deleted, bound) = self.transaction.own().first_stretch(&up_to(&outer));
        let bound = bound.or(outer);
        let read_ahead = self.read_ahead.take().filter(|_| bound.is_none());
        if is_hidden || is_deleted {
            return Ok((Vec::new(), bound));
        }
        let span = up_to(&bound);
        let outcome = if let Some(outcome) = read_ahead {
            *outcome
        } else if let Some(snapshot) = self.snapshot {
            // Boxed, so that the futures of all scans stay small.
            Box::pin(snapshot.page(&span, |span, mode| Call::Scan { span, mode })).await?
        } else if self.locking == Locking::Wait && self.transaction.is_patient() {
            let page = ScanSpan { max_rows: span.max_rows.max(1), ..span };
            Box::pin(self.transaction.read_patiently(page.into(), self.strength)).await?
        } else {
            let mode = if matches!(self.locking, Locking::SkipLocked | Locking::Unlocked) {
                ReadMode::Latest
            } else {
                ReadMode::Locked(self.transaction.locks(span.clone(), self.strength.is_exclusive()))
            };
            self.transaction.call(Call::Scan { span, mode }).await?
        };
        match outcome {
            Outcome::Page { page, .. } => Ok((page.rows, page.resume.or(bound))),
            other => Err(unexpected(&other)),
        }
    }

    /// Applies the transaction's writes to the stored rows of a span. Returns at most one page, and
    /// true if that ends before the span does.
    fn merge_own(
        &self,
        stored: Vec<Row>,
        span: &ScanSpan,
        max_rows: u32,
    ) -> Result<(Vec<(Bytes, Bytes)>, bool), ClientError> {
        let mut rows = Vec::with_capacity(stored.len());
        let mut stored = stored.into_iter().peekable();
        let own = self.transaction.own().rows_in(span);
        let mut own = own.filter(|(key, _)| !self.system_rows.hides(key)).peekable();
        let precedes =
            |one: &Bytes, other: &Bytes| if span.backward { one > other } else { one < other };
        while rows.len() < self.max_rows.min(max_rows as usize) {
            let own_key = own.peek().map(|(key, _)| *key);
            let is_next = |row: &Row| own_key.is_none_or(|key| precedes(&row.key, key));
            if let Some(row) = stored.next_if(is_next) {
                rows.push((row.key, row.value));
                continue;
            }
            let Some((key, write)) = own.next() else { break };
            let before = stored.next_if(|row| row.key == key).map(|row| row.value);
            rows.extend(write.applied_to(before)?.map(|value| (key.clone(), value)));
        }
        Ok((rows, stored.peek().is_some() || own.peek().is_some()))
    }

    /// Returns the next rows that no other transaction has locked.
    async fn next_free_rows(&mut self) -> Result<Option<Vec<(Bytes, Bytes)>>, ClientError> {
        // The scan advances only when the rows are returned: this future may be dropped before.
        let (mut free, mut left) = (Vec::new(), self.left.clone());
        while let Some(span) = left.filter(|span| !span.is_empty()) {
            let max_rows = span.max_rows.clamp(1, MAX_PAGE_ROWS) as usize;
            let candidates = ScanSpan { max_rows: CANDIDATES, ..span.clone() };
            let (stored, resume) = self.read_stored(&candidates).await?;
            left = resume.map(|resume| span.clone().split(resume).1);
            for row in stored {
                match self.transaction.try_get_for_update(row.key.clone()).await {
                    Ok(Some(value)) => free.push((row.key.clone(), value)),
                    // It was deleted, or another transaction has locked it.
                    Ok(None) | Err(ClientError::Rejected(Rejection::LockHeld)) => {}
                    Err(error) => return Err(error),
                }
                if free.len() == max_rows {
                    self.left = Some(rest_after(span, &row.key));
                    return Ok(Some(free));
                }
            }
        }
        self.left = None;
        Ok(Some(free).filter(|free| !free.is_empty()))
    }

    /// Reads all remaining rows into memory. The total size is not limited.
    ///
    /// # Errors
    ///
    /// As for [`TransactionScan::next_page`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// # let mut tx = client.begin();
    /// let jobs = tx.scan_prefix("jobs/").all().await?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn all(mut self) -> Result<Vec<(Bytes, Bytes)>, ClientError> {
        let mut all = Vec::new();
        while let Some(mut rows) = self.next_page().await? {
            all.append(&mut rows);
        }
        Ok(all)
    }
}

/// Returns the part of a span that its scan reads after a key.
fn rest_after(span: ScanSpan, key: &[u8]) -> ScanSpan {
    let after: &[u8] = if span.backward { b"" } else { b"\0" };
    span.split([key, after].concat().into()).1
}
