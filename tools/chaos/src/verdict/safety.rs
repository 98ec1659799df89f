//! Checks a history, and counts the acknowledged writes that it shows to be lost.
//!
//! The check decides. The count only tells lost data from other violations, such as a stale read of
//! a write that appears later. It is a lower bound: a lost value may be overwritten before a read.

use std::collections::{HashMap, HashSet};

use palisade_history::{Action, Completion, History, Operation, Step, Transaction};
use serde::Serialize;

/// The result of the check of one history.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct HistoryCheck {
    pub(crate) name: &'static str,
    pub(crate) property: &'static str,
    pub(crate) length: usize,
    pub(crate) violation: Option<String>,
    pub(crate) acknowledged_writes: usize,
    pub(crate) lost_writes: usize,
}

impl HistoryCheck {
    pub(crate) fn of(history: &History) -> Self {
        let (name, (acknowledged_writes, lost_writes)) = match history {
            History::Registers(operations) => ("registers", count_puts(operations)),
            History::Lists(transactions) => ("transactions", count_appends(transactions)),
        };
        let violation = history.check().err().map(|violation| violation.to_string());
        let (property, length) = (history.property(), history.len());
        Self { name, property, length, violation, acknowledged_writes, lost_writes }
    }
}

/// Returns the numbers of acknowledged and of lost puts.
fn count_puts(operations: &[Operation]) -> (usize, usize) {
    let mut acknowledged: Vec<_> =
        operations.iter().filter(|it| it.outcome == Completion::Ok).collect();
    acknowledged.sort_by_key(|it| (it.key, it.start_ns));
    let puts = acknowledged.iter().filter(|it| matches!(it.action, Action::Write(_))).count();
    (puts, acknowledged.chunk_by(|a, b| a.key == b.key).map(lost_puts).sum())
}

/// A put is lost if a later get returns an older value, and no get after that returns the put's.
fn lost_puts(of_key: &[&Operation]) -> usize {
    let (puts, gets): (Vec<&Operation>, Vec<_>) =
        of_key.iter().copied().partition(|it| matches!(it.action, Action::Write(_)));
    let ends_ns: HashMap<_, _> =
        puts.iter().map(|put| (put.action.value(), put.end_ns)).chain([(None, 0)]).collect();
    let mut lost = HashSet::new();
    for get in gets {
        lost.remove(&get.action.value());
        // A put with an unknown outcome may take effect at any time, so it is never older.
        let Some(written_ns) = ends_ns.get(&get.action.value()) else { continue };
        let newer = puts[puts.partition_point(|put| put.start_ns <= *written_ns)..].iter();
        let begun = newer.take_while(|put| put.start_ns < get.start_ns);
        lost.extend(begun.filter(|put| put.end_ns < get.start_ns).map(|put| put.action.value()));
    }
    lost.len()
}

/// Returns the number of acknowledged appends, and of those that the last read of their list lacks.
fn count_appends(transactions: &[Transaction]) -> (usize, usize) {
    let mut committed: Vec<_> =
        transactions.iter().filter(|it| it.outcome == Completion::Ok).collect();
    committed.sort_by_key(|it| it.start_ns);
    let (mut appends, mut last_reads) = (Vec::new(), HashMap::new());
    for transaction in committed {
        for step in &transaction.steps {
            match step {
                Step::Append { key, element } => appends.push((key, element, transaction.end_ns)),
                Step::Read { key, list } => {
                    last_reads.insert(key, (transaction.start_ns, list));
                }
            }
        }
    }
    let lost = appends.iter().filter(|(key, element, end_ns)| {
        last_reads
            .get(key)
            .is_some_and(|(read_ns, list)| read_ns > end_ns && !list.contains(element))
    });
    (appends.len(), lost.count())
}
