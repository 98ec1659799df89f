//! The transactions over lists, divided into epochs by the restores.
//!
//! A session belongs to the epoch of its login, because a restore ends it. Each epoch is checked
//! alone, and two made-up transactions join it to its backup:
//!
//! ```text
//! epoch 0   append 1 ── backup: reads [1] ── append 2
//! epoch 1                                       restore: appends 1 ── append 3 ── read [1, 3]
//! ```
//!
//! Their lists are the elements that an epoch has read without appending them. So a session that
//! writes after its epoch has ended seems to have written before the backup, which is a cycle.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use palisade_history::{Completion, Step, Transaction, check_appends};

use crate::Violation;

const SERIAL_ORDER: &str = "SQL has a strictly serial order";

const RESTORE_ENDS_SESSIONS: &str = "no session reads or writes after a restore";

/// The process of the made-up transactions.
const OPERATOR: u32 = u32::MAX;

/// When a backup was made.
#[derive(Clone, Debug)]
pub(super) struct Backup {
    pub(super) epoch: usize,
    pub(super) during_us: Range<u64>,
}

/// Names a transaction in the history.
#[derive(Clone, Copy, Debug)]
pub(super) struct Entry {
    epoch: usize,
    index: usize,
}

#[derive(Clone, Debug, Default)]
struct Epoch {
    /// `None` for the first epoch.
    restored: Option<Backup>,
    start_us: u64,
    transactions: Vec<Transaction>,
}

#[derive(Debug, Default)]
pub(super) struct History {
    epochs: Vec<Epoch>,
    /// False until the tables exist, and from the beginning of a restore until its end.
    is_open: bool,
    last_element: u64,
}

impl History {
    /// Returns the present epoch, or `None` between two epochs.
    pub(super) fn epoch(&self) -> Option<usize> {
        self.is_open.then(|| self.epochs.len() - 1)
    }

    /// Returns true once a restore may have begun.
    pub(super) fn has_had_restore(&self) -> bool {
        !self.epochs.is_empty() && self.epoch() != Some(0)
    }

    /// Begins an epoch, with empty lists or with those of a backup.
    pub(super) fn begin_epoch(&mut self, restored: Option<Backup>, start_us: u64) {
        self.epochs.push(Epoch { restored, start_us, transactions: Vec::new() });
        self.is_open = true;
    }

    /// Notes that a restore may begin at any time from now on.
    pub(super) fn end_epoch(&mut self) {
        self.is_open = false;
    }

    pub(super) fn new_element(&mut self) -> u64 {
        self.last_element += 1;
        self.last_element
    }

    pub(super) fn last_element(&self) -> u64 {
        self.last_element
    }

    /// Adds a transaction whose commit is about to be sent. Its outcome is unknown until
    /// [`History::complete`], which a crash prevents.
    pub(super) fn add(
        &mut self,
        epoch: usize,
        process: u32,
        start_us: u64,
        steps: Vec<Step>,
    ) -> Entry {
        let (start_ns, outcome) = (start_us * 1_000, Completion::Info);
        let transactions = &mut self.epochs[epoch].transactions;
        transactions.push(Transaction { process, start_ns, end_ns: start_ns + 1, steps, outcome });
        Entry { epoch, index: transactions.len() - 1 }
    }

    /// Records the outcome of a transaction. Returns its steps, which the answer may correct.
    pub(super) fn complete(
        &mut self,
        entry: Entry,
        outcome: Completion,
        end_us: u64,
    ) -> &mut Vec<Step> {
        let transaction = &mut self.epochs[entry.epoch].transactions[entry.index];
        (transaction.outcome, transaction.end_ns) = (outcome, end_us * 1_000 + 1);
        &mut transaction.steps
    }

    pub(super) fn check(&self) -> Result<(), Violation> {
        self.check_ends_of_epochs()?;
        let mut epochs = self.epochs.clone();
        // A later epoch adds the read of its backup to an earlier one.
        while let Some(Epoch { restored, mut transactions, .. }) = epochs.pop() {
            if let Some(backup) = restored {
                let lists = inherited_lists(&transactions);
                transactions.push(restore_of(&lists));
                epochs[backup.epoch].transactions.push(backup_of(lists, backup.during_us));
            }
            check_appends(&transactions).map_err(|violation| Violation {
                invariant: SERIAL_ORDER,
                detail: format!("after {} restores: {violation}", epochs.len()),
            })?;
        }
        Ok(())
    }

    /// A session that goes on with the old data would fit into the order of its own epoch.
    fn check_ends_of_epochs(&self) -> Result<(), Violation> {
        for (epoch, next) in self.epochs.iter().zip(self.epochs.iter().skip(1)) {
            let is_late = |transaction: &&Transaction| {
                transaction.outcome == Completion::Ok
                    && !transaction.steps.is_empty()
                    && transaction.start_ns > next.start_us * 1_000
            };
            if let Some(late) = epoch.transactions.iter().find(is_late) {
                let detail = format!("a restore has ended at {} us: {late}", next.start_us);
                return Err(Violation { invariant: RESTORE_ENDS_SESSIONS, detail });
            }
        }
        Ok(())
    }
}

/// Returns the elements with which the first read of each key begins, as far as none of the
/// transactions has appended them. The check of the epoch compares all other reads with these.
fn inherited_lists(transactions: &[Transaction]) -> BTreeMap<u32, Vec<u64>> {
    let mut appended = BTreeSet::new();
    for step in transactions.iter().flat_map(|transaction| &transaction.steps) {
        if let Step::Append { element, .. } = step {
            appended.insert(element);
        }
    }
    let mut lists = BTreeMap::new();
    let committed = transactions.iter().filter(|it| it.outcome == Completion::Ok);
    for step in committed.flat_map(|transaction| &transaction.steps) {
        if let Step::Read { key, list } = step {
            let inherited = list.iter().take_while(|element| !appended.contains(element));
            lists.entry(*key).or_insert_with(|| inherited.copied().collect());
        }
    }
    lists
}

/// Returns a transaction that appends the lists before all others begin.
fn restore_of(lists: &BTreeMap<u32, Vec<u64>>) -> Transaction {
    let mut steps = Vec::new();
    for (&key, list) in lists {
        steps.extend(list.iter().map(|&element| Step::Append { key, element }));
    }
    Transaction { process: OPERATOR, start_ns: 0, end_ns: 1, steps, outcome: Completion::Ok }
}

fn backup_of(lists: BTreeMap<u32, Vec<u64>>, during_us: Range<u64>) -> Transaction {
    Transaction {
        process: OPERATOR,
        start_ns: during_us.start * 1_000,
        end_ns: during_us.end * 1_000 + 1,
        steps: lists.into_iter().map(|(key, list)| Step::Read { key, list }).collect(),
        outcome: Completion::Ok,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Appends 1 before a backup and 2 after it, restores, appends 3, and reads `list`.
    fn check_read_after_restore(list: &[u64]) -> Result<(), Violation> {
        let mut history = History::default();
        let commit = |history: &mut History, at_us, step| {
            let entry = history.add(history.epoch().unwrap(), 1, at_us, vec![step]);
            history.complete(entry, Completion::Ok, at_us + 1);
        };
        history.begin_epoch(None, 0);
        commit(&mut history, 10, Step::Append { key: 0, element: 1 });
        commit(&mut history, 30, Step::Append { key: 0, element: 2 });
        history.begin_epoch(Some(Backup { epoch: 0, during_us: 20..25 }), 40);
        commit(&mut history, 50, Step::Append { key: 0, element: 3 });
        commit(&mut history, 60, Step::Read { key: 0, list: list.to_vec() });
        history.check()
    }

    #[test]
    fn restore_must_return_to_exactly_its_backup() {
        assert_eq!(check_read_after_restore(&[1, 3]), Ok(()));
        for wrong in [&[3][..], &[1], &[1, 2, 3], &[1, 3, 2]] {
            assert!(check_read_after_restore(wrong).is_err(), "{wrong:?}");
        }
    }
}
