//! Reads all tables in one transaction, and compares them with their indexes and constraints.

use std::collections::BTreeSet;

use super::{
    connection::{Connection, Result},
    lists::{Block, all_keys, reads},
    schema::FIRST_FILLER_KEY,
};

const INDEXES: &str = "each index agrees with its table";
const KEPT_ROWS: &str = "the rows that no statement changes stay";
const CONSTRAINTS: &str = "the constraints of SQL hold";
const EXCLUSION: &str = "an advisory lock excludes the commits of other holders";

/// Queries that find all rows of their table, each through another index if that exists.
const LISTS_BY_INDEX: [&str; 2] = [
    "SELECT k FROM lists WHERE last >= 0 ORDER BY last",
    "SELECT k FROM lists WHERE bucket >= 0 ORDER BY bucket",
];
const CHILDREN_BY_INDEX: &str = "SELECT id FROM children WHERE tag >= 0 ORDER BY tag";

struct Finding {
    invariant: &'static str,
    detail: String,
}

/// Its read of all lists joins the history.
pub(super) async fn run(connection: &mut Connection) -> Result<()> {
    let mut block = Block::begin(connection, "BEGIN READ ONLY").await?;
    let result = find_violations(&mut block).await;
    // Only the answers of a transaction that commits must belong together.
    for Finding { invariant, detail } in block.end(result).await? {
        connection.workload.report(invariant, detail);
    }
    connection.workload.count(|counts| counts.audits += 1);
    Ok(())
}

async fn find_violations(block: &mut Block<'_>) -> Result<Vec<Finding>> {
    let connection = &mut *block.connection;
    let lists = connection.run("SELECT k, v FROM lists ORDER BY k", &[]).await?;
    block.steps = reads(all_keys(connection), &lists);
    let children = connection.run("SELECT id, parent, tag FROM children ORDER BY id", &[]).await?;
    let parents = connection.run("SELECT id FROM parents", &[]).await?.numbers(0);
    let tickets = connection.run("SELECT number FROM tickets", &[]).await?.numbers(0);

    let mut findings = Vec::new();
    let mut report = |invariant, detail| findings.push(Finding { invariant, detail });
    connection.run("SET LOCAL enable_seqscan = off", &[]).await?;
    let of_lists = LISTS_BY_INDEX.map(|query| (query, &lists));
    for (query, table) in of_lists.into_iter().chain([(CHILDREN_BY_INDEX, &children)]) {
        let (mut found, expected) =
            (connection.run(query, &[]).await?.numbers(0), table.numbers(0));
        found.sort_unstable();
        if found != expected {
            report(INDEXES, format!("`{query}` finds {found:?}, and the table has {expected:?}"));
        }
    }
    let filler_rows = lists.numbers(0).into_iter().filter(|key| *key >= FIRST_FILLER_KEY).count();
    if filler_rows as u64 != connection.workload.filler_rows {
        report(KEPT_ROWS, format!("`lists` has {filler_rows} of them"));
    }
    if let Some(missing) = children.numbers(1).iter().find(|parent| !parents.contains(parent)) {
        report(CONSTRAINTS, format!("the parent {missing} of a child does not exist"));
    }
    if let Some(tag) = first_repeated(children.numbers(2)) {
        report(CONSTRAINTS, format!("two children have the tag {tag}"));
    }
    if let Some(number) = first_repeated(tickets) {
        report(EXCLUSION, format!("two tickets have the number {number}"));
    }
    Ok(findings)
}

fn first_repeated(numbers: Vec<u64>) -> Option<u64> {
    let mut seen = BTreeSet::new();
    numbers.into_iter().find(|number| !seen.insert(*number))
}
