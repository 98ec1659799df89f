//! Scans: the keys of a span, one page at a time.

use std::mem;

use futures_lite::future::yield_now;
use palisade_router::{Call, ScanSpan};
use palisade_wire::{Outcome, Page, Rejection, Row};

use crate::{
    Client, ClientError, KeySpan, Prefix, Snapshot, error::unexpected, system_rows::SystemRows,
};

impl Client {
    /// Returns a scan of a span of keys, in order, in a new [`Client::snapshot`]. It reads nothing
    /// yet.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// let users = client.scan("users/a".."users/b").limit(20).all().await?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub fn scan(&self, span: impl KeySpan) -> Scan {
        self.snapshot().scan(span)
    }

    /// Returns a scan of the keys that begin with `prefix`, in a new [`Client::snapshot`]. It reads
    /// nothing yet.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// let rows = client.scan_prefix("users/").all().await?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub fn scan_prefix(&self, prefix: impl AsRef<[u8]>) -> Scan {
        self.snapshot().scan_prefix(prefix)
    }
}

impl Snapshot {
    /// Returns a scan of a span of keys, in order, over all ranges. It reads nothing yet.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// let rows = client.snapshot().scan("users/a".."users/b").all().await?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub fn scan(&self, span: impl KeySpan) -> Scan {
        Scan::new(self.clone(), ScanSpan::over(span))
    }

    /// Returns a scan of the keys that begin with `prefix`. It reads nothing yet.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// let rows = client.snapshot().scan_prefix("users/").all().await?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub fn scan_prefix(&self, prefix: impl AsRef<[u8]>) -> Scan {
        Scan::new(self.clone(), ScanSpan::over(Prefix(prefix)))
    }
}

/// A scan of a snapshot; see [`Client::scan`]. All pages are at one timestamp.
///
/// A page has at least one row, by default all of one range. It ends after
/// [`MAX_PAGE_ROWS`](crate::MAX_PAGE_ROWS) rows, or once its keys and values have
/// [`MAX_PAGE_BYTES`](crate::MAX_PAGE_BYTES) bytes. A bound may be empty, and has at most
/// [`MAX_KEY_BYTES`](crate::MAX_KEY_BYTES) bytes.
///
/// [`Scan::rows`] and [`Scan::all`] always read [across ranges](Scan::across_ranges).
#[derive(Clone, Debug)]
pub struct Scan {
    snapshot: Snapshot,
    /// The span that is still to be read; `None` at the end.
    left: Option<ScanSpan>,
    /// The number of rows that are still to be read, at most.
    max_rows: usize,
    /// True once a page was read.
    has_begun: bool,
    /// True if a page may have the rows of several ranges.
    is_wide: bool,
    system_rows: SystemRows,
    /// Whether the bounds have the size of a key.
    checked: Result<(), Rejection>,
}

impl Scan {
    fn new(snapshot: Snapshot, span: ScanSpan) -> Self {
        let checked = span.check();
        Self {
            snapshot,
            checked,
            system_rows: SystemRows::of(&span),
            left: Some(span),
            max_rows: usize::MAX,
            has_begun: false,
            is_wide: false,
        }
    }

    /// Makes the scan return keys in descending order.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// let mut newest = client.scan_prefix("events/").backward().page_rows(1);
    /// let last_event = newest.next_page().await?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    #[must_use]
    pub fn backward(mut self) -> Self {
        self.left = self.left.map(|span| ScanSpan { backward: true, ..span });
        self
    }

    /// Limits the rows of a page: from 1 to [`MAX_PAGE_ROWS`](crate::MAX_PAGE_ROWS), which is the
    /// default. Other numbers are taken as the nearest bound.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// let first = client.scan_prefix("users/").page_rows(20).next_page().await?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    #[must_use]
    pub fn page_rows(mut self, max_rows: u32) -> Self {
        self.left = self.left.map(|span| ScanSpan { max_rows, ..span });
        self
    }

    /// Ends the scan after a number of rows. Not limited by default.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// let last_events = client.scan_prefix("events/").backward().limit(100).all().await?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    #[must_use]
    pub fn limit(mut self, rows: usize) -> Self {
        self.max_rows = rows;
        self
    }

    /// Lets a page have the rows of several ranges. Up to 64 ranges with few rows are then read
    /// side by side. A page that has rows ends before a range that is slow or down.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// let first = client.scan_prefix("users/").across_ranges().next_page().await?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    #[must_use]
    pub fn across_ranges(mut self) -> Self {
        self.is_wide = true;
        self
    }

    /// Makes the scan return system keys too. For backups and feeds; no part of the public API.
    #[doc(hidden)]
    #[must_use]
    pub fn with_system_keys(mut self) -> Self {
        self.system_rows = SystemRows::Shown;
        self
    }

    /// Returns true if the last page reached the end of the span. For typed tables; no part of the
    /// public API.
    #[doc(hidden)]
    pub fn has_ended(&self) -> bool {
        self.left.as_ref().is_none_or(ScanSpan::is_empty)
    }

    /// Returns true if pages take long to read, so that the next one should be requested early.
    pub(crate) fn reads_ahead(&self) -> bool {
        self.left.is_some() && self.max_rows > 0 && !self.snapshot.is_in_process()
    }

    /// Returns the next rows, at least one, or `None` at the end of the span. After an error, the
    /// same page can be requested again. Each request to a range has the time limit of a call.
    ///
    /// # Errors
    ///
    /// A read changes nothing, with any error.
    ///
    /// - [`ClientError::SnapshotTooOld`]: the versions are no longer kept. Not retryable: open a
    ///   new snapshot and scan from the beginning.
    /// - [`ClientError::Deadline`]: no replica of the range that has the state answers in time.
    ///   Retryable.
    /// - [`ClientError::Rejected`] with [`Rejection::KeySize`]: a bound is longer than
    ///   [`MAX_KEY_BYTES`](crate::MAX_KEY_BYTES). Not retryable.
    /// - [`ClientError::Closed`] and [`ClientError::Protocol`]. Not retryable.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// let mut users = client.scan_prefix("users/");
    /// while let Some(page) = users.next_page().await? {
    ///     page.iter().for_each(|row| println!("{:?}: {:?}", row.key, row.value));
    /// }
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn next_page(&mut self) -> Result<Option<Vec<Row>>, ClientError> {
        self.checked.map_err(ClientError::rejected)?;
        while self.max_rows > 0
            && let Some(span) = self.left.clone().filter(|span| !span.is_empty())
        {
            if mem::replace(&mut self.has_begun, true) && self.snapshot.is_in_process() {
                // Rows in memory are read without waiting, which would starve other tasks.
                yield_now().await;
            }
            let max_rows = u32::try_from(self.max_rows).unwrap_or(u32::MAX).min(span.max_rows);
            let span = ScanSpan { max_rows, ..span };
            let call = |span, mode| {
                if self.is_wide { Call::WideScan { span, mode } } else { Call::Scan { span, mode } }
            };
            let Page { mut rows, resume, .. } = match self.snapshot.page(&span, call).await? {
                Outcome::Page { page, .. } => *page,
                other => return Err(unexpected(&other)),
            };
            rows.retain(|row| !self.system_rows.hides(&row.key));
            self.max_rows -= rows.len();
            self.left = resume.and_then(|resume| self.system_rows.skip(span.split(resume).1));
            if !rows.is_empty() {
                return Ok(Some(rows));
            }
        }
        self.left = None;
        Ok(None)
    }

    /// Reads all remaining rows into memory. The total size is not limited.
    ///
    /// # Errors
    ///
    /// As for [`Scan::next_page`]. The rows read so far are dropped.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// let rows = client.scan(..).all().await?;
    /// let bytes: usize = rows.iter().map(|row| row.value.len()).sum();
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn all(self) -> Result<Vec<Row>, ClientError> {
        let (mut scan, mut all) = (self.across_ranges(), Vec::new());
        while let Some(mut rows) = scan.next_page().await? {
            all.append(&mut rows);
        }
        Ok(all)
    }
}
