//! Checks that each valid index is used, and finds the same rows as a scan of its table.
//!
//! The catalog names the indexes, and `reads.sql` checks the catalog. Each condition runs twice: as
//! it is, and within a `CASE`, which no index serves.

use tokio_postgres::Client;

use super::{answer, rows};

/// The most keys of an index that are looked up one by one.
const MAX_LOOKUPS: usize = 12;

struct Index {
    name: String,
    table: String,
    /// Its columns and expressions.
    keys: Vec<String>,
    /// `true` unless the index is partial.
    predicate: String,
}

/// Checks all valid indexes of a database.
pub(crate) async fn assert_agree_with_tables(client: &Client) {
    // A planner that knows the sizes would scan these small tables.
    client.batch_execute("SET enable_seqscan = off").await.unwrap();
    let listing = "
        SELECT relname::text, indrelid::regclass::text,
            ARRAY(SELECT pg_get_indexdef(indexrelid, key, true)
                FROM generate_series(1, indnatts) AS key ORDER BY key),
            coalesce(pg_get_expr(indpred, indrelid), 'true')
        FROM pg_index JOIN pg_class ON pg_class.oid = indexrelid
        WHERE indisvalid AND relnamespace <> 'pg_catalog'::regnamespace";
    let indexes = client.query(listing, &[]).await.unwrap();
    assert!(!indexes.is_empty());
    for row in indexes {
        let index =
            Index { name: row.get(0), table: row.get(1), keys: row.get(2), predicate: row.get(3) };
        index.assert_agrees_with_table(client).await;
    }
    client.batch_execute("RESET enable_seqscan").await.unwrap();
}

impl Index {
    async fn assert_agrees_with_table(&self, client: &Client) {
        let Self { name, table, keys, predicate } = self;
        let (list, in_table) = (keys.join(", "), without_index(predicate));
        let entries = format!("SELECT {list} FROM {table} WHERE {in_table} ORDER BY 1");
        let entries = rows(client, &entries).await.expect(name);
        // This span has all entries whose first key is not NULL.
        let whole = comparison(&keys[0], ">=", entries.first().expect(name)[0].as_deref());
        self.assert_finds_rows(client, &whole).await;
        for entry in entries.iter().step_by(entries.len().div_ceil(MAX_LOOKUPS)) {
            let parts = keys.iter().zip(entry);
            let parts = parts.map(|(key, value)| comparison(key, "=", value.as_deref()));
            self.assert_finds_rows(client, &Vec::from_iter(parts).join(" AND ")).await;
        }
    }

    async fn assert_finds_rows(&self, client: &Client, condition: &str) {
        let Self { name, table, predicate, .. } = self;
        let condition = format!("{condition} AND ({predicate})");
        let by_index = format!("SELECT * FROM {table} WHERE {condition}");
        let plan = answer(client, &format!("EXPLAIN {by_index}")).await.join("\n");
        assert!(plan.split_whitespace().any(|word| word == name), "{name}: {by_index}\n{plan}");

        let by_table = format!("SELECT * FROM {table} WHERE {}", without_index(&condition));
        let mut found = rows(client, &by_index).await.expect(name);
        let mut expected = rows(client, &by_table).await.expect(name);
        found.sort();
        expected.sort();
        assert!(!expected.is_empty(), "{by_table}");
        assert_eq!(found, expected, "{name}: {by_index}");
    }
}

fn without_index(condition: &str) -> String {
    format!("CASE WHEN {condition} THEN 1 END = 1")
}

fn comparison(key: &str, operator: &str, value: Option<&str>) -> String {
    match value {
        Some(text) => format!("({key}) {operator} '{}'", text.replace('\'', "''")),
        None => format!("({key}) IS NULL"),
    }
}
