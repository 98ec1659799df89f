//! Reads the rows of a selection, one page at a time.
//!
//! A row's *position* is its key in the database, or that of its entry if the scan follows an
//! index. The state changes only after a page was read completely, so a failed read or a dropped
//! future loses no row.

use std::{collections::VecDeque, ops::Range, sync::Arc};

use palisade_client::{Bytes, ClientError, MAX_PAGE_ROWS};

use super::{
    encoding::Key, index_entries::Indexer, layout::Layout, schema::Schema, selection::Selection,
    source::Source, value::Value,
};

/// The default size of an index's page. Each entry costs a read, of a row of any size.
const INDEX_PAGE_ROWS: u32 = 128;

struct StoredRow {
    position: Bytes,
    key: Bytes,
    value: Bytes,
}

/// The state of a typed scan.
pub(super) struct Pager<'a, K, V> {
    layout: Arc<Layout>,
    source: Source<'a>,
    index: Option<Indexer<K, V>>,
    /// The bytes of the declared schema, if the table was opened.
    declared: Option<Bytes>,
    must_check_schema: bool,
    /// The positions of the whole selection.
    span: Range<Bytes>,
    is_backward: bool,
    page_rows: u32,
    /// The number of rows that are still to be returned, at most.
    rows_left: usize,
    /// The rows after `returned_to`, up to `read_to`.
    buffer: VecDeque<StoredRow>,
    returned_to: Option<Bytes>,
    read_to: Option<Bytes>,
    is_read_to_end: bool,
}

impl<'a, K: Key, V: Value> Pager<'a, K, V> {
    pub(super) fn new(
        layout: Arc<Layout>,
        declared: Option<Bytes>,
        source: Source<'a>,
        rows: Selection<K, V>,
    ) -> Self {
        let (span, page_rows) = match &rows.index {
            Some(index) => (rows.range.below(&layout.index_prefix(index.name)), INDEX_PAGE_ROWS),
            None => (rows.range.below(layout.row_prefix()), MAX_PAGE_ROWS),
        };
        let must_check_schema =
            rows.index.is_some() || (declared.is_some() && !matches!(source, Source::Snapshot(_)));
        Self {
            layout,
            source,
            index: rows.index,
            declared,
            must_check_schema,
            span,
            is_backward: false,
            page_rows,
            rows_left: usize::MAX,
            buffer: VecDeque::new(),
            returned_to: None,
            read_to: None,
            is_read_to_end: false,
        }
    }

    pub(super) fn set_backward(&mut self) {
        self.is_backward = true;
        self.seek(self.returned_to.clone());
    }

    pub(super) fn set_limit(&mut self, rows: usize) {
        self.rows_left = rows;
    }

    pub(super) fn set_page_rows(&mut self, rows: u32) {
        self.page_rows = rows.clamp(1, MAX_PAGE_ROWS);
    }

    /// Continues after a position, or at the beginning.
    pub(super) fn seek(&mut self, position: Option<Bytes>) {
        self.buffer.clear();
        self.is_read_to_end = false;
        self.read_to.clone_from(&position);
        self.returned_to = position;
    }

    pub(super) fn position(&self) -> Option<Bytes> {
        self.returned_to.clone()
    }

    /// Returns the next row. Ends the scan after a failed read, so that a loop over it ends.
    pub(super) async fn next_row(&mut self) -> Option<Result<(K, V), ClientError>> {
        if let Err(error) = self.fill().await {
            self.rows_left = 0;
            return Some(Err(error));
        }
        let row = self.peek()?;
        self.advance();
        Some(row)
    }

    /// Returns the next rows. A row that can't be decoded ends the page, and fails the next call.
    pub(super) async fn next_page(&mut self) -> Result<Option<Vec<(K, V)>>, ClientError> {
        self.fill().await?;
        let Some(first) = self.peek() else { return Ok(None) };
        self.advance();
        let mut page = vec![first?];
        while let Some(Ok(row)) = self.peek() {
            self.advance();
            page.push(row);
        }
        Ok(Some(page))
    }

    pub(super) async fn all(mut self) -> Result<Vec<(K, V)>, ClientError> {
        let mut all = Vec::new();
        while let Some(mut page) = self.next_page().await? {
            all.append(&mut page);
        }
        Ok(all)
    }

    pub(super) async fn first(mut self) -> Result<Option<(K, V)>, ClientError> {
        self.rows_left = self.rows_left.min(1);
        self.next_row().await.transpose()
    }

    fn peek(&self) -> Option<Result<(K, V), ClientError>> {
        let row = self.buffer.front().filter(|_| self.rows_left > 0)?;
        Some(self.layout.decode_row(&row.key, row.value.clone()))
    }

    /// Passes the row that `peek` has returned.
    fn advance(&mut self) {
        self.returned_to = self.buffer.pop_front().map(|row| row.position);
        self.rows_left -= 1;
    }

    /// Reads pages until the buffer has a row, or the scan has ended.
    async fn fill(&mut self) -> Result<(), ClientError> {
        while self.buffer.is_empty() && self.rows_left > 0 && !self.is_read_to_end {
            if self.read_to.is_some() {
                // Rows in memory are read without waiting, which would starve other tasks.
                futures_lite::future::yield_now().await;
            }
            self.check_schema().await?;
            let max_rows = u32::try_from(self.rows_left).unwrap_or(u32::MAX).min(self.page_rows);
            let page = self.source.page(self.unread_span(), self.is_backward, max_rows).await?;
            let read_to = page.pairs.last().map(|(position, _)| position.clone());
            self.buffer = self.rows_of(page.pairs).await?;
            (self.read_to, self.is_read_to_end) = (read_to, page.is_last);
        }
        Ok(())
    }

    /// Returns the positions that are left. A cursor of the caller can't widen the selection.
    fn unread_span(&self) -> Range<Bytes> {
        let Range { start, end } = self.span.clone();
        match &self.read_to {
            None => start..end,
            Some(position) if self.is_backward => start..end.min(position.clone()),
            Some(position) => start.max([position, &b"\0"[..]].concat().into())..end,
        }
    }

    async fn check_schema(&mut self) -> Result<(), ClientError> {
        if self.must_check_schema {
            let stored = self.source.schema(self.layout.schema_key()).await?;
            Schema::check_stored_types(&self.layout, stored.as_deref(), self.declared.as_deref())?;
            if let Some(index) = &self.index {
                Schema::check_readable(&self.layout, stored.as_deref(), index.name, &index.kind)?;
            }
            self.must_check_schema = false;
        }
        Ok(())
    }

    /// Returns the rows of a page. Follows the entries of an index, and skips the stale ones.
    async fn rows_of(
        &mut self,
        pairs: Vec<(Bytes, Bytes)>,
    ) -> Result<VecDeque<StoredRow>, ClientError> {
        let Some(index) = &self.index else {
            let row = |(key, value): (Bytes, _)| StoredRow { position: key.clone(), key, value };
            return Ok(pairs.into_iter().map(row).collect());
        };
        let keys: Vec<_> = pairs.iter().map(|(_, value)| self.layout.row_key_of(value)).collect();
        let values = self.source.values(&keys).await?;
        let mut rows = VecDeque::new();
        for (((position, _), key), value) in pairs.into_iter().zip(keys).zip(values) {
            if let Some(value) = value
                && !index.is_stale(&self.layout, &position, &key, &value)
            {
                rows.push_back(StoredRow { position, key, value });
            }
        }
        Ok(rows)
    }
}
