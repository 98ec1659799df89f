//! Sorts by abbreviated keys, so that most comparisons follow no pointer.

use std::cmp::Ordering;

use palisade_sql_plan::{expr::SortKey, physical::Operator, syntax::ast::Direction};
use palisade_sql_values::{
    error::Result,
    rows::write_key,
    types::{Value, row_bytes},
};

use super::execution::{Demand, Execution};

pub(super) fn compare(a: &Value, b: &Value, direction: Direction) -> Ordering {
    let is_reversed = if a.is_null() || b.is_null() {
        direction.has_nulls_first
    } else {
        direction.is_descending
    };
    if is_reversed { b.cmp(a) } else { a.cmp(b) }
}

/// The first bytes that a row's key would have in an index.
type Abbreviation = [u64; 3];

struct Sorter<'a> {
    /// The position of each key in a row.
    keys: &'a [(usize, Direction)],
    width: usize,
    /// The rows, one after the other.
    values: Vec<Value>,
    /// Each has the position of a row's first value.
    entries: Vec<(Abbreviation, usize)>,
    key_buffer: Vec<u8>,
}

impl<'a> Sorter<'a> {
    fn new(keys: &'a [(usize, Direction)], width: usize) -> Self {
        Self { keys, width, values: Vec::new(), entries: Vec::new(), key_buffer: Vec::new() }
    }

    /// Returns about how much memory the row takes.
    fn push<'v>(&mut self, row: impl Iterator<Item = &'v Value>) -> usize {
        let (start, key) = (self.values.len(), &mut self.key_buffer);
        self.values.extend(row.cloned());
        key.clear();
        for &(at, direction) in self.keys {
            if key.len() < size_of::<Abbreviation>() {
                write_key(&self.values[start + at], direction, key);
            }
        }
        key.resize(size_of::<Abbreviation>(), 0);
        let (words, _) = key.as_chunks();
        self.entries.push((std::array::from_fn(|at| u64::from_be_bytes(words[at])), start));
        row_bytes(&self.values[start..])
    }

    /// Rows with equal keys keep their order.
    fn sorted(&mut self) -> impl Iterator<Item = &[Value]> {
        let Self { keys, width, values, entries, .. } = self;
        entries.sort_unstable();
        for ties in entries.chunk_by_mut(|a, b| a.0 == b.0) {
            ties.sort_by(|(_, a), (_, b)| {
                let order = |&(at, direction): &(usize, _)| {
                    compare(&values[a + at], &values[b + at], direction)
                };
                keys.iter().map(order).find(|it| it.is_ne()).unwrap_or(Ordering::Equal)
            });
        }
        entries.iter().map(|(_, start)| &values[*start..][..*width])
    }
}

impl Execution<'_> {
    pub(super) async fn sort(
        &self,
        input: &Operator,
        keys: &[SortKey],
        demand: Demand,
    ) -> Result<()> {
        let slots = &input.outputs;
        let keys = Vec::from_iter(keys.iter().map(|SortKey { slot, direction }| {
            (slots.binary_search(slot).expect("the input sets it"), *direction)
        }));
        let empty = || (Sorter::new(&keys, slots.len()), self.memory());
        let (mut rows, (mut sorter, mut memory)) = (self.open(input, Demand::ALL), empty());
        while rows.next().await? {
            let values = self.slots.borrow();
            memory.grow(sorter.push(slots.iter().map(|it| &values[*it])))?;
            if demand.is_limit && sorter.entries.len() / 2 > demand.rows.max(64) {
                let mut full = sorter;
                (sorter, memory) = empty();
                for row in full.sorted().take(demand.rows) {
                    memory.grow(sorter.push(row.iter()))?;
                }
            }
        }
        for row in sorter.sorted() {
            self.restore(slots, row);
            self.emit().await;
        }
        Ok(())
    }
}
