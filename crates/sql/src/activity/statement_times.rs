//! The time that each statement has taken since the process began.

use std::{cmp::Reverse, collections::BTreeMap, sync::Arc, time::Duration};

use palisade_sql_plan::{
    catalog::Oid,
    system::{StatementRecord, StatementTotals},
};
use parking_lot::Mutex;

/// A further statement displaces the half that has taken less time.
const MAX_STATEMENTS: usize = 1000;

/// The totals of statements, by their normalized texts, their databases and their users. Clones
/// share them.
#[derive(Clone, Debug, Default)]
pub struct StatementTimes(Arc<Mutex<Records>>);

#[derive(Debug, Default)]
struct Records {
    by_text: BTreeMap<String, Vec<Record>>,
    count: usize,
}

#[derive(Debug)]
struct Record {
    database_id: Oid,
    user: String,
    totals: StatementTotals,
}

impl Records {
    fn displace_half(&mut self) {
        let mut times = Vec::from_iter(self.by_text.values().flatten().map(|it| it.totals.time));
        let median = *times.select_nth_unstable(MAX_STATEMENTS / 2).1;
        self.by_text.retain(|_, records| {
            records.retain(|record| record.totals.time > median);
            !records.is_empty()
        });
        self.count = self.by_text.values().map(Vec::len).sum();
    }
}

impl StatementTimes {
    /// Counts a call of a statement by a user of a database.
    pub(crate) fn record(
        &self,
        text: &str,
        (database_id, user): (Oid, &str),
        call: StatementTotals,
    ) {
        let all = &mut *self.0.lock();
        let mut of_text = all.by_text.get_mut(text).into_iter().flatten();
        if let Some(known) = of_text.find(|it| it.database_id == database_id && it.user == user) {
            return known.totals.add(call);
        }
        if all.count == MAX_STATEMENTS {
            all.displace_half();
        }
        let record = Record { database_id, user: user.to_owned(), totals: call };
        all.by_text.entry(text.to_owned()).or_default().push(record);
        all.count += 1;
    }

    /// Returns the text, the calls and the time of so many statements, the longest time first. It
    /// adds up those of all databases and users.
    pub fn top(&self, count: usize) -> Vec<(String, u64, Duration)> {
        let all = self.0.lock();
        let mut sorted = Vec::from_iter(all.by_text.iter().map(|(text, records)| {
            let totals = records.iter().map(|record| record.totals);
            (text, totals.clone().map(|it| it.calls).sum(), totals.map(|it| it.time).sum())
        }));
        sorted.sort_by_key(|(.., time)| Reverse(*time));
        sorted
            .into_iter()
            .take(count)
            .map(|(text, calls, time)| (text.clone(), calls, time))
            .collect()
    }

    /// Returns the statements of one user, or of all.
    pub(crate) fn of_user(&self, user: Option<&str>) -> Vec<StatementRecord> {
        let (all, mut found) = (self.0.lock(), Vec::new());
        for (text, records) in &all.by_text {
            let shown = records.iter().filter(|record| user.is_none_or(|user| user == record.user));
            found.extend(shown.map(|Record { database_id, user, totals }| StatementRecord {
                text: text.clone(),
                database_id: *database_id,
                user: user.clone(),
                totals: *totals,
            }));
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Statement;

    const SECOND: Duration = Duration::from_secs(1);

    fn record(times: &StatementTimes, text: &str, user: &str) {
        times.record(text, (1, user), StatementTotals::of_call(SECOND, 0));
    }

    #[test]
    fn costly_statement_outlasts_many_others_and_shows_no_constant() {
        let times = StatementTimes::default();
        for text in ["SELECT 'é', a IN (1, -2)", "SELECT /* secret */ $$x$$,\n a IN (E'y')"] {
            record(&times, Statement::parse(text).unwrap()[0].normalized_text(), "ann");
        }
        (0..3 * MAX_STATEMENTS).for_each(|it| record(&times, &it.to_string(), "ann"));
        assert_eq!(times.top(1), [("SELECT ?, a IN (?)".to_owned(), 2, 2 * SECOND)]);
        assert!(times.top(usize::MAX).len() <= MAX_STATEMENTS);
    }

    #[test]
    fn each_user_has_own_totals_within_one_limit() {
        let times = StatementTimes::default();
        ["ann", "bob", "ann"].into_iter().for_each(|user| record(&times, "SELECT ?", user));
        let calls = |user| Vec::from_iter(times.of_user(user).iter().map(|it| it.totals.calls));
        assert_eq!(
            [calls(Some("ann")), calls(Some("eve")), calls(None)],
            [vec![2], vec![], vec![2, 1]]
        );
        assert_eq!(times.top(9), [("SELECT ?".to_owned(), 3, 3 * SECOND)]);
        (0..3 * MAX_STATEMENTS).for_each(|it| record(&times, "SELECT ?", &it.to_string()));
        assert!(times.of_user(None).len() <= MAX_STATEMENTS);
    }
}
