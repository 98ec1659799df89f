//! The progress of a large commit, whose writes are staged in chunks before it is sent.
//!
//! Invariants:
//! - Under one id, each number of a chunk in a range has one content.
//! - The commit is sent only after the ranges have acknowledged all of its chunks.
//! - A range that retires loses its chunks. Only those are staged again, in its children.

use std::{
    collections::{BTreeMap, VecDeque},
    mem,
    ops::Range,
};

use palisade_clock::Timestamp;
use palisade_wire::{
    ClusterVersion, Commit, CommitProtocol, MAX_COMMIT_BYTES, MAX_COMMIT_PARTS, MAX_PIECE_BYTES,
    RangeId, Rejection, StageRequest, TxnId, Write, Writes,
};

use super::{
    cut::Cut,
    pending::{NewCall, PendingCommit},
    routes::Routes,
};
use crate::{
    RouterError,
    calls::{Call, Locks},
};

/// Size of a chunk with several writes, or of a piece of a large value, at most. A node applies one
/// in a part of a turn.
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
        let bytes = commit.bytes();
        commit.parts() > self.unstaged_parts
            || bytes > MAX_COMMIT_BYTES
            || bytes > MAX_PIECE_BYTES && commit.large_value_bytes().is_some()
    }

    /// Returns about how many chunks a commit has.
    pub(super) fn count_of(self, commit: &Commit) -> usize {
        (commit.bytes() / CHUNK_BYTES).max(commit.writes.len() / self.chunk_writes)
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
    /// When its time limit has first begun.
    pub(super) start_us: u64,
    /// The size of its keys and values.
    pub(super) bytes: usize,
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
    /// True once the commit of the present try is sent.
    is_sent: bool,
    /// The requests without an answer.
    pub(super) requests: Vec<u64>,
}

/// The writes in one range, by their indexes.
#[derive(Debug)]
struct Part {
    first: usize,
    unsent: Range<usize>,
    /// The bytes of the first unsent value that earlier chunks have.
    sent_bytes: usize,
    chunks: u16,
}

impl Part {
    /// Returns the next chunk of a commit's writes, and its [`StageRequest::later_bytes`].
    fn take_chunk(&mut self, all: &[Write], chunking: Chunking) -> (Commit, u32) {
        let (mut chunk, mut later_bytes) = (Commit::new(), 0);
        chunk.writes = chunking.first_chunk(&all[self.unsent.clone()]).into();
        if let Some(value) = chunk.writes[0].value.bytes_mut()
            && value.len() > MAX_PIECE_BYTES
        {
            let end = value.len().min(self.sent_bytes + CHUNK_BYTES);
            later_bytes = (value.len() - end) as u32;
            *value = value.slice(mem::replace(&mut self.sent_bytes, end)..end);
        }
        if later_bytes == 0 {
            self.unsent.start += chunk.writes.len();
            self.sent_bytes = 0;
        }
        (chunk, later_bytes)
    }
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
        // A range can't see this from its part, which lists no writes.
        commit.makes_room = !commit.needs_room();
        let (bytes, writes) = (commit.bytes(), mem::take(&mut commit.writes));
        let (parts, unsent, is_sent, requests) = Default::default();
        Self {
            call,
            start_us: call.deadline_us.saturating_sub(call.timeout_us),
            bytes,
            name,
            start_ts,
            locks,
            spans: commit,
            writes,
            parts,
            unsent,
            is_sent,
            requests,
        }
    }

    pub(super) fn txn(&self) -> TxnId {
        self.name.0
    }

    pub(super) fn has_locks(&self) -> bool {
        self.locks.is_some()
    }

    /// Returns the rejection of the whole commit, after a chunk was refused for its size.
    pub(super) fn size_rejection(&self) -> Rejection {
        let mut whole = self.spans.clone();
        whole.writes.clone_from(&self.writes);
        whole.large_value_bytes().map_or_else(
            || Rejection::commit_size(whole.parts(), whole.bytes()),
            Rejection::value_size,
        )
    }

    /// Begins another try.
    pub(super) fn rename(&mut self, name: (TxnId, Timestamp)) {
        (self.name, self.parts, self.unsent) = (name, BTreeMap::new(), VecDeque::new());
        self.is_sent = false;
    }

    /// Returns true if the try may continue in a new view: that divides the writes in the same way,
    /// or the commit is sent already.
    pub(super) fn fits_view(&self, routes: &Routes) -> bool {
        let fits = |(range, part): (&RangeId, &Part)| {
            let ends = [part.first, part.unsent.end - 1];
            ends.into_iter().all(|at| routes.range_of(&self.writes[at].key) == *range)
        };
        self.is_sent || self.parts.iter().all(fits)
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
        routes: &mut Routes,
    ) -> Result<Option<(Call, Option<PendingCommit>)>, RouterError> {
        if self.requests.len() >= WINDOW || self.unsent.is_empty() && !self.requests.is_empty() {
            return Ok(None);
        }
        if self.unsent.front().is_none_or(|range| !routes.is_live(*range)) {
            self.follow_map(routes);
            // This also refuses a commit before its chunks are sent in vain.
            let (commit, named) = self.commit(routes)?;
            if self.unsent.is_empty() {
                self.is_sent = true;
                return Ok(Some((commit, Some(named))));
            }
        }
        let (range, (txn, expires_ts)) = (self.unsent[0], self.name);
        let part = self.parts.get_mut(&range).expect("it has a part");
        let (mut writes, later_bytes) = part.take_chunk(&self.writes, chunking);
        writes.knows_deadlines = self.spans.knows_deadlines;
        writes.makes_room = self.spans.makes_room;
        let request = StageRequest { txn, expires_ts, number: part.chunks, writes, later_bytes };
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
            let new = Part { first, unsent: first..end, sent_bytes: 0, chunks: 0 };
            if !self.parts.entry(known.range).or_insert(new).unsent.is_empty() {
                self.unsent.push_back(known.range);
            }
            first = end;
        }
    }

    /// Returns the commit of the chunks that were sent.
    fn commit(&self, routes: &mut Routes) -> Result<(Call, PendingCommit), RouterError> {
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
