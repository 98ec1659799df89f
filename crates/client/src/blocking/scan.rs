//! The blocking form of a scan.

use std::{iter, mem};

use crate::{ClientError, Row, Rows, Scan, transport::block_on};

/// A [`Scan`] that blocks the calling thread: an iterator over the rows. It holds at most two pages
/// in memory, and ends after an error.
#[derive(Debug)]
pub struct BlockingScan {
    state: ScanState,
}

#[derive(Debug)]
enum ScanState {
    Pages(Scan),
    Rows(Rows),
    Ended,
}

impl BlockingScan {
    pub(super) fn new(scan: Scan) -> Self {
        Self { state: ScanState::Pages(scan) }
    }

    /// Changes the scan. Has no effect on one that has returned single rows.
    fn with(self, change: impl FnOnce(Scan) -> Scan) -> Self {
        match self.state {
            ScanState::Pages(scan) => Self::new(change(scan)),
            state => Self { state },
        }
    }

    /// Makes the scan return keys in descending order. Call it before the first row is read.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// let last = client.scan_prefix("events/").backward().limit(1).next().transpose()?;
    /// # Ok::<(), Error>(())
    /// ```
    #[must_use]
    pub fn backward(self) -> Self {
        self.with(Scan::backward)
    }

    /// Ends the scan after a number of rows, like [`Scan::limit`]. Call it before the first row is
    /// read.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// let first = client.scan("users/"..).limit(20).all()?;
    /// # Ok::<(), Error>(())
    /// ```
    #[must_use]
    pub fn limit(self, rows: usize) -> Self {
        self.with(|scan| scan.limit(rows))
    }

    /// Limits the rows of a page, like [`Scan::page_rows`]. Call it before the first row is read.
    #[must_use]
    pub fn page_rows(self, max_rows: u32) -> Self {
        self.with(|scan| scan.page_rows(max_rows))
    }

    /// Lets a page cover several ranges, like [`Scan::across_ranges`]. Iteration always does.
    #[must_use]
    pub fn across_ranges(self) -> Self {
        self.with(Scan::across_ranges)
    }

    /// Returns the next rows, or `None` at the end, like [`Scan::next_page`]. After single rows,
    /// it returns the rest of their page.
    ///
    /// # Errors
    ///
    /// As for [`Scan::next_page`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// client.commit((0..5).fold(Commit::new(), |all, it| all.put(format!("user/{it}"), "")))?;
    /// let mut users = client.scan_prefix("user/").page_rows(2);
    /// assert_eq!(users.next_page()?.unwrap().len(), 2);
    /// assert_eq!(users.next().unwrap()?.key, "user/2");
    /// assert_eq!(users.next_page()?.unwrap()[0].key, "user/3");
    /// assert_eq!(users.all()?.len(), 1);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn next_page(&mut self) -> Result<Option<Vec<Row>>, ClientError> {
        match &mut self.state {
            ScanState::Pages(scan) => block_on(scan.next_page()),
            ScanState::Rows(rows) => {
                let first = block_on(rows.next()).transpose()?;
                Ok(first.map(|first| iter::once(first).chain(&mut rows.page).collect()))
            }
            ScanState::Ended => Ok(None),
        }
    }

    /// Reads all remaining rows into memory. Their total size is not limited.
    ///
    /// # Errors
    ///
    /// As for [`Scan::all`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let client = open_blocking("mem:")?;
    /// let rows = client.scan("users/a".."users/b").all()?;
    /// # Ok::<(), Error>(())
    /// ```
    pub fn all(self) -> Result<Vec<Row>, ClientError> {
        match self.state {
            ScanState::Pages(scan) => block_on(scan.all()),
            _ => self.collect(),
        }
    }
}

impl Iterator for BlockingScan {
    type Item = Result<Row, ClientError>;

    fn next(&mut self) -> Option<Self::Item> {
        if let ScanState::Pages(_) = self.state
            && let ScanState::Pages(scan) = mem::replace(&mut self.state, ScanState::Ended)
        {
            self.state = ScanState::Rows(scan.rows());
        }
        let ScanState::Rows(rows) = &mut self.state else { return None };
        match rows.page.next() {
            Some(row) => Some(Ok(row)),
            None => block_on(rows.next()),
        }
    }
}
