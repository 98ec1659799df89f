//! Finds the rows at which the keys of a sorted input change.

use palisade_sql_plan::{batches::Batch, expr::Slot};
use palisade_sql_values::types::{Row, Value};

pub(super) struct Boundaries {
    keys: Vec<Slot>,
    /// The key of the last row. `None` before the first one.
    last: Option<Row>,
}

impl Boundaries {
    pub(super) fn new(keys: impl IntoIterator<Item = Slot>) -> Self {
        Self { keys: keys.into_iter().collect(), last: None }
    }

    /// Returns true if the first row of a batch is known to begin a group.
    pub(super) fn begins_group(&self, batch: &Batch) -> bool {
        let differs =
            |(slot, last): (Slot, &Value)| batch.get(slot).is_some_and(|own| own.value(0) != *last);
        self.last.as_ref().is_none_or(|last| self.keys.iter().copied().zip(last).any(differs))
    }

    /// Takes the next batch. Returns true for each row that begins a group.
    pub(super) fn find(&mut self, batch: &Batch) -> Vec<bool> {
        let keys = batch.columns_of(self.keys.iter().copied());
        let later = (1..batch.len()).map(|row| !keys.iter().all(|key| key.repeats(row)));
        let begins = [self.begins_group(batch)].into_iter().chain(later).collect();
        self.last = Some(keys.iter().map(|key| key.value(batch.len() - 1)).collect());
        begins
    }
}
