//! Matches batches against the table of a hash join.
//!
//! The results are in the order of the probing rows, and those of one row in the order of the
//! table. Candidates are collected in pieces, whose conditions are evaluated together.

use std::ops::Range;

use palisade_sql_plan::{
    batches::{Batch, MAX_BATCH_ROWS},
    expr::Slot,
    logical::JoinKind,
    physical::HashJoin,
};
use palisade_sql_values::{error::Result, vectors::NO_ROW};

use super::{buffers::JoinTable, execution::Execution, streams::PieceSize};
use crate::slices::{ROW_WORK, VALUE_WORK, spend};

/// A row that needs only one match tries so many candidates at first.
const FIRST_CANDIDATES: usize = 16;

/// The rows that a join emits.
#[derive(Clone, Copy)]
pub(super) struct Emitted {
    pub(super) pairs: bool,
    /// For each side, those with a match and those without.
    pub(super) probe: Side,
    pub(super) build: Side,
}

#[derive(Clone, Copy)]
pub(super) struct Side {
    pub(super) matched: bool,
    pub(super) unmatched: bool,
}

impl Emitted {
    pub(super) fn of(&HashJoin { kind, builds_left, .. }: &HashJoin) -> Self {
        let left = Side {
            matched: kind == JoinKind::Semi,
            unmatched: matches!(kind, JoinKind::Left | JoinKind::Full | JoinKind::Anti),
        };
        let right = Side { matched: false, unmatched: kind == JoinKind::Full };
        let [probe, build] = if builds_left { [right, left] } else { [left, right] };
        Self { pairs: !matches!(kind, JoinKind::Semi | JoinKind::Anti), probe, build }
    }
}

/// Rows of both sides. One of a pair may be [`NO_ROW`].
#[derive(Default)]
struct Pairs {
    probe: Vec<u32>,
    build: Vec<u32>,
}

impl Pairs {
    #[inline]
    fn push(&mut self, probe: u32, build: u32) {
        self.probe.push(probe);
        self.build.push(build);
    }
}

/// The place of the next candidate.
#[derive(Clone, Copy, Default)]
struct Position {
    row: usize,
    /// The last candidate of that row, if it has had any.
    after: Option<u32>,
    candidates: usize,
}

/// The table of a join, and what is known about the matches of its rows.
pub(super) struct Prober<'x, 'plan> {
    execution: &'x Execution<'plan>,
    join: &'x HashJoin,
    emitted: Emitted,
    /// The slots of the results, and those that the conditions read.
    outputs: &'x [Slot],
    condition_slots: Vec<Slot>,
    table: JoinTable,
    is_matched: Vec<bool>,
    size: PieceSize,
    next_unmatched: usize,
}

/// A batch of the probing side.
pub(super) struct Probe<'a> {
    batch: &'a Batch,
    chains: Vec<u32>,
    /// True for each row that has a match, also in an earlier table.
    is_matched: &'a mut [bool],
    position: Position,
}

impl Probe<'_> {
    /// Returns the row that is matched next. After an error, that is the one that has failed.
    pub(super) fn next_row(&self) -> usize {
        self.position.row
    }
}

impl<'x, 'plan> Prober<'x, 'plan> {
    pub(super) fn new(
        execution: &'x Execution<'plan>,
        (join, emitted): (&'x HashJoin, Emitted),
        table: JoinTable,
        outputs: &'x [Slot],
    ) -> Self {
        let mut condition_slots =
            Vec::from_iter(join.conditions.iter().flat_map(|own| own.slots()));
        condition_slots.sort_unstable();
        condition_slots.dedup();
        let (is_matched, size) = (vec![false; table.rows().len()], PieceSize::FULL);
        let next_unmatched = if emitted.build.unmatched { 0 } else { is_matched.len() };
        Self {
            execution,
            join,
            emitted,
            outputs,
            condition_slots,
            table,
            is_matched,
            size,
            next_unmatched,
        }
    }

    /// Looks up the keys of a batch, which lie in some of its slots.
    pub(super) fn begin<'a>(
        &mut self,
        batch: &'a Batch,
        keys: Range<Slot>,
        is_matched: &'a mut [bool],
    ) -> Probe<'a> {
        self.size = self.size.grown();
        let chains = self.table.find(&batch.columns_of(keys), batch.len());
        Probe { batch, chains, is_matched, position: Position::default() }
    }

    /// Returns the next results of a batch, which may be none. Returns `None` at its end.
    pub(super) async fn next(&mut self, probe: &mut Probe<'_>) -> Result<Option<Batch>> {
        while probe.position.row < probe.batch.len() {
            let (mut pairs, end) = self.candidates(probe);
            spend(ROW_WORK + pairs.probe.len() * VALUE_WORK).await;
            if !self.join.conditions.is_empty() && !pairs.probe.is_empty() {
                let Some(matching) = self.matching(probe.batch, &pairs).await? else {
                    self.size = PieceSize::below(self.size.rows());
                    continue;
                };
                let select = |rows: &[u32]| matching.iter().map(|at| rows[*at as usize]).collect();
                pairs = Pairs { probe: select(&pairs.probe), build: select(&pairs.build) };
            }
            let results = self.results(probe, &pairs, end.row);
            probe.position = end;
            return Ok(Some(self.joined(probe.batch, &results, self.outputs)));
        }
        Ok(None)
    }

    /// Returns the next candidates, and the position behind them.
    fn candidates(&mut self, probe: &Probe<'_>) -> (Pairs, Position) {
        // In a semi or an anti join, a left row needs only one match.
        let drops_build = !self.emitted.pairs && self.join.builds_left;
        let drops_probe = !self.emitted.pairs && !self.join.builds_left;
        let (mut pairs, mut at) = (Pairs::default(), probe.position);
        let mut max_candidates = (2 * at.candidates).max(FIRST_CANDIDATES);
        for _ in 0..self.size.rows() {
            let Some(&chain) = probe.chains.get(at.row) else { break };
            if drops_build {
                self.table.unlink(chain, at.after, &self.is_matched);
            }
            let candidate = at.after.map_or(self.table.first(chain), |row| self.table.next(row));
            let has_match = drops_probe
                && (probe.is_matched[at.row]
                    || at.after.is_some() && self.join.conditions.is_empty());
            if candidate == NO_ROW || has_match {
                at = Position { row: at.row + 1, ..Position::default() };
                max_candidates = FIRST_CANDIDATES;
            } else if drops_probe && at.candidates == max_candidates {
                break;
            } else {
                pairs.push(at.row as u32, candidate);
                at = Position { after: Some(candidate), candidates: at.candidates + 1, ..at };
            }
        }
        (pairs, at)
    }

    /// Returns the positions of the pairs for which the conditions hold, unless it needs fewer.
    async fn matching(&self, batch: &Batch, pairs: &Pairs) -> Result<Option<Vec<u32>>> {
        let (execution, conditions) = (self.execution, &self.join.conditions);
        let joined = self.joined(batch, pairs, &self.condition_slots);
        if self.size.rows() > 1 {
            return Ok(execution.evaluate_batch(|own| own.matching_rows(conditions, &joined)));
        }
        execution.load(&joined, 0);
        Ok(Some(Vec::from_iter(execution.holds(conditions).await?.then_some(0))))
    }

    /// Notes some matches, and returns what they emit. The rows before `end_row` have no others.
    fn results(&mut self, probe: &mut Probe<'_>, matches: &Pairs, end_row: usize) -> Pairs {
        let (Emitted { pairs, probe: of_probe, build: of_build }, mut results) =
            (self.emitted, Pairs::default());
        let mut next_row = if of_probe.unmatched { probe.position.row } else { usize::MAX };
        let mut push_unmatched = |end: usize, is_matched: &[bool], results: &mut Pairs| {
            (next_row..end)
                .filter(|row| !is_matched[*row])
                .for_each(|row| results.push(row as u32, NO_ROW));
            next_row = next_row.max(end);
        };
        for (&row, &partner) in matches.probe.iter().zip(&matches.build) {
            push_unmatched(row as usize, probe.is_matched, &mut results);
            let is_new_row = !std::mem::replace(&mut probe.is_matched[row as usize], true);
            let is_new_partner = !std::mem::replace(&mut self.is_matched[partner as usize], true);
            if pairs || of_probe.matched && is_new_row || of_build.matched && is_new_partner {
                results.push(row, partner);
            }
        }
        push_unmatched(end_row, probe.is_matched, &mut results);
        results
    }

    fn joined(&self, batch: &Batch, pairs: &Pairs, slots: &[Slot]) -> Batch {
        let mut joined = batch.take(&pairs.probe, slots);
        for &slot in slots {
            if let Some(column) = self.table.rows().get(slot) {
                joined.set(slot, column.take(&pairs.build));
            }
        }
        joined
    }

    /// Returns the next rows of the table that have no match, if the join emits those. They lack
    /// the columns of the probing side.
    pub(super) fn next_unmatched(&mut self) -> Option<Batch> {
        let rows =
            self.next_unmatched..self.is_matched.len().min(self.next_unmatched + MAX_BATCH_ROWS);
        self.next_unmatched = rows.end;
        let unmatched = rows.clone().filter(|row| !self.is_matched[*row]).map(|row| row as u32);
        let batch = self.table.rows().take(&Vec::from_iter(unmatched), self.outputs);
        (!rows.is_empty()).then(|| batch.with_nulls(self.outputs))
    }
}
