//! Typed scans.

use std::{fmt, marker::PhantomData};

use futures_lite::{Stream, stream};
use palisade_client::{BlockingClient, Bytes, Client, ClientError, block_on};

use super::{
    Key, Selection, Table, TableClient, Value,
    pager::Pager,
    source::{Locking, Source},
};

impl<K: Key, V: Value, D: TableClient> Table<K, V, D> {
    /// Returns a scan of a [range of keys](crate::KeyRange) or of an [index](crate::Index), in a
    /// new snapshot. It reads nothing yet.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let db = open_blocking("mem:")?;
    /// # let stock: Table<String, u32, _> = Table::open(&db, "stock")?;
    /// for row in stock.rows("a".."n").backward().limit(10) {
    ///     let (item, amount) = row?;
    /// }
    /// # Ok::<(), Error>(())
    /// ```
    pub fn rows(&self, rows: impl Into<Selection<K, V>>) -> TableScan<'static, K, V, D> {
        self.scan_of(Source::Snapshot(self.database.async_client().snapshot()), rows.into())
    }

    /// Returns a scan as [`Table::rows`] does, in a given snapshot.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let db = open_blocking("mem:")?;
    /// # let stock: Table<String, u32, _> = Table::open(&db, "stock")?;
    /// let snapshot = db.snapshot();
    /// let items = stock.rows_at(&snapshot, ..).all()?;
    /// # Ok::<(), Error>(())
    /// ```
    pub fn rows_at(
        &self,
        snapshot: &D::Snapshot,
        rows: impl Into<Selection<K, V>>,
    ) -> TableScan<'static, K, V, D> {
        self.scan_of(Source::Snapshot(D::async_snapshot(snapshot).clone()), rows.into())
    }

    /// Returns a scan in a transaction, which includes the transaction's own writes. It locks the
    /// rows that it reads against writes by others, and the gaps between them. Through an index,
    /// each row takes one call and one lock.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let db = open_blocking("mem:")?;
    /// # let stock: Table<String, u32, _> = Table::open(&db, "stock")?;
    /// let items = db.transact(|tx| stock.rows_in(tx, "a".."n").all())?;
    /// # Ok::<(), Error>(())
    /// ```
    pub fn rows_in<'a>(
        &self,
        tx: &'a mut D::Transaction,
        rows: impl Into<Selection<K, V>>,
    ) -> TableScan<'a, K, V, D> {
        self.scan_of(Source::Transaction(D::async_transaction(tx), Locking::Shared), rows.into())
    }

    /// Returns a scan as [`Table::rows_in`] does, which locks the rows against reads by others too.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let db = open_blocking("mem:")?;
    /// # let stock: Table<String, u32, _> = Table::open(&db, "stock")?;
    /// db.transact(|tx| {
    ///     let items = stock.rows_for_update(tx, ..).limit(100).all()?;
    ///     items.iter().try_for_each(|(item, amount)| stock.put_in(tx, item, &(amount + 1)))
    /// })?;
    /// # Ok::<(), Error>(())
    /// ```
    pub fn rows_for_update<'a>(
        &self,
        tx: &'a mut D::Transaction,
        rows: impl Into<Selection<K, V>>,
    ) -> TableScan<'a, K, V, D> {
        self.scan_of(Source::Transaction(D::async_transaction(tx), Locking::Exclusive), rows.into())
    }

    /// Returns a scan that leaves out the rows that other transactions have locked, like
    /// [`TransactionScan::skip_locked`](crate::TransactionScan::skip_locked). It locks no entry of
    /// an index. A row whose index key has just changed may be locked, and yet left out.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let db = open_blocking("mem:")?;
    /// # let stock: Table<String, u32, _> = Table::open(&db, "stock")?;
    /// db.transact(|tx| match stock.rows_skip_locked(tx, ..).first()? {
    ///     Some((item, _)) => stock.delete_in(tx, item),
    ///     None => Ok(()),
    /// })?;
    /// # Ok::<(), Error>(())
    /// ```
    pub fn rows_skip_locked<'a>(
        &self,
        tx: &'a mut D::Transaction,
        rows: impl Into<Selection<K, V>>,
    ) -> TableScan<'a, K, V, D> {
        let (tx, rows) = (D::async_transaction(tx), rows.into());
        let source = match rows.index {
            Some(_) => Source::UnlockedIndex(tx, self.database.async_client().clone()),
            None => Source::Transaction(tx, Locking::SkipLocked),
        };
        self.scan_of(source, rows)
    }

    fn scan_of<'a>(&self, source: Source<'a>, rows: Selection<K, V>) -> TableScan<'a, K, V, D> {
        let pager = Pager::new(self.layout.clone(), self.writer.schema(), source, rows);
        TableScan { pager, client: PhantomData }
    }
}

/// A scan of a table; see [`Table::rows`]. It holds one page in memory. With a blocking client, it
/// is an iterator. A future that is dropped loses no row.
///
/// # Errors
///
/// - As for [`Table::row`]: a row can't be decoded. The scan continues after that row.
/// - [`ClientError::SchemaMismatch`]: the index is not recorded or not complete, or a scan of an
///   index or in a transaction finds other recorded types. Not retryable.
/// - As for [`Scan::next_page`](crate::Scan::next_page) or
///   [`TransactionScan::next_page`](crate::TransactionScan::next_page).
///
/// After a read has failed, `next_page` can request the same page again. `next` ends the scan.
///
/// # Examples
///
/// ```
/// # use palisade::*; futures_lite::future::block_on(async { let db = open("mem:").await?;
/// let stock: Table<String, u32> = Table::open(&db, "stock").await?;
/// let mut items = stock.rows(..).backward().limit(500).page_rows(100);
/// while let Some(page) = items.next_page().await? {
///     page.iter().for_each(|(item, amount)| println!("{amount} {item}"));
/// }
/// # Ok::<(), Error>(()) }).unwrap();
/// ```
#[must_use = "a scan reads nothing until its rows are requested"]
pub struct TableScan<'a, K, V, D = Client> {
    pager: Pager<'a, K, V>,
    client: PhantomData<D>,
}

impl<K: Key, V: Value, D> TableScan<'_, K, V, D> {
    /// Makes the scan return rows in descending order.
    pub fn backward(mut self) -> Self {
        self.pager.set_backward();
        self
    }

    /// Ends the scan after a number of rows. Not limited by default.
    pub fn limit(mut self, rows: usize) -> Self {
        self.pager.set_limit(rows);
        self
    }

    /// Limits the rows of a page: from 1 to [`MAX_PAGE_ROWS`](crate::MAX_PAGE_ROWS), which is the
    /// default. Through an index, the default is 128. Other numbers are taken as the nearest bound.
    /// A page may be shorter, also before the end.
    pub fn page_rows(mut self, max_rows: u32) -> Self {
        self.pager.set_page_rows(max_rows);
        self
    }

    /// Returns the position of the last row that was returned, for [`TableScan::after`], or `None`
    /// at the beginning. It holds that row's key or index key, and does not expire.
    pub fn cursor(&self) -> Option<Bytes> {
        self.pager.position()
    }

    /// Continues after the [cursor](TableScan::cursor) of an earlier scan of the same selection, or
    /// begins at its start with `None`. No cursor leads to rows outside of the selection.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let db = open_blocking("mem:")?;
    /// # let stock: Table<String, u32, _> = Table::open(&db, "stock")?;
    /// stock.put("bolts", &5)?;
    /// stock.put("nails", &100)?;
    /// let mut scan = stock.rows(..).page_rows(1);
    /// scan.next_page()?;
    /// assert_eq!(stock.rows(..).after(scan.cursor()).all()?, [("nails".into(), 100)]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn after(mut self, cursor: Option<Bytes>) -> Self {
        self.pager.seek(cursor);
        self
    }
}

impl<K: Key, V: Value> TableScan<'_, K, V, Client> {
    /// Returns the next rows, at least one, or `None` at the end.
    ///
    /// # Errors
    ///
    /// See [`TableScan`].
    pub async fn next_page(&mut self) -> Result<Option<Vec<(K, V)>>, ClientError> {
        self.pager.next_page().await
    }

    /// Reads one row, or returns `None` if there is none.
    ///
    /// # Errors
    ///
    /// See [`TableScan`].
    pub async fn first(self) -> Result<Option<(K, V)>, ClientError> {
        self.pager.first().await
    }

    /// Reads all remaining rows into memory. Their total size is not limited.
    ///
    /// # Errors
    ///
    /// See [`TableScan`].
    pub async fn all(self) -> Result<Vec<(K, V)>, ClientError> {
        self.pager.all().await
    }

    /// Returns the next row, or `None` at the end.
    ///
    /// # Errors
    ///
    /// See [`TableScan`].
    pub async fn next(&mut self) -> Option<Result<(K, V), ClientError>> {
        self.pager.next_row().await
    }

    /// Returns the results of [`TableScan::next`] as a stream.
    pub fn into_stream(self) -> impl Stream<Item = Result<(K, V), ClientError>> + Unpin {
        Box::pin(stream::unfold(self, |mut scan| async move { Some((scan.next().await?, scan)) }))
    }
}

impl<K: Key, V: Value> TableScan<'_, K, V, BlockingClient> {
    /// Returns the next rows, at least one, or `None` at the end.
    ///
    /// # Errors
    ///
    /// See [`TableScan`].
    pub fn next_page(&mut self) -> Result<Option<Vec<(K, V)>>, ClientError> {
        block_on(self.pager.next_page())
    }

    /// Reads one row, or returns `None` if there is none.
    ///
    /// # Errors
    ///
    /// See [`TableScan`].
    pub fn first(self) -> Result<Option<(K, V)>, ClientError> {
        block_on(self.pager.first())
    }

    /// Reads all remaining rows into memory. Their total size is not limited.
    ///
    /// # Errors
    ///
    /// See [`TableScan`].
    pub fn all(self) -> Result<Vec<(K, V)>, ClientError> {
        block_on(self.pager.all())
    }
}

impl<K: Key, V: Value> Iterator for TableScan<'_, K, V, BlockingClient> {
    type Item = Result<(K, V), ClientError>;

    fn next(&mut self) -> Option<Self::Item> {
        block_on(self.pager.next_row())
    }
}

impl<K: Key, V: Value, D> fmt::Debug for TableScan<'_, K, V, D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TableScan").field("cursor", &self.cursor()).finish_non_exhaustive()
    }
}
