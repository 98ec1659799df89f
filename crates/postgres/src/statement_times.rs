//! The time that each statement has taken since the process began.

use std::{cmp::Reverse, collections::BTreeMap, sync::Arc, time::Duration};

use parking_lot::Mutex;

/// A further statement displaces the half that has taken less time.
const MAX_STATEMENTS: usize = 1000;

/// The calls and the total time of statements, by their normalized texts. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct StatementTimes(Arc<Mutex<BTreeMap<String, (u64, Duration)>>>);

impl StatementTimes {
    pub(crate) fn record(&self, text: &str, duration: Duration) {
        let mut all = self.0.lock();
        if let Some((calls, total)) = all.get_mut(text) {
            (*calls, *total) = (*calls + 1, *total + duration);
            return;
        }
        if all.len() == MAX_STATEMENTS {
            let mut totals = Vec::from_iter(all.values().map(|it| it.1));
            let median = *totals.select_nth_unstable(MAX_STATEMENTS / 2).1;
            all.retain(|_, it| it.1 > median);
        }
        all.insert(text.to_owned(), (1, duration));
    }

    /// Returns the text, the calls and the time of so many statements, the longest time first.
    pub fn top(&self, count: usize) -> Vec<(String, u64, Duration)> {
        let all = self.0.lock();
        let mut sorted = Vec::from_iter(all.iter());
        sorted.sort_by_key(|(_, (_, total))| Reverse(*total));
        sorted.into_iter().take(count).map(|(text, it)| (text.clone(), it.0, it.1)).collect()
    }
}

#[cfg(test)]
mod tests {
    use palisade_sql::Statement;

    use super::*;

    #[test]
    fn costly_statement_outlasts_many_others_and_shows_no_constant() {
        let (times, second) = (StatementTimes::default(), Duration::from_secs(1));
        for text in ["SELECT 'é', a IN (1, -2)", "SELECT /* secret */ $$x$$,\n a IN (E'y')"] {
            times.record(Statement::parse(text).unwrap()[0].normalized_text(), second);
        }
        (0..3 * MAX_STATEMENTS).for_each(|it| times.record(&it.to_string(), second));
        assert_eq!(times.top(1), [("SELECT ?, a IN (?)".to_owned(), 2, 2 * second)]);
        assert!(times.top(usize::MAX).len() <= MAX_STATEMENTS);
    }
}
