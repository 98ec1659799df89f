//! Reads the part of one segment's SSTable that a read of the history needs.

use std::{ops::Range, sync::Arc};

use bytes::Bytes;
use palisade_base::Planted;
use palisade_wire::Span;

use super::{found::Found, parts::Segment, span_index::SpanIndex, writes::Period};
use crate::{
    disk::Part,
    fault::StorageFault,
    sst::{Damaged, SsTableIndex, UNREADABLE},
};

/// The read of a segment: its index, its range tombstones, and then blocks with keys.
#[derive(Debug)]
pub(super) struct SegmentRead {
    segment: Segment,
    index: Option<Arc<SsTableIndex>>,
    /// False once the range tombstones were taken, or if there are none.
    lacks_spans: bool,
    /// The blocks with keys, once they are requested.
    blocks: Option<Range<usize>>,
    planted: Planted<StorageFault>,
}

impl SegmentRead {
    pub(super) fn new(segment: Segment, planted: Planted<StorageFault>) -> Self {
        let lacks_spans = segment.has_spans() && !planted.is(StorageFault::IgnorePastSpans);
        Self { index: None, segment, lacks_spans, blocks: None, planted }
    }

    /// Returns the next part to read, or `None` at the end. `number` identifies this read. A scan's
    /// window shrinks to about `max_bytes` bytes of this segment.
    pub(super) fn next_part(
        &mut self,
        number: u32,
        found: &mut Found,
        max_bytes: usize,
    ) -> Option<Part> {
        let Segment { table, spans, period, .. } = &self.segment;
        if let Some(spans) = spans.get().filter(|_| self.lacks_spans) {
            found.take_spans(spans);
            self.lacks_spans = false;
        }
        if self.lacks_spans || table.overlaps(&found.window) && self.blocks.is_none() {
            self.index = self.index.take().or_else(|| table.index.get());
            let Some(index) = &self.index else { return Some(table.index_part(number)) };
            let blocks = match self.lacks_spans {
                true => &(0..1),
                false => &*self.blocks.insert(choose_blocks(index, *period, found, max_bytes)),
            };
            if !blocks.is_empty() {
                return Some(table.blocks_part(number, index, blocks));
            }
        }
        found.end_segment(*period);
        None
    }

    /// Takes in the part that was read, or `None` if the disk can't read it.
    ///
    /// # Errors
    ///
    /// [`Damaged`] if it can't be read, or if a checksum is wrong.
    pub(super) fn read(&mut self, read: Option<Bytes>, found: &mut Found) -> Result<(), Damaged> {
        let Segment { table, spans, .. } = &self.segment;
        let Some(index) = &self.index else {
            table.index.set(self.index.insert(Arc::new(table.decode_index(read)?)).clone());
            return Ok(());
        };
        let read = read.ok_or(table.damaged(UNREADABLE))?;
        let Some(blocks) = &self.blocks else {
            let block = table.block(index, (0, 0), &read, self.planted)?;
            let writes: Vec<_> = table.writes(&block).collect::<Result<_, _>>()?;
            spans.get_or_init(|| {
                Arc::new(SpanIndex::new(writes.into_iter().filter(|it| it.is_span)))
            });
            return Ok(());
        };
        for block in blocks.clone() {
            let block = table.block(index, (block, blocks.start), &read, self.planted)?;
            for write in table.writes(&block) {
                let write = write?;
                if !write.is_span {
                    found.take_key(write);
                }
            }
        }
        Ok(())
    }
}

/// Returns the blocks with the keys of the window, after cutting it to `max_bytes` if possible.
fn choose_blocks(
    index: &SsTableIndex,
    period: Period,
    found: &mut Found,
    max_bytes: usize,
) -> Range<usize> {
    let Span { begin, end } = &found.window;
    let mut blocks =
        index.block_of(begin)..end.as_ref().map_or(index.blocks(), |end| index.blocks_before(end));
    if let Some(key) = found.key() {
        return if index.may_contain(key) { blocks } else { 0..0 };
    }
    if !found.can_cut(period.last_ts) || blocks.len() < 3 {
        return blocks;
    }
    // Most keys of the block at the edge may lie outside the window.
    let inner = blocks.start + 1..blocks.end - 1;
    let is_enough = |blocks: Range<usize>| index.extent(&blocks).len() >= max_bytes;
    if found.is_backward() {
        if let Some(first) = inner.clone().rfind(|first| is_enough(*first..inner.end)) {
            blocks.start = first;
            found.cut_at(index.separator(first));
        }
    } else if let Some(last) = inner.clone().find(|last| is_enough(inner.start..last + 1)) {
        blocks.end = last + 1;
        found.cut_at(index.separator(blocks.end));
    }
    blocks
}
