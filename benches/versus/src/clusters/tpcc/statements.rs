//! The prepared statements of a connection.

use tokio_postgres::{Client, Error, Statement, types::ToSql};

pub(super) type Params<'a> = [&'a (dyn ToSql + Sync)];

/// Each statement is planned once, as lookups in indexes. A sequential scan, even of ten rows,
/// would take a predicate lock on its whole table.
const SETTINGS: &str = "
SET search_path = tpcc;
SET default_transaction_isolation = serializable;
SET plan_cache_mode = force_generic_plan;
SET enable_seqscan = off;
SET enable_bitmapscan = off;
SET enable_hashjoin = off;
SET enable_mergejoin = off;
SET max_parallel_workers_per_gather = 0;
SET jit = off;
";

pub(super) struct Statements {
    pub(super) begin: Statement,
    pub(super) begin_read_only: Statement,
    pub(super) commit: Statement,
    pub(super) rollback: Statement,
    pub(super) lock: Statement,
    pub(super) unlock: Statement,
    pub(super) order_header: Statement,
    pub(super) offers: Statement,
    pub(super) insert_order: Statement,
    pub(super) update_stock: Statement,
    pub(super) payment: Statement,
    pub(super) order_status: Statement,
    pub(super) delivery: Statement,
    pub(super) stock_level: Statement,
}

impl Statements {
    pub(super) async fn prepare(client: &Client) -> Result<Self, Error> {
        client.batch_execute(SETTINGS).await?;
        let of_customer =
            async |rest| client.prepare(&[include_str!("sql/customer.sql"), rest].concat()).await;
        Ok(Self {
            begin: client.prepare("BEGIN").await?,
            begin_read_only: client.prepare("BEGIN READ ONLY").await?,
            commit: client.prepare("COMMIT").await?,
            rollback: client.prepare("ROLLBACK").await?,
            lock: client.prepare("SELECT pg_advisory_lock($1::int, $2::int)").await?,
            unlock: client.prepare("SELECT pg_advisory_unlock_all()").await?,
            order_header: client.prepare(include_str!("sql/order_header.sql")).await?,
            offers: client.prepare(include_str!("sql/offers.sql")).await?,
            insert_order: client.prepare(include_str!("sql/insert_order.sql")).await?,
            update_stock: client.prepare(include_str!("sql/update_stock.sql")).await?,
            payment: of_customer(include_str!("sql/payment.sql")).await?,
            order_status: of_customer(include_str!("sql/order_status.sql")).await?,
            delivery: client.prepare(include_str!("sql/delivery.sql")).await?,
            stock_level: client.prepare(include_str!("sql/stock_level.sql")).await?,
        })
    }
}
