//! Transactions that create and drop the same few tables and views side by side.
//!
//! Each statement is valid in any catalog that these transactions can leave, apart from a view of a
//! table that another one has dropped. The check finds two changes that should not have merged.

use super::connection::{Connection, Result};

const CONSISTENT_CATALOG: &str = "each name has one object, and each view has its table";

/// The tables, and also the views.
const NAMES: u8 = 3;

/// The average time for which a transaction stays open after each statement.
const OPEN_US: u64 = 30_000;

const REPEATED_NAMES: &str = "SELECT relname FROM pg_class WHERE relname LIKE 'draft%' \
    GROUP BY relname HAVING count(*) > 1";

const VIEWS_WITHOUT_TABLES: &str = "SELECT relname FROM pg_class WHERE relname LIKE 'draft_view%' \
    AND to_regclass('draft_' || right(relname, 1)) IS NULL";

pub(super) async fn migrate(connection: &mut Connection) -> Result<()> {
    connection.run("BEGIN", &[]).await?;
    let result = change_drafts(connection).await;
    connection.end_block(result).await?;
    for query in [REPEATED_NAMES, VIEWS_WITHOUT_TABLES] {
        let found = connection.run(query, &[]).await?.rows;
        if !found.is_empty() {
            connection.workload.report(CONSISTENT_CATALOG, format!("{query} finds {found:?}"));
        }
    }
    Ok(())
}

async fn change_drafts(connection: &mut Connection) -> Result<()> {
    for _ in 0..connection.random.u8(1..=2) {
        let number = connection.random.u8(..NAMES);
        let text = match connection.random.u8(..3) {
            0 => format!("CREATE TABLE IF NOT EXISTS draft_{number} (id int)"),
            1 => format!("CREATE OR REPLACE VIEW draft_view_{number} AS TABLE draft_{number}"),
            _ => format!("DROP TABLE IF EXISTS draft_{number} CASCADE"),
        };
        connection.run(&text, &[]).await?;
        connection.think(OPEN_US).await;
    }
    Ok(())
}
