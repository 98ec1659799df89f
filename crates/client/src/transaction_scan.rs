//! Scans of a transaction: the keys of a span, one page at a time, with its own writes.

use std::collections::BTreeMap;

use bytes::Bytes;
use palisade_wire::{self as wire, MAX_PAGE_ROWS, Outcome};

use crate::{
    ClientError, KeySpan, Prefix, Rejection, Transaction,
    calls::{Call, ReadMode, ScanSpan},
    error::unexpected,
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

    /// Deletes the keys of a span one by one, and returns how many it deleted. Reads and locks them
    /// as [`TransactionScan::for_update`] does.
    ///
    /// The commit fails if the transaction then writes more than
    /// [`MAX_COMMIT_PARTS`](crate::MAX_COMMIT_PARTS) keys. [`Client::delete_span`] has no such
    /// limit.
    ///
    /// [`Client::delete_span`]: crate::Client::delete_span
    ///
    /// # Errors
    ///
    /// As for [`Transaction::get`].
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
        let rows = self.scan(span).for_update().all().await?;
        let deleted = rows.len() as u64;
        rows.into_iter().try_for_each(|(key, _)| self.delete(key))?;
        Ok(deleted)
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
    exclusive: bool,
    skips_locked: bool,
    /// Whether the bounds have the size of a key.
    checked: Result<(), wire::Rejection>,
}

impl<'a> TransactionScan<'a> {
    fn new(transaction: &'a mut Transaction, span: ScanSpan) -> Self {
        let (checked, left) = (span.check(), Some(span));
        let max_rows = usize::MAX;
        Self { transaction, checked, left, max_rows, exclusive: false, skips_locked: false }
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
    /// in the span come on top. Rows that are read but not needed stay locked against writes by
    /// others.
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
    pub fn for_update(mut self) -> Self {
        self.exclusive = true;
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
        self.skips_locked = true;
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
        let mut page =
            if self.skips_locked { self.next_free_rows().await? } else { self.next_rows().await? };
        if let Some(rows) = &mut page {
            // The transaction's own rows come on top.
            rows.truncate(self.max_rows);
            self.max_rows -= rows.len();
        }
        Ok(page)
    }

    /// Returns true if the last page reached the end of the span. For typed tables; no part of the
    /// public API.
    #[doc(hidden)]
    pub fn has_ended(&self) -> bool {
        self.left.as_ref().is_none_or(ScanSpan::is_empty)
    }

    async fn next_rows(&mut self) -> Result<Option<Vec<(Bytes, Bytes)>>, ClientError> {
        while let Some(span) = self.left.clone().filter(|span| !span.is_empty()) {
            let mode = ReadMode::Locked(self.transaction.locks(span.clone(), self.exclusive));
            let call = Call::Scan { span: span.clone(), mode };
            let page = match self.transaction.call(call).await? {
                Outcome::Page { page, .. } => page,
                other => return Err(unexpected(&other)),
            };
            let (covered, left) = match page.resume {
                None => (span, None),
                Some(resume) => {
                    let (covered, left) = span.split(resume);
                    (covered, Some(left))
                }
            };
            self.left = left;
            let ScanSpan { begin, end, backward, .. } = covered;
            let mut rows: BTreeMap<_, _> =
                page.rows.into_iter().map(|row| (row.key, row.value)).collect();
            let before_end = |key: &Bytes| end.as_ref().is_none_or(|end| key < end);
            let own = self.transaction.own().range(begin..).take_while(|(key, _)| before_end(key));
            for (key, value) in own {
                match value {
                    Some(value) => drop(rows.insert(key.clone(), value.clone())),
                    None => drop(rows.remove(key)),
                }
            }
            let mut rows: Vec<_> = rows.into_iter().collect();
            if backward {
                rows.reverse();
            }
            if !rows.is_empty() {
                return Ok(Some(rows));
            }
        }
        self.left = None;
        Ok(None)
    }

    /// Returns the next rows that no other transaction has locked.
    async fn next_free_rows(&mut self) -> Result<Option<Vec<(Bytes, Bytes)>>, ClientError> {
        // The scan advances only when the rows are returned: this future may be dropped before.
        let (mut free, mut left) = (Vec::new(), self.left.clone());
        while let Some(span) = left.filter(|span| !span.is_empty()) {
            let max_rows = span.max_rows.clamp(1, MAX_PAGE_ROWS) as usize;
            let candidates = ScanSpan { max_rows: CANDIDATES, ..span.clone() };
            let call = Call::Scan { span: candidates, mode: ReadMode::Latest };
            let page = match self.transaction.call(call).await? {
                Outcome::Page { page, .. } => page,
                other => return Err(unexpected(&other)),
            };
            left = page.resume.map(|resume| span.clone().split(resume).1);
            for row in page.rows {
                match self.transaction.try_get_for_update(row.key.clone()).await {
                    Ok(Some(value)) => free.push((row.key.clone(), value)),
                    // It was deleted, or another transaction has locked it.
                    Ok(None) | Err(ClientError::Rejected(Rejection::LockHeld)) => {}
                    Err(error) => return Err(error),
                }
                if free.len() == max_rows {
                    // The rest begins after this row, or ends before it.
                    let after: &[u8] = if span.backward { b"" } else { b"\0" };
                    self.left = Some(span.split([&row.key, after].concat().into()).1);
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
