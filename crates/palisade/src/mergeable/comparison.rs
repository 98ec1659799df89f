//! Finds the keys in which two replicas differ, by descending their Merkle trees.

use std::{collections::BTreeMap, ops::Range};

use futures_util::future::{try_join, try_join_all};
use palisade_client::{Bytes, Row};

use super::{
    error::Error,
    layout::{Area, Layout},
    reads::View,
    tree::{FAN_OUT_BITS, LEAF_LEVEL, TOP_NODES, level_area},
};

/// The spans that are read at the same time.
pub(super) const WAVE_SPANS: usize = 32;

/// The limit on the adjacent nodes whose children are read by one scan.
const MAX_SPAN_NODES: usize = 16;

/// Adjacent nodes of one level.
type Nodes = Range<u32>;

/// Two replicas, each at one timestamp and without a published stage.
pub(super) struct Comparison<'a> {
    pub(super) views: [View<'a>; 2],
    /// The keys and values of all nodes and digests that were read.
    pub(super) read_bytes: u64,
}

impl Comparison<'_> {
    pub(super) async fn differing_leaves(&mut self) -> Result<Vec<Nodes>, Error> {
        let mut spans = self.differing_nodes(0, &[Range { start: 0, end: TOP_NODES }]).await?;
        for level in 1..=LEAF_LEVEL {
            let children = |span: Nodes| span.start << FAN_OUT_BITS..span.end << FAN_OUT_BITS;
            let below: Vec<_> = spans.into_iter().map(children).collect();
            spans = self.differing_nodes(level, &below).await?;
        }
        Ok(spans)
    }

    /// Returns the keys in some leaves whose documents differ.
    pub(super) async fn differing_keys(&mut self, leaves: &[Nodes]) -> Result<Vec<Bytes>, Error> {
        let areas = self.areas(|layout| layout.digests.clone());
        let rows = self.differing_rows(&areas, leaves).await?;
        Ok(rows.into_iter().map(|(_, key)| key).collect())
    }

    async fn differing_nodes(&mut self, level: u8, spans: &[Nodes]) -> Result<Vec<Nodes>, Error> {
        let areas = self.areas(|layout| level_area(layout, level));
        let mut differing = Vec::<Nodes>::new();
        for wave in spans.chunks(WAVE_SPANS) {
            for (node, _) in self.differing_rows(&areas, wave).await? {
                match differing.last_mut() {
                    Some(span) if span.end == node && span.len() < MAX_SPAN_NODES => span.end += 1,
                    _ => differing.push(node..node + 1),
                }
            }
        }
        Ok(differing)
    }

    fn areas(&self, area_of: impl Fn(&Layout) -> Area) -> [Area; 2] {
        self.views.each_ref().map(|view| area_of(view.layout))
    }

    /// Compares rows whose suffixes begin with the number of a node. Returns that number and the
    /// rest of the suffix for each row that differs, in ascending order.
    async fn differing_rows(
        &mut self,
        areas: &[Area; 2],
        spans: &[Nodes],
    ) -> Result<Vec<(u32, Bytes)>, Error> {
        let [one, other] = &self.views;
        let read = try_join(read(one, &areas[0], spans), read(other, &areas[1], spans)).await?;
        let mut values = BTreeMap::<_, [Option<Bytes>; 2]>::new();
        for (side, rows) in [read.0, read.1].into_iter().enumerate() {
            for row in rows {
                self.read_bytes += (row.key.len() + row.value.len()) as u64;
                let suffix = areas[side].suffix(&row.key);
                let node = *suffix.first_chunk().ok_or(Error::InvalidRow { row: row.key })?;
                let name = (u32::from(u16::from_be_bytes(node)), suffix.slice(node.len()..));
                values.entry(name).or_default()[side] = Some(row.value);
            }
        }
        values.retain(|_, [one, other]| one != other);
        Ok(values.into_keys().collect())
    }
}

async fn read(view: &View<'_>, area: &Area, spans: &[Nodes]) -> Result<Vec<Row>, Error> {
    let mut scans = Vec::new();
    for span in spans {
        let begin = (span.start as u16).to_be_bytes();
        let end = u16::try_from(span.end).ok().map(u16::to_be_bytes);
        scans.push(view.snapshot.scan(area.span(&begin, end.as_ref().map(|it| &it[..]))).all());
    }
    Ok(try_join_all(scans).await?.into_iter().flatten().collect())
}
