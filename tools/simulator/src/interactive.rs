//! Transactions that clients execute step by step, on a few cells of one range or of several.
//!
//! A cell is numbered over all ranges: see [`cell_at`].

use std::collections::BTreeMap;

use bytes::Bytes;
use palisade_client::routing::{Call, Locks, ReadMode, ScanSpan};
use palisade_wire::{Basis, Commit, LockGrant, Outcome, Page, RangeId, TxnId};

use crate::invariants::Seen;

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
    /// The locks that it holds.
    pub(crate) locks: Locks,
    /// What it has read so far.
    pub(crate) seen: Vec<Seen>,
    /// The same reads, by the range that has locked them.
    by_range: BTreeMap<RangeId, Vec<Seen>>,
    /// What its commit writes: cells with new values, or `None` for a delete.
    pub(crate) writes: Vec<(usize, Option<u64>)>,
    /// The cells that it deletes as a span, from the first up to but not including the second.
    /// `writes` has them too.
    deleted_span: Option<(usize, usize)>,
    /// The remaining steps, in reverse order.
    steps: Vec<Step>,
    /// All steps, in reverse order, for the next try.
    plan: Vec<Step>,
}

#[derive(Clone, Debug)]
enum Step {
    Get {
        cell: usize,
        exclusive: bool,
        /// False if it is refused while others have locked the cell.
        waits: bool,
    },
    /// Reads the cells of one range from `from` on, up to but not including `to`.
    Scan {
        from: usize,
        to: usize,
        backward: bool,
        exclusive: bool,
        /// Where the last page has ended, if it had no cell.
        edge: Option<Bytes>,
    },
    Commit,
    Rollback,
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
    Locks { owner, start_ts: None, tokens, exclusive: false, waits: true, unanswered }
}

/// Adds what a locked read was granted.
pub(crate) fn add_grant(locks: &mut Locks, grant: LockGrant) {
    locks.start_ts = Some(grant.start_ts);
    if !locks.tokens.contains(&grant.token) {
        locks.tokens.push(grant.token);
    }
}

impl Interactive {
    /// Draws a plan: some reads, then a commit of some writes or a rollback; or a blind write.
    pub(crate) fn draw(
        random: &mut fastrand::Rng,
        places: &[usize],
        cells: usize,
        owner: TxnId,
        next_value: &mut u64,
    ) -> Self {
        let mut plan = vec![if random.u8(0..12) == 0 { Step::Rollback } else { Step::Commit }];
        for _ in 0..random.usize(0..4) {
            let exclusive = random.u8(0..3) == 0;
            let place = *random.choice(places).expect("it reads somewhere");
            let cell = random.usize(0..cells);
            let from = cell_at(place, cell);
            plan.push(if random.u8(0..3) == 0 {
                let to = cell_at(place, random.usize(cell..cells) + 1);
                Step::Scan { from, to, backward: random.bool(), exclusive, edge: None }
            } else {
                Step::Get { cell: from, exclusive, waits: random.u8(0..4) > 0 }
            });
        }
        let (locks, by_range) = (no_locks(owner), BTreeMap::new());
        let (seen, steps) = (Vec::new(), plan.clone());
        let (writes, deleted_span) = (Vec::new(), None);
        let mut drawn = Self { locks, seen, by_range, writes, deleted_span, steps, plan };
        let blind = drawn.steps.len() == 1;
        for place in places {
            for cell in 0..cells {
                if random.u8(0..3) == 0 || (blind && cell == 0) {
                    *next_value += 1;
                    let value = (random.u8(0..5) > 0).then_some(*next_value);
                    drawn.writes.push((cell_at(*place, cell), value));
                }
            }
        }
        if random.u8(0..6) == 0 {
            let place = *random.choice(places).expect("it writes somewhere");
            let from = random.usize(0..cells);
            let to = random.usize(from..cells) + 1;
            let (from, to) = (cell_at(place, from), cell_at(place, to));
            drawn.deleted_span = Some((from, to));
            let is_written = |cell: &usize| drawn.writes.iter().any(|(other, _)| other == cell);
            let others: Vec<_> = (from..to).filter(|cell| !is_written(cell)).collect();
            drawn.writes.extend(others.into_iter().map(|cell| (cell, None)));
        }
        if blind {
            drawn.skip_reads();
        }
        drawn
    }

    /// Makes the commit its only step.
    pub(crate) fn skip_reads(&mut self) {
        self.plan = vec![Step::Commit];
        self.steps.clone_from(&self.plan);
    }

    /// Resets the transaction for another try after an abort: it keeps its age, and gets a new
    /// owner and new values.
    pub(crate) fn again(&mut self, owner: TxnId, next_value: &mut u64) {
        self.locks.owner = owner;
        self.locks.tokens.clear();
        self.seen.clear();
        self.by_range.clear();
        self.steps.clone_from(&self.plan);
        for value in self.writes.iter_mut().filter_map(|(_, value)| value.as_mut()) {
            *next_value += 1;
            *value = *next_value;
        }
    }

    /// Returns what it has read so far, by range. It checks only with its commit that it still
    /// holds the locks of all ranges.
    pub(crate) fn seen_by_range(&self) -> Vec<Vec<Seen>> {
        self.by_range.values().cloned().collect()
    }

    /// Returns true if the next step is the commit.
    pub(crate) fn is_committing(&self) -> bool {
        matches!(self.steps.last(), Some(Step::Commit))
    }

    /// Returns the locks that the commit relies on: `None` for a blind write. Half of the
    /// transactions claim to have locked all that they write. If that is not true, their parts wait
    /// for locks in any order.
    pub(crate) fn held(&self) -> Option<Locks> {
        let exclusive = self.locks.owner.sequence.is_multiple_of(2);
        (!self.locks.tokens.is_empty()).then(|| Locks { exclusive, ..self.locks.clone() })
    }

    /// Returns the writes of the commit.
    pub(crate) fn commit(&self, starts: &[Vec<u8>], value: impl Fn(u64) -> Bytes) -> Commit {
        let mut commit = Commit::new();
        if let Some((from, to)) = self.deleted_span {
            commit = commit.delete_span(key_of(starts, from)..key_of(starts, to));
        }
        let is_deleted =
            |cell| self.deleted_span.is_some_and(|(from, to)| from <= cell && cell < to);
        self.writes.iter().fold(commit, |commit, (cell, written)| {
            let key = key_of(starts, *cell);
            match written {
                Some(unique) => commit.put(key, value(*unique)),
                None if is_deleted(*cell) => commit,
                None => commit.delete(key),
            }
        })
    }

    /// Returns the call of the next step, or `None` if that is the commit.
    pub(crate) fn call(&self, starts: &[Vec<u8>]) -> Option<Call> {
        let mode =
            |exclusive, waits| ReadMode::Locked(Locks { exclusive, waits, ..self.locks.clone() });
        Some(match self.steps.last()? {
            Step::Get { cell, exclusive, waits } => {
                Call::Get { key: key_of(starts, *cell), mode: mode(*exclusive, *waits) }
            }
            Step::Scan { from, to, backward, exclusive, edge } => {
                let (mut begin, mut end) = (key_of(starts, *from), key_of(starts, *to));
                if let Some(edge) = edge {
                    *(if *backward { &mut end } else { &mut begin }) = edge.clone();
                }
                let span = ScanSpan {
                    begin,
                    end: Some(end),
                    backward: *backward,
                    max_rows: 2,
                    after_ts: None,
                };
                Call::Scan { span, mode: mode(*exclusive, true) }
            }
            Step::Rollback => Call::Rollback(self.locks.clone()),
            Step::Commit => return None,
        })
    }

    fn saw(&mut self, grant: &LockGrant, seen: Seen) {
        self.seen.push(seen);
        self.by_range.entry(grant.token.range).or_default().push(seen);
    }

    /// Leaves out the next step, a read that was refused because others have locked the cell.
    /// Returns true if nothing is left to commit.
    pub(crate) fn refused(&mut self) -> bool {
        let step = self.steps.pop();
        assert!(matches!(step, Some(Step::Get { waits: false, .. })), "{step:?} was refused");
        self.is_committing() && self.locks.tokens.is_empty() && self.writes.is_empty()
    }

    /// Takes in the answer to the next step. Returns true if the transaction is complete.
    pub(crate) fn answered(
        &mut self,
        outcome: &Outcome,
        starts: &[Vec<u8>],
        unique: impl Fn(&Bytes) -> u64,
    ) -> Result<bool, String> {
        let step = self.steps.pop();
        match (step, outcome) {
            (
                Some(Step::Get { cell, .. }),
                Outcome::Value { basis: Basis::Locked(grant), version_ts, value },
            ) => {
                add_grant(&mut self.locks, *grant);
                let value = value.as_ref().map(unique);
                self.saw(grant, Seen { cell, ts: *version_ts, value });
            }
            (
                Some(Step::Scan { from, to, backward, exclusive, edge }),
                Outcome::Page { basis: Basis::Locked(grant), page },
            ) => {
                add_grant(&mut self.locks, *grant);
                let Page { as_of_ts, rows, resume, .. } = &**page;
                let all = (from, to);
                let (mut from, mut to) = all;
                if let Some(resume) = resume {
                    let inside = |cell: &usize| key_of(starts, *cell) < *resume;
                    let at = (from..to).filter(inside).count() + from;
                    (from, to) = if backward { (at, to) } else { (from, at) };
                    if from == to {
                        if edge.as_ref() == Some(resume) || !rows.is_empty() {
                            return Err(format!("a page of cells {all:?} is empty: {page:?}"));
                        }
                        let ((from, to), edge) = (all, Some(resume.clone()));
                        self.steps.push(Step::Scan { from, to, backward, exclusive, edge });
                        return Ok(false);
                    }
                    let (from, to) = if backward { (all.0, at) } else { (at, all.1) };
                    if from < to {
                        let edge = None;
                        self.steps.push(Step::Scan { from, to, backward, exclusive, edge });
                    }
                }
                let mut rows = rows.iter();
                let mut cells: Vec<_> = (from..to).collect();
                if backward {
                    cells.reverse();
                }
                let mut next = rows.next();
                for cell in cells {
                    let found = next.filter(|row| row.key == key_of(starts, cell));
                    let (ts, value) = match found {
                        Some(row) => (row.version_ts, Some(unique(&row.value))),
                        None => (*as_of_ts, None),
                    };
                    self.saw(grant, Seen { cell, ts, value });
                    if found.is_some() {
                        next = rows.next();
                    }
                }
                if let Some(row) = next {
                    return Err(format!("{row:?} is no cell of {all:?}, or out of order"));
                }
            }
            (Some(Step::Rollback), Outcome::RolledBack) => return Ok(true),
            (Some(Step::Commit), Outcome::Committed { .. }) => {
                // The caller keeps the commit, to send it again later without effect.
                self.steps.push(Step::Commit);
                return Ok(true);
            }
            (step, outcome) => return Err(format!("{outcome:?} answers {step:?}")),
        }
        Ok(false)
    }
}
