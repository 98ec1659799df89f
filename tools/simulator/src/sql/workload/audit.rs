//! Reads all tables in one transaction, and compares them with their indexes and constraints.

use std::collections::BTreeSet;

use palisade_history::Step;

use super::{
    connection::{Answer, Connection, Result},
    families::reads_of_lasting_children,
    lists::{all_keys, reads},
    recording::Block,
    schema::FIRST_LASTING,
    tickets::TICKETS_KEY,
};
use crate::Violation;

const INDEXES: &str = "each index agrees with its table";
const LASTING_ROWS: &str = "the rows that no statement changes stay";
const CONSTRAINTS: &str = "the constraints of SQL hold";
const EXCLUSION: &str = "an advisory lock excludes the commits of other holders";

/// The answers of one audit.
struct Tables {
    /// The columns `k`, `v`, `last` and `bucket`.
    lists: Answer,
    /// The columns `id`, `parent` and `tag`.
    children: Answer,
    parents: Answer,
    /// The columns `id` and `number`.
    tickets: Answer,
    /// These have the primary key and one column, in the order of that column's index.
    lists_by_last: Answer,
    lists_by_bucket: Answer,
    children_by_tag: Answer,
}

/// Its reads join the history.
pub(super) async fn run(connection: &mut Connection) -> Result<()> {
    let mut block = Block::begin(connection, "BEGIN READ ONLY").await?;
    let result = Tables::read(block.connection).await;
    if let Ok(tables) = &result {
        block.steps = tables.steps(block.connection);
    }
    // Only the answers of a transaction that commits must belong together.
    let tables = block.end(result).await?;
    if let Err(Violation { invariant, detail }) = tables.check(connection.workload.filler_rows) {
        connection.workload.report(invariant, detail);
    }
    connection.workload.count(|counts| counts.audits += 1);
    Ok(())
}

impl Tables {
    async fn read(connection: &mut Connection) -> Result<Self> {
        // The casts keep the prepared statements valid when the type of a column changes.
        let mut query = async |text| connection.run(text, &[]).await;
        Ok(Self {
            lists: query("SELECT k, v, last::bigint, bucket FROM lists ORDER BY k").await?,
            children: query("SELECT id, parent, tag FROM children ORDER BY id").await?,
            parents: query("SELECT id FROM parents").await?,
            tickets: query("SELECT id, number FROM tickets ORDER BY number").await?,
            // A planted fault shows that these use the indexes, as far as those exist.
            lists_by_last: query(
                "SELECT k, last::bigint AS n FROM lists WHERE last >= 0 ORDER BY last",
            )
            .await?,
            lists_by_bucket: query("SELECT k, bucket FROM lists WHERE bucket >= 0 ORDER BY bucket")
                .await?,
            children_by_tag: query("SELECT id, tag FROM children WHERE tag >= 0 ORDER BY tag")
                .await?,
        })
    }

    fn steps(&self, connection: &Connection) -> Vec<Step> {
        let changing_rows = self.lists.numbers(0).partition_point(|key| *key < FIRST_LASTING);
        let mut steps = reads(all_keys(connection), &self.lists.rows[..changing_rows]);
        steps.extend(reads_of_lasting_children(connection, &self.children.numbers(2)));
        steps.push(Step::Read { key: TICKETS_KEY, list: self.tickets.numbers(0) });
        steps
    }

    fn check(&self, filler_rows: u64) -> std::result::Result<(), Violation> {
        let violation = |invariant, detail| Err(Violation { invariant, detail });
        let indexes = [
            (&self.lists_by_last, &self.lists, 2),
            (&self.lists_by_bucket, &self.lists, 3),
            (&self.children_by_tag, &self.children, 2),
        ];
        for (index, table, column) in indexes {
            let (found, expected) = (keys_with(index, 1), keys_with(table, column));
            // An entry with an old value puts its row in the wrong place.
            if found != expected || !index.numbers(1).is_sorted() {
                return violation(INDEXES, format!("it has {:?} for {expected:?}", index.rows));
            }
        }
        let found = self.lists.numbers(0).into_iter().filter(|key| *key >= FIRST_LASTING).count();
        if found as u64 != filler_rows {
            return violation(LASTING_ROWS, format!("`lists` has {found} of {filler_rows}"));
        }
        let parents = self.parents.numbers(0);
        if let Some(id) = self.children.numbers(1).iter().find(|id| !parents.contains(id)) {
            return violation(CONSTRAINTS, format!("the parent {id} of a child does not exist"));
        }
        if let Some(tag) = first_repeated(self.children.numbers(2)) {
            return violation(CONSTRAINTS, format!("two children have the tag {tag}"));
        }
        if let Some(number) = first_repeated(self.tickets.numbers(1)) {
            return violation(EXCLUSION, format!("two tickets have the number {number}"));
        }
        Ok(())
    }
}

/// Returns the first column and another one of each row, in the order of the first.
fn keys_with(answer: &Answer, column: usize) -> Vec<(u64, u64)> {
    let mut pairs = Vec::from_iter(answer.numbers(0).into_iter().zip(answer.numbers(column)));
    pairs.sort_unstable();
    pairs
}

fn first_repeated(numbers: Vec<u64>) -> Option<u64> {
    let mut seen = BTreeSet::new();
    numbers.into_iter().find(|number| !seen.insert(*number))
}
