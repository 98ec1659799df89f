//! The tables of the workload, and changes of them that keep its statements valid.
//!
//! Each change can be repeated, and keeps all rows and all constraints.

use super::{
    connection::{Connection, Result},
    counters, queues,
};

/// Rows that never change have their keys or their tags from here on, above those of all others.
pub(super) const FIRST_LASTING: u64 = 1_000_000;

const CREATE_LISTS: &str = "CREATE TABLE IF NOT EXISTS lists \
    (k int PRIMARY KEY, v text NOT NULL, last int NOT NULL, bucket int NOT NULL)";

const TABLES: [&str; 4] = [
    CREATE_LISTS,
    "CREATE TABLE IF NOT EXISTS parents (id int PRIMARY KEY)",
    "CREATE TABLE IF NOT EXISTS children (id serial PRIMARY KEY, \
        parent int NOT NULL CONSTRAINT children_parent REFERENCES parents, \
        tag int NOT NULL CONSTRAINT children_tag UNIQUE)",
    "CREATE TABLE IF NOT EXISTS tickets (id int PRIMARY KEY, number int NOT NULL)",
];

const DROP_FOREIGN_KEY: &str = "ALTER TABLE children DROP CONSTRAINT children_parent";
const DROP_UNIQUE_KEY: &str = "ALTER TABLE children DROP CONSTRAINT children_tag";

/// The statements of each change form one transaction.
const CHANGES: &[&[&str]] = &[
    &["CREATE INDEX IF NOT EXISTS lists_bucket ON lists (bucket)"],
    &["CREATE INDEX CONCURRENTLY IF NOT EXISTS lists_bucket ON lists (bucket)"],
    &["CREATE UNIQUE INDEX CONCURRENTLY IF NOT EXISTS lists_last ON lists (last)"],
    &["DROP INDEX IF EXISTS lists_last", "CREATE UNIQUE INDEX lists_last ON lists (last)"],
    &["DROP INDEX IF EXISTS lists_bucket"],
    &["DROP INDEX IF EXISTS lists_last"],
    &["REINDEX TABLE CONCURRENTLY lists"],
    &["REINDEX INDEX CONCURRENTLY children_tag"],
    &["REINDEX TABLE children", "REINDEX TABLE lists"],
    &["ALTER TABLE lists ADD COLUMN IF NOT EXISTS extra int NOT NULL DEFAULT 7"],
    &["ALTER TABLE lists DROP COLUMN IF EXISTS extra"],
    &["ALTER TABLE lists ALTER COLUMN last TYPE bigint"],
    &[
        "ALTER TABLE lists RENAME TO old_lists",
        CREATE_LISTS,
        "INSERT INTO lists SELECT k, v, last, bucket FROM old_lists",
        "DROP TABLE old_lists",
    ],
    &[
        "CREATE TABLE saved AS SELECT k, v, last, bucket FROM lists",
        "TRUNCATE lists",
        "INSERT INTO lists (k, v, last, bucket) SELECT * FROM saved",
        "DROP TABLE saved",
    ],
    &[
        "SAVEPOINT s",
        "DROP TABLE lists",
        "TRUNCATE children",
        "ROLLBACK TO s",
        "CREATE INDEX IF NOT EXISTS lists_bucket ON lists (bucket)",
    ],
    &[
        DROP_FOREIGN_KEY,
        "ALTER TABLE children ADD CONSTRAINT children_parent FOREIGN KEY (parent) \
            REFERENCES parents ON DELETE CASCADE",
    ],
    &[
        DROP_FOREIGN_KEY,
        "ALTER TABLE children ADD CONSTRAINT children_parent FOREIGN KEY (parent) \
            REFERENCES parents DEFERRABLE INITIALLY DEFERRED",
    ],
    &[DROP_UNIQUE_KEY, "ALTER TABLE children ADD CONSTRAINT children_tag UNIQUE (tag)"],
    // Each of the following changes gives the database the tagged format of descriptors.
    &[DROP_UNIQUE_KEY, "ALTER TABLE children ADD CONSTRAINT children_tag UNIQUE (tag) DEFERRABLE"],
    &[
        DROP_UNIQUE_KEY,
        "ALTER TABLE children ADD CONSTRAINT children_tag UNIQUE (tag) INITIALLY DEFERRED",
    ],
    &[
        "DROP DOMAIN IF EXISTS positive CASCADE",
        "DROP TYPE IF EXISTS pair CASCADE",
        "CREATE DOMAIN positive AS int NOT NULL DEFAULT 1 CHECK (VALUE > 0)",
        "CREATE TYPE pair AS (a int, b text)",
        "ALTER TABLE lists ADD COLUMN amount positive, ADD COLUMN parts pair DEFAULT '(1,x)'",
    ],
    &["ALTER TABLE lists SET (hash_buckets = 3)", "ALTER TABLE parents SET (hash_buckets = 2)"],
    &["ALTER TABLE lists RESET (hash_buckets)", "ALTER INDEX children_tag SET (hash_buckets = 4)"],
    &["CREATE INDEX CONCURRENTLY IF NOT EXISTS lists_bucket ON lists (bucket) \
        WITH (hash_buckets = 2)"],
    &STORE_NAN,
];

const STORE_NAN: [&str; 3] = [
    "CREATE TABLE unbounded (amount numeric)",
    "INSERT INTO unbounded VALUES ('NaN')",
    "DROP TABLE unbounded",
];

pub(super) async fn create_tables(connection: &mut Connection) -> Result<()> {
    run_as_transaction(connection, &[&TABLES[..], &queues::TABLES].concat()).await?;
    if connection.workload.has_counters {
        run_as_transaction(connection, &counters::TABLES).await?;
    }
    if connection.workload.has_only_planned_changes {
        // A later change of the format would lock all tables, unknown to the model of waits.
        run_as_transaction(connection, &STORE_NAN).await?;
    }
    if connection.workload.honours_isolation {
        let text = "ALTER DATABASE postgres SET default_transaction_isolation = 'read committed'";
        connection.run(text, &[]).await?;
    }
    connection
        .run("INSERT INTO parents VALUES ($1) ON CONFLICT DO NOTHING", &[&FIRST_LASTING])
        .await?;
    let text = "INSERT INTO lists SELECT k, k, k, k FROM generate_series($1::int, $2::int) AS k \
        ON CONFLICT DO NOTHING";
    let last_key = FIRST_LASTING + connection.workload.filler_rows - 1;
    connection.run(text, &[&FIRST_LASTING, &last_key]).await.map(drop)
}

/// Makes a random change.
pub(super) async fn change(connection: &mut Connection) -> Result<()> {
    let statements = connection.random.choice(CHANGES).expect("there are some");
    run_as_transaction(connection, statements).await?;
    connection.workload.count(|counts| counts.schema_changes += 1);
    Ok(())
}

async fn run_as_transaction(connection: &mut Connection, statements: &[&str]) -> Result<()> {
    if let [lone] = statements {
        return connection.run(lone, &[]).await.map(drop);
    }
    connection.run("BEGIN", &[]).await?;
    let result = run_all(connection, statements).await;
    connection.end_block(result).await
}

async fn run_all(connection: &mut Connection, statements: &[&str]) -> Result<()> {
    for statement in statements {
        connection.run(statement, &[]).await?;
    }
    Ok(())
}
