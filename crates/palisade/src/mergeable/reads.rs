//! Reads of a replica's documents at one timestamp.

use std::collections::BTreeMap;

use palisade_client::{Bytes, Snapshot};

use super::{
    document::Document,
    encoding::decode,
    error::Error,
    layout::{Area, Layout, after, check_key},
    stage::Stage,
    store::Store,
};

/// The bounds on the rows that a scan requests at once. Deleted documents are among them.
const MIN_PAGE_ROWS: usize = 32;
const MAX_PAGE_ROWS: usize = 256;

/// A replica at one timestamp.
pub(super) struct View<'a> {
    pub(super) layout: &'a Layout,
    pub(super) snapshot: Snapshot,
    pub(super) published: Option<Stage>,
}

impl<'a> View<'a> {
    pub(super) async fn open(store: &'a Store) -> Result<Self, Error> {
        let (layout, snapshot) = (&*store.layout, store.client.snapshot());
        let stage = snapshot.get(&layout.stage).await?.map(|row| row.value);
        Ok(Self { layout, snapshot, published: Stage::published(layout, stage.as_deref())? })
    }

    /// Returns the areas whose merge is the visible state.
    fn areas(&self) -> Vec<Area> {
        let mut areas = vec![self.layout.documents.clone()];
        areas.extend(self.published.map(|stage| stage.area(self.layout)));
        areas
    }

    pub(super) async fn get(&self, key: Bytes) -> Result<Document, Error> {
        Ok(self.get_many(&[key]).await?.pop().unwrap_or_default())
    }

    pub(super) async fn get_many(&self, keys: &[Bytes]) -> Result<Vec<Document>, Error> {
        for key in keys {
            check_key(key)?;
        }
        let mut documents = vec![Document::default(); keys.len()];
        for area in self.areas() {
            let rows: Vec<_> = keys.iter().map(|key| area.key(key)).collect();
            let found = self.snapshot.get_many(rows.clone()).await?;
            for ((document, row), found) in documents.iter_mut().zip(rows).zip(found) {
                document.merge(&decode(&row, found.as_ref().map(|found| &found.value))?);
            }
        }
        Ok(documents)
    }

    /// Returns the first `limit` documents of a span that are not empty.
    pub(super) async fn scan(
        &self,
        begin: Bytes,
        end: Option<Bytes>,
        limit: usize,
    ) -> Result<Vec<(Bytes, Document)>, Error> {
        let (mut found, mut next) = (Vec::new(), Some(begin));
        while let Some(begin) = next.take().filter(|_| found.len() < limit) {
            let max_rows = (limit - found.len()).clamp(MIN_PAGE_ROWS, MAX_PAGE_ROWS);
            let page = self.page(&begin, end.as_deref(), max_rows).await?;
            found.extend(page.documents.into_iter().filter(|(_, document)| !document.is_empty()));
            next = page.next;
        }
        found.truncate(limit);
        Ok(found)
    }

    /// Reads up to `max_rows` rows of each area.
    async fn page(&self, begin: &[u8], end: Option<&[u8]>, max_rows: usize) -> Result<Page, Error> {
        let mut page = Page::default();
        for area in self.areas() {
            let span = area.span(begin, page.next.as_deref().or(end));
            let rows = self.snapshot.scan(span).limit(max_rows).all().await?;
            if let Some(last) = rows.get(max_rows - 1) {
                let next = after(&area.suffix(&last.key));
                page.documents.retain(|key, _| *key < next);
                page.next = Some(next);
            }
            for row in rows {
                let document = page.documents.entry(area.suffix(&row.key)).or_default();
                document.merge(&decode(&row.key, Some(&row.value))?);
            }
        }
        Ok(page)
    }
}

#[derive(Default)]
struct Page {
    /// All documents from the beginning of the span up to `next`.
    documents: BTreeMap<Bytes, Document>,
    /// The beginning of the rest of the span, if there may be a rest.
    next: Option<Bytes>,
}
