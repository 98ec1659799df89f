//! The transactions that are prepared in a range and not decided, as far as its replicas know.
//!
//! The problem: the outcome of a transaction over several ranges is known in a participant's range
//! only after the decision elsewhere, and the log goes on meanwhile. So the writes have a timestamp
//! that may lie below those of commits that the range has applied before them.
//!
//! Each prepared transaction has a *prepare timestamp*: the timestamp that its entry introduced.
//! Its writes get this or a later one. So a read at a timestamp waits for the transactions that
//! write what it reads and whose prepare timestamp is not above that timestamp; it need not wait
//! for others.
//!
//! Invariants:
//! - No two prepared transactions write the same key: their locks exclude each other.
//! - The table is a function of the applied commands alone, and part of every snapshot.

use std::{
    collections::BTreeMap,
    ops::{
        Bound::{Excluded, Included, Unbounded},
        Range,
    },
};

use bytes::{BufMut, Bytes, BytesMut};
use palisade_clock::Timestamp;
use palisade_wire::{Commit, Decode, Encode, Evaluation, Reader, TxnId, WireError};

use crate::{
    Attempt, Chunk, Command, CommitCommand, Footprint, Prepare, StageTable, TxnMap,
    key_map::KeyMap, stages,
};

/// In a piece, this bit of the index marks a part that is not [plain](Commit::is_plain).
const HAS_PROGRESS: u64 = 1 << 63;

/// A prepared transaction.
#[derive(Clone, Debug)]
pub struct Prepared {
    /// Index of the entry that prepared it.
    pub index: u64,
    /// Its writes get this timestamp or a later one.
    pub prepare_ts: Timestamp,
    /// Its part in this range.
    pub prepare: Box<Prepare>,
    /// The [fingerprint](CommitCommand::fingerprint) of its conditions and writes.
    pub fingerprint: u32,
    /// The result of its conditions and arithmetic. Its locks keep that true.
    pub evaluation: Evaluation,
    /// The keys of its chunks, if it is staged.
    pub footprint: Option<Footprint>,
    /// Set once it is staged and committed. It stays prepared until all chunks are written.
    pub installed: Option<Installed>,
}

/// How much of a large transaction is applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Installed {
    /// The timestamp of its writes.
    pub commit_ts: Timestamp,
    /// The number of [steps](Command::Install) so far.
    pub steps: u16,
}

impl Prepared {
    /// Returns the try of the transaction that it belongs to.
    #[inline]
    pub fn attempt(&self) -> Attempt {
        let Prepare { txn, settled_below, expires_ts, .. } = *self.prepare;
        Attempt { txn, fingerprint: self.fingerprint, settled_below, expires_ts }
    }

    /// Returns its staged chunks.
    pub fn chunks(&self) -> &[Chunk] {
        self.footprint.as_ref().map_or(&[], Footprint::chunks)
    }

    /// Returns the chunks that a step writes. The step of a large value's last piece writes all of
    /// its pieces, and the steps before it write nothing.
    pub fn written_chunks(&self, step: u16) -> &[Chunk] {
        if self.chunk_of(step).is_none_or(|chunk| chunk.later_bytes > 0) {
            return &[];
        }
        &self.chunks()[usize::from(step) - 1 - self.pieces_before(step)..step.into()]
    }

    /// Returns its chunks that are not written yet.
    pub fn stored_chunks(&self) -> &[Chunk] {
        let applied = self.installed.map_or(0, |installed| usize::from(installed.steps) - 1);
        self.chunks().get(applied - self.deferred_steps()..).unwrap_or_default()
    }

    /// Returns the number of applied steps whose large value is not written yet.
    pub fn deferred_steps(&self) -> usize {
        self.installed.map_or(0, |installed| self.pieces_before(installed.steps))
    }

    fn pieces_before(&self, step: u16) -> usize {
        let earlier = (0..step).rev().map_while(|step| self.chunk_of(step));
        earlier.take_while(|chunk| chunk.later_bytes > 0).count()
    }

    /// Returns the chunk of a step.
    pub fn chunk_of(&self, step: u16) -> Option<&Chunk> {
        self.chunks().get(usize::from(step.checked_sub(1)?))
    }

    /// Returns the steps that must precede its `Resolve` at `commit_ts`. Below the prepare
    /// timestamp, the part is a late copy, and writes nothing.
    pub fn steps_left(&self, commit_ts: Timestamp) -> Range<u16> {
        if self.footprint.is_none() || commit_ts < self.prepare_ts {
            return 0..0;
        }
        self.installed.map_or(0, |it| it.steps)..self.prepare.writes.staged_chunks + 1
    }

    /// Returns true if a `Resolve` with this decision leaves all of its writes or none.
    pub fn can_resolve(&self, commit_ts: Option<Timestamp>) -> bool {
        self.installed.is_none_or(|installed| Some(installed.commit_ts) == commit_ts)
            && commit_ts.is_none_or(|commit_ts| self.steps_left(commit_ts).is_empty())
    }

    /// Returns about how many bytes it takes in a snapshot, without its chunks.
    #[inline]
    fn bytes(&self) -> u64 {
        // A computed write has an operand and a result.
        let computed_bytes = 16 * self.prepare.writes.keys_read().count();
        (self.prepare.bytes() + computed_bytes + self.evaluation.value_bytes()) as u64
    }
}

fn rows_bytes(chunks: &[Chunk]) -> u64 {
    chunks.iter().map(Chunk::rows_bytes).sum()
}

/// The prepared transactions of a range.
#[derive(Debug, Default)]
pub struct PreparedTable {
    /// Each with its [`Prepared::bytes`].
    transactions: TxnMap<(Prepared, u64)>,
    /// The keys that they write.
    keys: KeyMap<TxnId>,
    /// The spans that they delete, by their first key: the end, and the transaction.
    spans: BTreeMap<Bytes, (Option<Bytes>, TxnId)>,
    /// The keys that they have staged.
    footprints: BTreeMap<TxnId, Footprint>,
    /// The sums of [`Prepared::bytes`] and of [`Chunk::bytes`].
    bytes: u64,
    chunks_bytes: u64,
    /// The size of the rows in all [`Prepared::stored_chunks`].
    stored_rows_bytes: u64,
}

/// The transactions that a read must wait for: those prepared up to an entry, and whose prepare
/// timestamp is not above a timestamp.
#[derive(Clone, Copy, Debug)]
pub struct Until {
    /// The index of the entry.
    pub index: u64,
    /// The timestamp.
    pub ts: Timestamp,
}

/// Includes every transaction.
const ALL: Until = Until { index: u64::MAX, ts: Timestamp::MAX };

impl PreparedTable {
    /// Adds a transaction.
    ///
    /// # Panics
    ///
    /// If another prepared transaction writes one of its keys. Check
    /// [`PreparedTable::writer_among`] first, which also covers spans and conditions.
    #[inline]
    pub fn insert(&mut self, prepared: Prepared) {
        let (txn, writes, bytes) =
            (prepared.prepare.txn, &prepared.prepare.writes, prepared.bytes());
        debug_assert_eq!(self.writer_among(writes), None, "{txn:?} uses a locked key");
        self.bytes += bytes;
        if let Some(footprint) = &prepared.footprint {
            self.chunks_bytes += footprint.chunks().iter().map(Chunk::bytes).sum::<u64>();
            self.stored_rows_bytes += rows_bytes(prepared.stored_chunks());
            self.footprints.insert(txn, footprint.clone());
        }
        for write in &writes.writes {
            let writer = *self.keys.get_or_insert_with(&write.key, || txn);
            assert!(writer == txn, "{txn:?} and {writer:?} are prepared to write one key");
        }
        for span in writes.deleted_spans() {
            self.spans.insert(span.begin.clone(), (span.end.clone(), txn));
        }
        self.transactions.insert(txn, (prepared, bytes));
    }

    /// Removes a transaction that is decided.
    #[inline]
    pub fn remove(&mut self, txn: TxnId) -> Option<Prepared> {
        let (prepared, bytes) = self.transactions.remove(txn)?;
        self.bytes -= bytes;
        if let Some(footprint) = &prepared.footprint {
            self.chunks_bytes -= footprint.chunks().iter().map(Chunk::bytes).sum::<u64>();
            self.stored_rows_bytes -= rows_bytes(prepared.stored_chunks());
            self.footprints.remove(&txn);
        }
        for write in &prepared.prepare.writes.writes {
            self.keys.remove_if(&write.key, |_| true);
        }
        for span in prepared.prepare.writes.deleted_spans() {
            self.spans.remove(&span.begin);
        }
        Some(prepared)
    }

    /// Records how much of a prepared transaction is applied. The steps never decrease.
    pub fn set_installed(&mut self, txn: TxnId, installed: Installed) {
        let Some((prepared, _)) = self.transactions.get_mut(txn) else { return };
        let written = |it: &Prepared| it.chunks().len() - it.stored_chunks().len();
        let before = written(prepared);
        prepared.installed = Some(installed);
        self.stored_rows_bytes -= rows_bytes(&prepared.chunks()[before..written(prepared)]);
    }

    /// Returns the sum of [`Chunk::rows_bytes`] over the chunks that are not written yet.
    pub fn stored_rows_bytes(&self) -> u64 {
        self.stored_rows_bytes
    }

    /// Records that a prepared transaction was evaluated with rows that may be wrong.
    pub fn poison(&mut self, txn: TxnId) {
        self.transactions.entry(txn).and_modify(|(it, _)| it.evaluation = Evaluation::Unknown);
    }

    /// Returns true if a large transaction is prepared.
    pub fn has_staged(&self) -> bool {
        !self.footprints.is_empty()
    }

    /// Returns at most how many bytes [`PreparedTable::chunks_to_pieces`] adds to a snapshot.
    pub fn chunks_bytes(&self) -> u64 {
        self.chunks_bytes
    }

    /// Returns true if a transaction may write one of the keys that another has staged.
    pub fn intersects(&self, footprint: &Footprint) -> bool {
        self.any(|it| it.prepare.writes.writes.iter().any(|write| footprint.holds(&write.key)))
            || self.spans.iter().any(|(begin, (end, _))| footprint.meets(begin, end.as_deref()))
            || self.footprints.values().any(|other| other.intersects(footprint))
    }

    /// Returns a transaction, if it is prepared.
    #[inline]
    pub fn get(&self, txn: TxnId) -> Option<&Prepared> {
        self.transactions.get(txn).map(|(prepared, _)| prepared)
    }

    /// Returns all prepared transactions, sorted by their ids.
    pub fn iter(&self) -> impl Iterator<Item = &Prepared> + Clone {
        self.transactions.sorted().map(|(_, (prepared, _))| prepared)
    }

    /// Returns true if `predicate` does for a prepared transaction.
    pub fn any(&self, predicate: impl Fn(&Prepared) -> bool) -> bool {
        self.transactions.unordered().any(|(prepared, _)| predicate(prepared))
    }

    /// Returns the lowest prepare timestamp, or `None` if no transaction is prepared.
    pub fn lowest_prepare_ts(&self) -> Option<Timestamp> {
        self.transactions.unordered().map(|(prepared, _)| prepared.prepare_ts).min()
    }

    /// Returns the number of prepared transactions.
    pub fn len(&self) -> usize {
        self.transactions.len()
    }

    /// Returns true if no transaction is prepared.
    pub fn is_empty(&self) -> bool {
        self.transactions.is_empty()
    }

    /// Returns about how many bytes the table takes in a snapshot.
    pub fn bytes(&self) -> u64 {
        self.bytes + self.len() as u64 * 128
    }

    /// Returns a transaction that writes a key of a span and must be waited for. The span includes
    /// `begin` and excludes `end`.
    pub fn writer_within(&self, begin: &[u8], end: Option<&[u8]>, until: Until) -> Option<TxnId> {
        if self.is_empty() || end.is_some_and(|end| end <= begin) {
            return None;
        }
        let inside = (Included(begin), end.map_or(Unbounded, Excluded));
        let keys = self.keys.within(begin, end);
        let spans = self.spans.range::<[u8], _>(inside).map(|(_, (_, txn))| txn);
        let staged = self.footprints.iter().filter(|(_, it)| it.meets(begin, end));
        let all = keys.chain(spans).chain(self.deleter_of(begin)).chain(staged.map(|(txn, _)| txn));
        all.copied().find(|txn| self.is_due(txn, until))
    }

    /// Returns a transaction that writes a key which a commit checks, writes or deletes.
    pub fn writer_among(&self, commit: &Commit) -> Option<TxnId> {
        if self.has_only_keys() && commit.deleted_spans().is_empty() {
            return commit.keys().find_map(|key| self.keys.get(key).copied());
        }
        let of_key = commit.keys().find_map(|key| self.writer_of(key, ALL));
        of_key.or_else(|| {
            let mut spans = commit.deleted_spans().iter();
            spans.find_map(|span| self.writer_within(&span.begin, span.end.as_deref(), ALL))
        })
    }

    /// Returns true if a transaction writes one of some keys.
    #[inline]
    pub fn writes_any<'a>(&self, mut keys: impl Iterator<Item = &'a [u8]>) -> bool {
        !self.is_empty() && keys.any(|key| self.writer_of(key, ALL).is_some())
    }

    /// Returns the transaction that writes a key, if it must be waited for.
    pub fn writer_of(&self, key: &[u8], until: Until) -> Option<TxnId> {
        if self.has_only_keys() {
            return self.keys.get(key).copied().filter(|txn| self.is_due(txn, until));
        }
        let writer = self.keys.get(key).or_else(|| self.deleter_of(key));
        let staged = self.footprints.iter().filter(|(_, it)| it.holds(key)).map(|(txn, _)| txn);
        writer.into_iter().chain(staged).copied().find(|txn| self.is_due(txn, until))
    }

    #[inline]
    fn has_only_keys(&self) -> bool {
        self.spans.is_empty() && self.footprints.is_empty()
    }

    /// Returns the transaction that deletes a span with a key.
    fn deleter_of(&self, key: &[u8]) -> Option<&TxnId> {
        let up_to = self.spans.range::<[u8], _>((Unbounded, Included(key)));
        let (_, (end, txn)) = up_to.into_iter().next_back()?;
        end.as_ref().is_none_or(|end| *key < end[..]).then_some(txn)
    }

    fn is_due(&self, txn: &TxnId, until: Until) -> bool {
        let writer = self.get(*txn).expect("a writer is prepared");
        match writer.installed {
            // An earlier read would see a part of it.
            Some(Installed { commit_ts, .. }) => commit_ts <= until.ts,
            None => writer.index <= until.index && writer.prepare_ts <= until.ts,
        }
    }

    /// Encodes the table for a range's snapshot, one piece for each transaction.
    pub fn to_pieces(&self) -> impl Iterator<Item = Bytes> + '_ {
        self.iter().map(|Prepared { index, prepare_ts, prepare, evaluation, installed, .. }| {
            let payload = prepare.to_payload();
            let mut out = BytesMut::with_capacity(payload.len() + 16);
            let is_plain = prepare.writes.is_plain();
            out.put_u64_le(if is_plain { *index } else { index | HAS_PROGRESS });
            out.put_u64_le(prepare_ts.to_bits());
            if !is_plain {
                evaluation.encode(&mut out);
                out.put_u16_le(installed.map_or(0, |it| it.steps));
                installed.iter().for_each(|it| out.put_u64_le(it.commit_ts.to_bits()));
            }
            out.put_slice(&payload);
            out.freeze()
        })
    }

    /// Encodes the chunks of the transactions for [`StageTable::restore`]. These pieces come first.
    pub fn chunks_to_pieces(&self) -> impl Iterator<Item = Bytes> {
        self.iter().flat_map(|prepared| {
            let stage = (prepared.prepare.txn, prepared.prepare.expires_ts);
            (0..).zip(prepared.chunks()).map(move |(number, it)| stages::piece(stage, number, it))
        })
    }

    /// Adds the transaction in a piece from [`PreparedTable::to_pieces`], and takes its chunks out
    /// of `stages`.
    ///
    /// # Errors
    ///
    /// [`WireError`] if the piece holds no prepared transaction, or one whose id or key is there
    /// already. Not retryable.
    pub fn restore(&mut self, piece: Bytes, stages: &mut StageTable) -> Result<(), WireError> {
        let mut reader = Reader::new(piece);
        let (index, prepare_ts) = (reader.u64()?, Timestamp::from_bits(reader.u64()?));
        let (mut evaluation, mut installed) = (Evaluation::PLAIN, None);
        if index & HAS_PROGRESS != 0 {
            evaluation = Evaluation::decode(&mut reader)?;
            if let steps @ 1.. = reader.u16()? {
                installed =
                    Some(Installed { commit_ts: Timestamp::from_bits(reader.u64()?), steps });
            }
        }
        let Command::Prepare(mut prepare) = Command::from_payload(reader.rest())? else {
            return Err(WireError::Invalid("a command that prepares nothing"));
        };
        let is_there = self.get(prepare.txn).is_some();
        if is_there || self.writer_among(&prepare.writes).is_some() {
            return Err(WireError::Invalid("a transaction or a key is prepared twice"));
        }
        let footprint = stages.footprint(prepare.txn, prepare.writes.staged_chunks);
        let has_progress = index & HAS_PROGRESS != 0;
        if footprint.is_some() != prepare.writes.is_staged()
            || has_progress == prepare.writes.is_plain()
        {
            return Err(WireError::Invalid(
                "a prepared transaction lacks its chunks or its results",
            ));
        }
        stages.remove(prepare.txn);
        // A row may keep its value for long, and would keep the whole piece with it.
        prepare.writes.detach_values(|_| true);
        let (index, fingerprint) =
            (index & !HAS_PROGRESS, CommitCommand::fingerprint(&prepare.writes));
        self.insert(Prepared {
            index,
            prepare_ts,
            prepare,
            fingerprint,
            evaluation,
            footprint,
            installed,
        });
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use palisade_wire::{Commit, RangeId, RangeIds, SessionId};

    use super::*;

    fn prepared(index: u64, us: u64, writes: Commit) -> Prepared {
        let txn = TxnId { session: SessionId(1), sequence: index };
        let ts = Timestamp::from_physical_us(us);
        let prepare = Prepare {
            proposed_ts: ts,
            txn,
            owner: txn,
            start_ts: ts,
            coordinator: RangeId(1),
            participants: RangeIds::new(),
            is_alone: false,
            deadline_ts: Timestamp::MAX,
            settled_below: 0,
            expires_ts: Timestamp::MAX,
            reads: Vec::new(),
            writes,
        };
        Prepared {
            index,
            prepare_ts: ts,
            prepare: Box::new(prepare),
            fingerprint: 0,
            evaluation: Evaluation::PLAIN,
            footprint: None,
            installed: None,
        }
    }

    #[test]
    fn restored_value_keeps_no_piece_in_memory() {
        let (mut table, mut restored) = (PreparedTable::default(), PreparedTable::default());
        table.insert(prepared(5, 50, Commit::new().put("a", "1").put("b", "2")));
        let piece = table.to_pieces().next().unwrap();
        restored.restore(piece, &mut StageTable::default()).unwrap();
        let writes = &restored.iter().next().unwrap().prepare.writes.writes;
        assert!(writes[0].value.bytes().is_some_and(|it| it == "1" && it.is_unique()));
    }

    #[test]
    fn reads_wait_for_writers_of_what_they_read() {
        let mut table = PreparedTable::default();
        table.insert(prepared(5, 50, Commit::new().put("b", "1").delete("d")));
        table.insert(prepared(6, 60, Commit::new().put("f", "2").delete_span("x".."y")));
        let (mut restored, stages) = (PreparedTable::default(), &mut StageTable::default());
        table.to_pieces().for_each(|piece| restored.restore(piece, stages).unwrap());
        assert_eq!(restored.bytes(), table.bytes());
        assert!(
            restored.restore(table.to_pieces().next().unwrap(), stages).is_err(),
            "it is there"
        );
        let until = |index, us| Until { index, ts: Timestamp::from_physical_us(us) };
        for table in [&mut table, &mut restored] {
            let writer_of = |key: &[u8], until| table.writer_of(key, until).map(|txn| txn.sequence);
            assert_eq!(writer_of(b"b", until(5, 50)), Some(5));
            assert_eq!(writer_of(b"c", until(9, 99)), None);
            assert_eq!(writer_of(b"b", until(4, 99)), None);
            assert_eq!(writer_of(b"b", until(9, 49)), None);
            let within = |begin: &[u8], end: Option<&[u8]>, until| {
                table.writer_within(begin, end, until).map(|txn| txn.sequence)
            };
            assert_eq!(within(b"c", Some(b"e"), until(9, 99)), Some(5));
            assert_eq!(within(b"e", Some(b"f"), until(9, 99)), None);
            assert_eq!(within(b"e", None, until(9, 99)), Some(6));
            assert_eq!(within(b"e", None, until(9, 59)), None);
            assert_eq!(within(b"g", Some(b"xx"), until(9, 99)), Some(6));
            assert_eq!(within(b"g", Some(b"x"), until(9, 99)), None);
            assert_eq!(within(b"y", None, until(9, 99)), None);
            assert_eq!(
                (writer_of(b"x", until(9, 99)), writer_of(b"y", until(9, 99))),
                (Some(6), None)
            );
            let writes = |commit: Commit| table.writer_among(&commit).map(|txn| txn.sequence);
            assert_eq!(writes(Commit::new().delete_span("c".."d")), None);
            assert_eq!(writes(Commit::new().put("a", "1").delete_span("c".."e")), Some(5));
            assert_eq!(
                table.remove(TxnId { session: SessionId(1), sequence: 5 }).unwrap().index,
                5
            );
            assert_eq!(table.writer_of(b"b", until(9, 99)), None);
        }
    }
}
