//! Passes the rows of a snapshot to an audit.

use palisade::{ClientError, Key, Snapshot, Table, Value};

use super::tables::Tables;
use crate::spec::{Audit, Id};

pub(super) async fn audit_warehouse(
    audit: &mut Audit,
    at: &Snapshot,
    tables: &Tables,
    w: Id,
) -> Result<(), ClientError> {
    scan(at, &tables.warehouse_ytd, |w, ytd| audit.warehouse_ytd(w, ytd)).await?;
    scan(at, &tables.district_ytd, |d, ytd| audit.district_ytd(w, d, ytd)).await?;
    scan(at, &tables.next_order, |d, order| audit.next_order(w, d, order)).await?;
    scan(at, &tables.accounts, |(d, c), row| audit.account((w, d, c), &row)).await?;
    scan(at, &tables.history, |(d, c, _), row| audit.history((w, d, c), &row)).await?;
    scan(at, &tables.orders, |(d, o), row| audit.order((w, d, o), &row)).await?;
    scan(at, &tables.new_orders, |(d, o), ()| audit.new_order((w, d, o))).await?;
    scan(at, &tables.order_lines, |(d, o, _), row| audit.order_line((w, d, o), &row)).await
}

async fn scan<K: Key, V: Value>(
    snapshot: &Snapshot,
    table: &Table<K, V>,
    mut visit: impl FnMut(K, V),
) -> Result<(), ClientError> {
    let mut rows = table.rows_at(snapshot, ..);
    while let Some(row) = rows.next().await {
        let (key, value) = row?;
        visit(key, value);
    }
    Ok(())
}
