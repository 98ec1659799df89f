//! Transactions on a few cells of one range or of several, which production's `Transaction` runs.
//!
//! A cell is numbered over all ranges: see [`cell_at`].

use std::collections::BTreeMap;

use bytes::Bytes;
use palisade_client::{BlockingTransaction, ClientError, Rejection};
use palisade_clock::Timestamp;
use palisade_router::{Call, Locks, ReadMode};
use palisade_wire::{Basis, Commit, LockGrant, Outcome, RangeId, TxnId};

use crate::{
    invariants::Seen,
    pages::covers,
    replay::{CallResult, next_call},
};

/// Numbers of cells for each range. More than a range has, so that a scan can end after the last.
const MAX_CELLS: usize = 8;

/// Returns the number of a cell of the range at `place`.
pub(crate) fn cell_at(place: usize, cell: usize) -> usize {
    place * MAX_CELLS + cell
}

/// Returns the place of the range that holds a cell.
pub(crate) fn place_of_cell(cell: usize) -> usize {
    cell / MAX_CELLS
}

/// One try of a transaction.
#[derive(Debug)]
pub(crate) struct Interactive {
    /// What it has read so far.
    pub(crate) seen: Vec<Seen>,
    /// The same reads without the speculative ones, by the range that has locked them.
    by_range: BTreeMap<RangeId, Vec<Seen>>,
    /// What its commit writes: cells with new values, or `None` for a delete.
    pub(crate) writes: Vec<(usize, Option<u64>)>,
    /// The cells that it deletes as a span, from the first up to but not including the second.
    /// `writes` has them too.
    deleted_span: Option<(usize, usize)>,
    reads: Vec<Read>,
    /// A cell that it reads under a lease, and the answer that has granted that.
    leased: Option<(Seen, Outcome)>,
    speculates: bool,
    rolls_back: bool,
    cells: Cells,
    /// Replaces the random owner that the client has drawn.
    owner: TxnId,
    /// The age of the first try.
    start_ts: Option<Timestamp>,
    /// The results of its calls so far.
    results: Vec<CallResult>,
    /// `None` once it has ended.
    next: Option<Call>,
}

/// The keys and the values of the cells.
#[derive(Debug)]
pub(crate) struct Cells {
    /// The first keys of all ranges.
    pub(crate) starts: Vec<Vec<u8>>,
    /// The number of cells in each.
    pub(crate) count: usize,
    pub(crate) value_bytes: usize,
}

#[derive(Clone, Copy, Debug)]
enum Read {
    Get(usize),
    GetForUpdate(usize),
    /// It is refused while others have locked the cell.
    TryGetForUpdate(usize),
    /// Reads the cells of one range from `from` on, up to but not including `to`.
    Scan {
        from: usize,
        to: usize,
        backward: bool,
        exclusive: bool,
    },
}

/// Returns the value that holds a unique number.
pub(crate) fn value_of(unique: u64, value_bytes: usize) -> Bytes {
    let mut bytes = vec![0; value_bytes.max(8)];
    bytes[..8].copy_from_slice(&unique.to_le_bytes());
    bytes.into()
}

/// Returns the number that makes a value unique.
pub(crate) fn unique(value: &Bytes) -> u64 {
    let (number, padding) = value.split_first_chunk().expect("values have eight bytes");
    // No client writes the highest number, so the checks report a value with damaged padding.
    if padding.iter().all(|byte| *byte == 0) { u64::from_le_bytes(*number) } else { u64::MAX }
}

/// Returns the key of a cell, or the one after the last cell of a range. `starts` are the first
/// keys of all ranges.
pub(crate) fn key_of(starts: &[Vec<u8>], cell: usize) -> Bytes {
    cell_key(&starts[place_of_cell(cell)], cell % MAX_CELLS)
}

/// Stands before the number in the key of each cell.
const CELL_MARK: &[u8] = b"\0cell";

/// Returns true if a key may lie between two cells, where callers delete spans.
pub(crate) fn is_among_cells(key: &[u8]) -> bool {
    key.windows(CELL_MARK.len()).any(|part| part == CELL_MARK)
}

/// Returns the key of a cell in the range that begins at `start`.
pub(crate) fn cell_key(start: &[u8], cell: usize) -> Bytes {
    [start, CELL_MARK, &[u8::try_from(cell).expect("cells are few")]].concat().into()
}

/// Returns the locks of a try that has read nothing.
pub(crate) fn no_locks(owner: TxnId) -> Locks {
    let (tokens, unanswered) = (Vec::new(), Vec::new());
    Locks {
        owner,
        start_ts: None,
        tokens,
        exclusive: false,
        waits: true,
        speculates: false,
        is_narrow: false,
        number: 0,
        unanswered,
    }
}

/// Adds what a locked read was granted.
pub(crate) fn add_grant(locks: &mut Locks, grant: LockGrant) {
    locks.start_ts = Some(grant.start_ts);
    if !locks.tokens.contains(&grant.token) {
        locks.tokens.push(grant.token);
    }
}

impl Read {
    fn draw(random: &mut fastrand::Rng, place: usize, cells: usize) -> Self {
        let cell = random.usize(0..cells);
        let from = cell_at(place, cell);
        match random.u8(0..9) {
            0..3 => {
                let to = cell_at(place, random.usize(cell..cells) + 1);
                Self::Scan { from, to, backward: random.bool(), exclusive: random.u8(0..3) == 0 }
            }
            3..6 => Self::Get(from),
            6..8 => Self::GetForUpdate(from),
            _ => Self::TryGetForUpdate(from),
        }
    }

    /// Returns the values that the transaction reads.
    fn run(self, tx: &mut BlockingTransaction, cells: &Cells) -> Result<Vec<Bytes>, ClientError> {
        let key = |cell| key_of(&cells.starts, cell);
        let value = match self {
            Self::Get(cell) => tx.get(key(cell))?,
            Self::GetForUpdate(cell) => tx.get_for_update(key(cell))?,
            Self::TryGetForUpdate(cell) => match tx.try_get_for_update(key(cell)) {
                Err(ClientError::Rejected(Rejection::LockHeld)) => None,
                read => read?,
            },
            Self::Scan { from, to, backward, exclusive } => {
                let scan = tx.scan(key(from)..key(to));
                let scan = if backward { scan.backward() } else { scan };
                let rows = if exclusive { scan.for_update() } else { scan }.all()?;
                return Ok(rows.into_iter().map(|(_, value)| value).collect());
            }
        };
        Ok(value.into_iter().collect())
    }
}

impl Interactive {
    /// Draws a plan: some reads, then a commit of some writes or a rollback; or a blind write.
    pub(crate) fn draw(
        random: &mut fastrand::Rng,
        (places, cells): (&[usize], Cells),
        is_blind: bool,
        owner: TxnId,
        next_value: &mut u64,
    ) -> Self {
        let reads: Vec<_> = (0..if is_blind { 0 } else { random.usize(0..4) })
            .map(|_| {
                let place = *random.choice(places).expect("it reads somewhere");
                Read::draw(random, place, cells.count)
            })
            .collect();
        let mut writes = Vec::new();
        for place in places {
            for cell in 0..cells.count {
                if random.u8(0..3) == 0 || (reads.is_empty() && cell == 0) {
                    *next_value += 1;
                    let value = (random.u8(0..5) > 0).then_some(*next_value);
                    writes.push((cell_at(*place, cell), value));
                }
            }
        }
        let deleted_span = (random.u8(0..6) == 0).then(|| {
            let place = *random.choice(places).expect("it writes somewhere");
            let from = random.usize(0..cells.count);
            (cell_at(place, from), cell_at(place, random.usize(from..cells.count) + 1))
        });
        for cell in deleted_span.into_iter().flat_map(|(from, to)| from..to) {
            if writes.iter().all(|(written, _)| *written != cell) {
                writes.push((cell, None));
            }
        }
        let rolls_back = !reads.is_empty() && random.u8(0..12) == 0;
        let (seen, by_range, start_ts, results, next) = Default::default();
        let mut drawn = Self {
            seen,
            by_range,
            writes,
            deleted_span,
            reads,
            leased: None,
            speculates: false,
            rolls_back,
            cells,
            owner,
            start_ts,
            results,
            next,
        };
        drawn.advance();
        drawn
    }

    /// Makes the first try read a cell under a lease, if the transaction writes another cell. It
    /// then neither writes nor locks that cell exclusively, which would wait for the lease to end.
    pub(crate) fn rely_on(&mut self, lease: &(Seen, Outcome)) {
        let (leased, (from, to)) = (lease.0.cell, self.deleted_span.unwrap_or_default());
        if (from..to).contains(&leased) || self.writes.iter().all(|(cell, _)| *cell == leased) {
            return;
        }
        self.writes.retain(|(cell, _)| *cell != leased);
        self.reads.retain(|read| match *read {
            Read::GetForUpdate(cell) => cell != leased,
            Read::Scan { from, to, exclusive, .. } => !exclusive || !(from..to).contains(&leased),
            Read::Get(_) | Read::TryGetForUpdate(_) => true,
        });
        self.rolls_back = false;
        self.leased = Some(lease.clone());
        self.advance();
    }

    /// Makes its gets speculative reads for update.
    pub(crate) fn speculate(&mut self) {
        for read in &mut self.reads {
            if let Read::Get(cell) = *read {
                *read = Read::GetForUpdate(cell);
            }
        }
        self.speculates = true;
        self.advance();
    }

    /// Runs the body of the transaction.
    fn run(&self, mut tx: BlockingTransaction) -> Result<(), ClientError> {
        if self.speculates {
            tx.allow_speculative_reads();
        }
        let value = |unique| value_of(unique, self.cells.value_bytes);
        if let Some((seen, _)) = &self.leased {
            tx.get_leased(key_of(&self.cells.starts, seen.cell))?;
        }
        let mut returned = Vec::new();
        for read in &self.reads {
            returned.extend(read.run(&mut tx, &self.cells)?);
        }
        let sent = self.seen.iter().filter_map(|seen| seen.value).map(value);
        // A commit without writes repeats the speculative reads.
        let sent = sent.take(if self.speculates { returned.len() } else { usize::MAX });
        // `seen` does not keep the bytes of a damaged value.
        let as_seen =
            |it: &Bytes| if unique(it) == u64::MAX { value(u64::MAX) } else { it.clone() };
        assert!(sent.eq(returned.iter().map(as_seen)), "{returned:?} are not {:?}", self.seen);
        if self.rolls_back {
            tx.rollback();
            return Ok(());
        }
        let key = |cell| key_of(&self.cells.starts, cell);
        let (from, to) = self.deleted_span.unwrap_or_default();
        if from < to {
            tx.clear_span(key(from)..key(to))?;
        }
        for &(cell, written) in &self.writes {
            match written {
                Some(unique) => tx.put(key(cell), value(unique))?,
                None if (from..to).contains(&cell) => {}
                None => tx.delete(key(cell))?,
            }
        }
        tx.commit().map(drop)
    }

    /// Finds the next call.
    fn advance(&mut self) {
        let leased = self.leased.as_ref();
        let leased = leased.map(|(seen, answer)| (key_of(&self.cells.starts, seen.cell), answer));
        self.next = next_call(&self.results, leased, |tx| self.run(tx));
        if let Some(Call::Scan { span, .. }) = &mut self.next {
            span.max_rows = 2;
        }
        if let Some(
            Call::Get { mode: ReadMode::Locked(locks), .. }
            | Call::Scan { mode: ReadMode::Locked(locks), .. }
            | Call::Commit { locks: Some(locks), .. }
            | Call::Rollback(locks),
        ) = &mut self.next
        {
            (locks.owner, locks.start_ts) = (self.owner, locks.start_ts.or(self.start_ts));
        }
    }

    /// Ends a try that was aborted, and begins another one: it keeps its age, and gets a new owner
    /// and new values. Returns the locks that the transaction releases.
    pub(crate) fn again(&mut self, owner: TxnId, next_value: &mut u64) -> Option<Locks> {
        self.results.push(Err(ClientError::Aborted));
        self.advance();
        let released = match self.next.take() {
            Some(Call::Rollback(locks)) => Some(locks),
            _ => None,
        };
        (self.owner, self.seen, self.by_range, self.results) =
            (owner, Vec::new(), BTreeMap::new(), Vec::new());
        self.leased = None;
        for value in self.writes.iter_mut().filter_map(|(_, value)| value.as_mut()) {
            *next_value += 1;
            *value = *next_value;
        }
        self.advance();
        released
    }

    /// Returns what it has read so far, by range. It checks only with its commit that it still
    /// holds the locks of all ranges.
    pub(crate) fn seen_by_range(&self) -> Vec<Vec<Seen>> {
        self.by_range.values().cloned().collect()
    }

    /// Returns the locks that the commit relies on: `None` for a blind write. A third of the
    /// transactions claim to have locked all that they write. If that is not true, their parts wait
    /// for locks in any order.
    pub(crate) fn held(&self) -> Option<Locks> {
        let Some(Call::Commit { locks: Some(locks), .. }) = &self.next else { return None };
        let exclusive = locks.exclusive || self.owner.sequence.is_multiple_of(3);
        Some(Locks { exclusive, ..locks.clone() })
    }

    /// Returns the writes of the commit, if that is the next call.
    pub(crate) fn commit(&self) -> Option<Commit> {
        let Some(Call::Commit { commit, .. }) = &self.next else { return None };
        Some(commit.clone())
    }

    /// Returns the next call.
    pub(crate) fn call(&self) -> Call {
        self.next.clone().expect("it has not ended")
    }

    /// Takes in that a read was refused because others have locked the cell. Returns true if the
    /// transaction has ended.
    pub(crate) fn refused(&mut self) -> bool {
        self.results.push(Err(ClientError::Rejected(Rejection::LockHeld)));
        self.advance();
        self.next.is_none()
    }

    /// Takes in the answer to the next call. Returns true if the transaction is complete.
    pub(crate) fn answered(
        &mut self,
        outcome: &Outcome,
        unique: impl Fn(&Bytes) -> u64,
    ) -> Result<bool, String> {
        let Cells { starts, count, .. } = &self.cells;
        let cells = (0..starts.len()).flat_map(|at| (0..*count).map(move |it| cell_at(at, it)));
        let keys = cells.map(|cell| (cell, key_of(starts, cell)));
        let (grant, seen): (_, Vec<_>) = match (&self.next, outcome) {
            (
                Some(Call::Get { key, .. }),
                Outcome::Value {
                    basis: Basis::Locked(grant) | Basis::Speculative(grant),
                    version_ts,
                    value,
                },
            ) => {
                let value = value.as_ref().map(unique);
                let read = keys.filter(|(_, own)| own == key);
                (grant, read.map(|(cell, _)| Seen { cell, ts: *version_ts, value }).collect())
            }
            (
                Some(Call::Scan { span, .. }),
                Outcome::Page { basis: Basis::Locked(grant), page },
            ) => {
                let is_covered = |key: &Bytes| {
                    span.begin <= key
                        && Some(key) < span.end.as_ref()
                        && covers(page, key, span.backward)
                };
                let mut covered: Vec<_> = keys.filter(|(_, key)| is_covered(key)).collect();
                if span.backward {
                    covered.reverse();
                }
                let mut rows = page.rows.iter().peekable();
                let seen = covered.into_iter().map(|(cell, key)| {
                    let row = rows.next_if(|row| row.key == key);
                    let ts = row.map_or(page.as_of_ts, |row| row.version_ts);
                    Seen { cell, ts, value: row.map(|row| unique(&row.value)) }
                });
                let seen = seen.collect();
                if let Some(row) = rows.next() {
                    return Err(format!("{row:?} is no cell of {span:?}, or out of order"));
                }
                (grant, seen)
            }
            (Some(Call::Rollback(_)), Outcome::RolledBack) => return Ok(true),
            (Some(Call::Commit { .. }), Outcome::Committed { .. }) => {
                self.seen.extend(self.leased.take().map(|(seen, _)| seen));
                return Ok(true);
            }
            (call, outcome) => return Err(format!("{outcome:?} answers {call:?}")),
        };
        self.start_ts = Some(grant.start_ts);
        if !matches!(outcome, Outcome::Value { basis: Basis::Speculative(_), .. }) {
            self.by_range.entry(grant.token.range).or_default().extend(&seen);
        }
        self.seen.extend(seen);
        self.results.push(Ok(outcome.clone()));
        self.advance();
        Ok(self.next.is_none())
    }
}
