//! Passes the rows of one snapshot to the audit.

use std::pin::pin;

use futures_util::TryStreamExt;
use tokio_postgres::Error;

use super::{columns::Columns, server::connect};
use crate::{Consistency, Scale, spec::Audit};

type Visit = fn(&mut Audit, &mut Columns<'_>);

const TABLES: [(&str, Visit); 8] = [
    ("warehouse_ytd", |audit, row| audit.warehouse_ytd(row.take(), row.take())),
    ("district_ytd", |audit, row| audit.district_ytd(row.take(), row.take(), row.take())),
    ("next_order", |audit, row| audit.next_order(row.take(), row.take(), row.take())),
    ("account", |audit, row| audit.account(row.key(), &row.account())),
    ("history", |audit, row| audit.history(row.key(), &row.history())),
    ("orders", |audit, row| audit.order(row.key(), &row.order())),
    ("new_order", |audit, row| audit.new_order(row.key())),
    ("order_line", |audit, row| {
        let (order, _number) = (row.key(), row.take::<i32>());
        audit.order_line(order, &row.order_line());
    }),
];

/// Evaluates the consistency conditions.
pub(super) async fn check(server: &str, scale: Scale) -> Result<Consistency, Error> {
    let (client, mut audit) = (connect(server).await?, Audit::new(scale));
    client.batch_execute("BEGIN ISOLATION LEVEL SERIALIZABLE READ ONLY DEFERRABLE").await?;
    for (table, visit) in TABLES {
        let mut rows = pin!(client.query_raw(&format!("TABLE tpcc.{table}"), [0; 0]).await?);
        while let Some(row) = rows.try_next().await? {
            visit(&mut audit, &mut Columns::of(&row));
        }
    }
    client.batch_execute("COMMIT").await?;
    Ok(audit.finish())
}
