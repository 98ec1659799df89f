//! The progress of a large commit, whose writes are staged in chunks before it is sent.
//!
//! Invariants:
//! - Under one id, each number of a chunk in a range has one content.
//! - The commit is sent only after the ranges have acknowledged all of its chunks.
//! - A range that retires loses its chunks. Only those are staged again, in its successors.

use std::{
    collections::{BTreeMap, VecDeque},
    mem,
    ops::Range,
};

use palisade_clock::Timestamp;
use palisade_wire::{
    ClusterVersion, Commit, CommitProtocol, MAX_COMMIT_BYTES, MAX_COMMIT_PARTS, RangeId,
    StageRequest, TxnId, Write, Writes,
};

use super::{
    cut::Cut,
    pending::{NewCall, PendingCommit},
    routes::Routes,
};
use crate::{
    ClientError,
    calls::{Call, Locks},
};

/// Size of a chunk with several writes, at most. A node applies one in a part of a turn.
const CHUNK_BYTES: usize = 128 * 1024;

/// Chunks of a commit without an answer, at most.
const WINDOW: usize = 4;

/// Which commits are staged, and how. Only tests change the defaults.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Chunking {
    /// A commit with more parts is staged. At most [`MAX_COMMIT_PARTS`].
    pub unstaged_parts: usize,
    /// Limit on the writes of a chunk, from 1 to [`MAX_COMMIT_PARTS`].
    pub chunk_writes: usize,
}

impl Default for Chunking {
    fn default() -> Self {
        Self { unstaged_parts: MAX_COMMIT_PARTS, chunk_writes: 512 }
    }
}

impl Chunking {
    /// Returns true if the writes of a commit must be staged.
    pub fn is_large(self, commit: &Commit) -> bool {
        commit.parts() > self.unstaged_parts || commit.bytes() > MAX_COMMIT_BYTES
    }

    /// Returns the first chunk of some writes.
    fn first_chunk(self, writes: &[Write]) -> &[Write] {
        let mut bytes = 0;
        let fitting = writes.iter().take(self.chunk_writes).take_while(|write| {
            bytes += write.bytes();
            bytes <= CHUNK_BYTES
        });
        &writes[..fitting.count().max(1)]
    }
}

/// A large commit.
#[derive(Debug)]
pub(super) struct StagedCommit {
    pub(super) call: NewCall,
    /// The id and the expiry of the present try.
    name: (TxnId, Timestamp),
    /// Its age in conflicts, which all tries share.
    start_ts: Timestamp,
    locks: Option<Locks>,
    /// Its deleted spans, which are not staged.
    spans: Commit,
    /// Sorted, and each key once.
    writes: Writes,
    parts: BTreeMap<RangeId, Part>,
    /// The ranges that lack chunks, in the order of their keys. Commits that wait for room in that
    /// order form no cycle.
    unsent: VecDeque<RangeId>,
    /// The requests without an answer.
    pub(super) requests: Vec<u64>,
}

/// The writes in one range, by their indexes.
#[derive(Debug)]
struct Part {
    first: usize,
    unsent: Range<usize>,
    chunks: u16,
}

impl StagedCommit {
    /// Takes a plain commit.
    pub(super) fn new(
        (mut commit, locks): (Commit, Option<Locks>),
        call: NewCall,
        name: (TxnId, Timestamp),
        start_ts: Timestamp,
    ) -> Self {
        commit.sort_writes();
        let writes = mem::take(&mut commit.writes);
        let (parts, unsent, requests) = Default::default();
        Self { call, name, start_ts, locks, spans: commit, writes, parts, unsent, requests }
    }

    pub(super) fn txn(&self) -> TxnId {
        self.name.0
    }

    pub(super) fn has_locks(&self) -> bool {
        self.locks.is_some()
    }

    /// Returns the number of its parts, and their bytes.
    pub(super) fn size(&self) -> (usize, usize) {
        let written_bytes: usize = self.writes.iter().map(Write::bytes).sum();
        (self.spans.parts() + self.writes.len(), self.spans.bytes() + written_bytes)
    }

    /// Begins another try.
    pub(super) fn rename(&mut self, name: (TxnId, Timestamp)) {
        (self.name, self.parts, self.unsent) = (name, BTreeMap::new(), VecDeque::new());
    }

    /// Returns the calls that drop the chunks of the present try.
    pub(super) fn discards(&self) -> impl Iterator<Item = Call> {
        let (txn, expires_ts) = self.name;
        let staged = self.parts.iter().filter(|(_, part)| part.chunks > 0);
        staged.map(move |(&range, _)| Call::Discard { range, txn, expires_ts })
    }

    /// Returns the next call, or `None` until an answer has come. The last one is the commit.
    ///
    /// # Errors
    ///
    /// Those of [`Cut`].
    pub(super) fn next_call(
        &mut self,
        chunking: Chunking,
        routes: &Routes,
    ) -> Result<Option<(Call, Option<PendingCommit>)>, ClientError> {
        if self.requests.len() >= WINDOW || self.unsent.is_empty() && !self.requests.is_empty() {
            return Ok(None);
        }
        if self.unsent.front().is_none_or(|range| !routes.is_live(*range)) {
            self.follow_map(routes);
            // This also refuses a commit before its chunks are sent in vain.
            let (commit, named) = self.commit(routes)?;
            if self.unsent.is_empty() {
                return Ok(Some((commit, Some(named))));
            }
        }
        let (range, (txn, expires_ts)) = (self.unsent[0], self.name);
        let part = self.parts.get_mut(&range).expect("it has a part");
        let mut writes = Commit::new();
        writes.writes = chunking.first_chunk(&self.writes[part.unsent.clone()]).into();
        part.unsent.start += writes.writes.len();
        let request = StageRequest { txn, expires_ts, number: part.chunks, writes };
        part.chunks += 1;
        self.unsent.pop_front_if(|_| part.unsent.is_empty());
        Ok(Some((Call::Stage { range, request }, None)))
    }

    /// Divides the writes by the present map. A live range keeps its chunks.
    fn follow_map(&mut self, routes: &Routes) {
        self.parts.retain(|range, _| routes.is_live(*range));
        self.unsent.clear();
        let mut first = 0;
        while let Some(write) = self.writes.get(first) {
            let known = routes.topology.ranges.find(&write.key);
            let end = first + self.writes[first..].partition_point(|it| known.holds(&it.key));
            let new = Part { first, unsent: first..end, chunks: 0 };
            if !self.parts.entry(known.range).or_insert(new).unsent.is_empty() {
                self.unsent.push_back(known.range);
            }
            first = end;
        }
    }

    /// Returns the commit of the chunks that were sent.
    fn commit(&self, routes: &Routes) -> Result<(Call, PendingCommit), ClientError> {
        // Until the commit is cut, one write stands for all in its range.
        let mut commit = self.spans.clone();
        commit.writes.extend(self.parts.values().map(|part| self.writes[part.first].clone()));
        let mut cut = Cut::new(&mut commit, self.locks.as_ref(), routes)?;
        let staged_key = commit.keys().next().cloned();
        let others = cut.participants.iter_mut().map(|(range, part)| (*range, part));
        for (range, part) in others.chain([(cut.range, &mut commit)]) {
            part.writes.clear();
            part.staged_chunks = self.parts.get(&range).map_or(0, |part| part.chunks);
        }
        cut.check(&commit, ClusterVersion::NEWEST)?;
        let (txn, start_ts, expires_ts) = (self.name.0, Some(self.start_ts), Some(self.name.1));
        let (locks, protocol) = (self.locks.clone(), CommitProtocol::Parallel);
        let named = PendingCommit { txn, cut, start_ts, expires_ts, staged_key };
        Ok((Call::Commit { commit, locks, protocol }, named))
    }
}
