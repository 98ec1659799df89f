//! Reads the parts that lie in several slots. The file sees one read for each slot, and the engine
//! sees one for the whole part.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

use super::{
    file::{TableRead, TableReadId, Ticket},
    part::{Part, joined},
};

/// Further parts wait while this many bytes are read, so that many readers of large rows do not
/// fill the memory.
const MAX_READING_BYTES: u64 = 64 << 20;

/// The parts that [overflow](Part::overflows), until all their pieces are read.
#[derive(Debug, Default)]
pub(super) struct OverflowReads {
    /// Each with its urgency.
    waiting: VecDeque<(Ticket, Part, bool)>,
    /// By the ticket and the number of the SSTable.
    reading: BTreeMap<(Ticket, u32), Reading>,
    reading_bytes: u64,
}

#[derive(Debug)]
struct Reading {
    pieces: Vec<Option<Bytes>>,
    missing: usize,
    bytes: u32,
}

impl OverflowReads {
    pub(super) fn push(&mut self, ticket: Ticket, part: Part, is_urgent: bool) {
        self.waiting.push_back((ticket, part, is_urgent));
    }

    /// Queues the pieces of the parts that need not wait.
    pub(super) fn begin(&mut self, queue: &mut Vec<TableRead>) {
        while self.reading_bytes < MAX_READING_BYTES
            && let Some((ticket, part, is_urgent)) = self.waiting.pop_front()
        {
            let (Part { table, bytes, .. }, missing) = (&part, part.pieces().count());
            queue.extend(part.pieces().zip(0..).map(|((slot, piece), position)| {
                let id = TableReadId { ticket, table: *table, piece: Some(position) };
                TableRead {
                    id,
                    slot,
                    offset: piece.start,
                    bytes: piece.end - piece.start,
                    is_urgent,
                }
            }));
            let reading = Reading { pieces: vec![None; missing], missing, bytes: *bytes };
            let earlier = self.reading.insert((ticket, *table), reading);
            assert!(earlier.is_none(), "an operation reads two parts of an SSTable at once");
            self.reading_bytes += u64::from(*bytes);
        }
    }

    /// Takes in a read. Returns its whole part, unless pieces are missing.
    pub(super) fn end(
        &mut self,
        id: TableReadId,
        content: Option<Bytes>,
    ) -> Option<(TableReadId, Option<Bytes>)> {
        let Some(position) = id.piece else { return Some((id, content)) };
        let reading = self.reading.get_mut(&(id.ticket, id.table)).expect("each read ends once");
        reading.pieces[usize::from(position)] = content;
        reading.missing -= 1;
        if reading.missing > 0 {
            return None;
        }
        let Reading { pieces, bytes, .. } = self.reading.remove(&(id.ticket, id.table))?;
        self.reading_bytes -= u64::from(bytes);
        Some((TableReadId { piece: None, ..id }, joined(pieces)))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::disk::Disk;

    #[test]
    fn part_waits_for_memory_and_fails_with_one_piece() {
        let (mut disk, bytes) = (Disk::default(), MAX_READING_BYTES as u32);
        let slot = Arc::new(disk.claim_all([7, 3].into_iter(), bytes).unwrap());
        disk.read(Ticket::default(), [0, 1].map(|table| Part::new(table, &slot, 5, bytes)), true);
        for (tail, expected) in [(None, None), (Some("b".into()), Some("ab".into()))] {
            let [first, second] = disk.take_reads().try_into().unwrap();
            let pieces = [first, second].map(|it| (it.slot, it.offset, it.bytes));
            assert_eq!(pieces, [(7, 5, bytes - 5), (3, 0, 5)]);
            assert_eq!(disk.end_read(second.id, tail), None);
            assert_eq!(disk.end_read(first.id, Some("a".into())).unwrap().1, expected);
        }
    }
}
