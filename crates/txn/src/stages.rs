//! The chunks that large transactions have staged in a range, until they are prepared.
//!
//! The table is a function of the applied commands alone, and part of every snapshot. The storage
//! engine holds the writes themselves.

use std::collections::{BTreeMap, btree_map::Entry};

use bytes::{BufMut, Bytes, BytesMut};
use palisade_clock::Timestamp;
use palisade_wire::{Decode, Encode, Reader, Rejection, StageRequest, TxnId, WireError};

use crate::{Chunk, Footprint};

/// No further transaction begins to stage once the table has this many, or this many bytes.
const MAX_STAGES: usize = 256;
const CROWDED_BYTES: u64 = 16 * 1024 * 1024;

/// From this size on, no chunk is added.
const MAX_BYTES: u64 = 64 * 1024 * 1024;

/// The transactions that have staged chunks, and are not prepared.
#[derive(Clone, Debug, Default)]
pub struct StageTable {
    stages: BTreeMap<TxnId, Stage>,
    /// The sums of [`Chunk::bytes`] and of [`Chunk::rows_bytes`].
    bytes: u64,
    rows_bytes: u64,
}

#[derive(Clone, Debug)]
struct Stage {
    expires_ts: Timestamp,
    /// By their numbers. They may arrive in any order.
    chunks: BTreeMap<u16, Chunk>,
}

impl StageTable {
    /// Returns true if no chunk is staged.
    pub fn is_empty(&self) -> bool {
        self.stages.is_empty()
    }

    /// Returns each transaction with its expiry.
    pub fn iter(&self) -> impl Iterator<Item = (TxnId, Timestamp)> {
        self.stages.iter().map(|(txn, stage)| (*txn, stage.expires_ts))
    }

    /// Returns the chunks of all transactions.
    pub fn chunks(&self) -> impl Iterator<Item = &Chunk> {
        self.stages.values().flat_map(|stage| stage.chunks.values())
    }

    /// Returns at most how many bytes the table takes in a snapshot.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns the sum of [`Chunk::rows_bytes`] over all chunks.
    pub fn rows_bytes(&self) -> u64 {
        self.rows_bytes
    }

    /// Checks that the table has room for another chunk of a transaction.
    ///
    /// # Errors
    ///
    /// - [`Rejection::Overloaded`] for its first chunk. Retryable.
    /// - [`Rejection::Aborted`] for a later one: transactions must not wait for each other's room.
    pub fn check_room(&self, txn: TxnId) -> Result<(), Rejection> {
        let is_crowded = self.stages.len() >= MAX_STAGES || self.bytes >= CROWDED_BYTES;
        if is_crowded && !self.stages.contains_key(&txn) {
            return Err(Rejection::Overloaded);
        }
        if self.bytes < MAX_BYTES { Ok(()) } else { Err(Rejection::Aborted) }
    }

    /// Adds the chunk of the entry at `index`. Returns false if an earlier copy has added it.
    ///
    /// # Panics
    ///
    /// If the request has no writes.
    pub fn add(&mut self, index: u64, request: &StageRequest, has_outline: bool) -> bool {
        let StageRequest { txn, expires_ts, number, ref writes, later_bytes } = *request;
        self.insert((txn, expires_ts), number, Chunk::new(index, writes, later_bytes, has_outline))
    }

    fn insert(&mut self, (txn, expires_ts): (TxnId, Timestamp), number: u16, chunk: Chunk) -> bool {
        let stage = self.stages.entry(txn).or_insert(Stage { expires_ts, chunks: BTreeMap::new() });
        let Entry::Vacant(place) = stage.chunks.entry(number) else { return false };
        self.rows_bytes += chunk.rows_bytes();
        self.bytes += place.insert(chunk).bytes();
        true
    }

    /// Returns the keys of a transaction, if it has staged exactly its first `count` chunks.
    pub fn footprint(&self, txn: TxnId, count: u16) -> Option<Footprint> {
        let chunks = &self.stages.get(&txn)?.chunks;
        let is_complete = chunks.keys().copied().eq(0..count);
        is_complete.then(|| Footprint::new(chunks.values().cloned().collect()))?
    }

    /// Removes a transaction. Returns the [indexes](Chunk::index) of its chunks.
    pub fn remove(&mut self, txn: TxnId) -> Vec<u64> {
        let chunks = self.stages.remove(&txn).map(|stage| stage.chunks).unwrap_or_default();
        self.rows_bytes -= chunks.values().map(Chunk::rows_bytes).sum::<u64>();
        self.bytes -= chunks.values().map(Chunk::bytes).sum::<u64>();
        chunks.values().map(|chunk| chunk.index).collect()
    }

    /// Encodes the table for a range's snapshot, one piece for each chunk.
    pub fn to_pieces(&self) -> impl Iterator<Item = Bytes> {
        self.stages.iter().flat_map(|(txn, Stage { expires_ts, chunks })| {
            chunks.iter().map(|(number, chunk)| piece((*txn, *expires_ts), *number, chunk))
        })
    }

    /// Adds the chunk in a piece from [`StageTable::to_pieces`], or from
    /// [`PreparedTable::chunks_to_pieces`](crate::PreparedTable::chunks_to_pieces).
    ///
    /// # Errors
    ///
    /// [`WireError`] if the piece holds no chunk, or one that is there already. Not retryable.
    pub fn restore(&mut self, piece: Bytes) -> Result<(), WireError> {
        let mut reader = Reader::new(piece);
        let stage = (TxnId::decode(&mut reader)?, Timestamp::from_bits(reader.u64()?));
        if !self.insert(stage, reader.u16()?, Chunk::decode(&mut reader)?) {
            return Err(WireError::Invalid("a snapshot has a chunk twice"));
        }
        reader.finish()
    }
}

pub(crate) fn piece((txn, expires_ts): (TxnId, Timestamp), number: u16, chunk: &Chunk) -> Bytes {
    let mut out = BytesMut::new();
    txn.encode(&mut out);
    out.put_u64_le(expires_ts.to_bits());
    out.put_u16_le(number);
    chunk.encode(&mut out);
    out.freeze()
}

#[cfg(test)]
mod tests {
    use palisade_wire::{Commit, SessionId};

    use super::*;

    const TXN: TxnId = TxnId { session: SessionId(1), sequence: 1 };

    fn chunk(number: u16, key: &'static str) -> StageRequest {
        let writes = Commit::new().put(key, "value");
        StageRequest { txn: TXN, expires_ts: Timestamp::MAX, number, writes, later_bytes: 0 }
    }

    #[test]
    fn footprint_needs_all_chunks_in_the_order_of_their_keys() {
        let mut table = StageTable::default();
        assert!(table.add(7, &chunk(1, "b"), true));
        assert!(table.footprint(TXN, 1).is_none() && table.footprint(TXN, 2).is_none());
        assert!(table.add(8, &chunk(0, "a"), true) && !table.add(9, &chunk(1, "b"), true));
        assert!(table.footprint(TXN, 1).is_none() && table.footprint(TXN, 2).is_some());
        assert!(table.add(10, &chunk(2, "b"), true) && table.footprint(TXN, 3).is_none());
        assert_eq!((table.remove(TXN), table.bytes()), (vec![8, 7, 10], 0));
    }

    #[test]
    fn footprint_needs_the_announced_pieces_of_a_value() {
        let is_complete = |pieces: &[(&'static str, u32)]| {
            let mut table = StageTable::default();
            for (&(key, later_bytes), number) in pieces.iter().zip(0..) {
                table.add(number.into(), &StageRequest { later_bytes, ..chunk(number, key) }, true);
            }
            table.footprint(TXN, pieces.len() as u16).is_some()
        };
        assert!(is_complete(&[("a", 10), ("a", 5), ("a", 0), ("b", 0)]));
        for wrong in [[("a", 10), ("a", 5)], [("a", 4), ("a", 0)], [("a", 5), ("b", 0)]] {
            assert!(!is_complete(&wrong), "{wrong:?}");
        }
    }

    #[test]
    fn crowded_table_lets_only_its_transactions_continue() {
        let mut table = StageTable::default();
        for sequence in 1..=MAX_STAGES as u64 {
            table.add(
                sequence,
                &StageRequest { txn: TxnId { sequence, ..TXN }, ..chunk(0, "a") },
                true,
            );
        }
        assert_eq!(table.check_room(TXN), Ok(()));
        assert_eq!(table.check_room(TxnId { sequence: 0, ..TXN }), Err(Rejection::Overloaded));
    }
}
