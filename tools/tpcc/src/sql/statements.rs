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
    lock: Statement,
    unlock: Statement,
    /// False if those two are not sent.
    queues: bool,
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
    pub(super) async fn lock(&self, client: &Client, key: &Params<'_>) -> Result<u64, Error> {
        if self.queues { client.execute(&self.lock, key).await } else { Ok(0) }
    }

    pub(super) async fn unlock(&self, client: &Client) -> Result<u64, Error> {
        if self.queues { client.execute(&self.unlock, &[]).await } else { Ok(0) }
    }

    pub(super) async fn prepare(client: &Client, queues: bool) -> Result<Self, Error> {
        client.batch_execute(SETTINGS).await?;
        let of_customer =
            async |rest| client.prepare(&[include_str!("texts/customer.sql"), rest].concat()).await;
        Ok(Self {
            begin: client.prepare("BEGIN").await?,
            begin_read_only: client.prepare("BEGIN READ ONLY").await?,
            commit: client.prepare("COMMIT").await?,
            rollback: client.prepare("ROLLBACK").await?,
            lock: client.prepare("SELECT pg_advisory_lock($1::int, $2::int)").await?,
            unlock: client.prepare("SELECT pg_advisory_unlock_all()").await?,
            queues,
            order_header: client.prepare(include_str!("texts/order_header.sql")).await?,
            offers: client.prepare(include_str!("texts/offers.sql")).await?,
            insert_order: client.prepare(include_str!("texts/insert_order.sql")).await?,
            update_stock: client.prepare(include_str!("texts/update_stock.sql")).await?,
            payment: of_customer(include_str!("texts/payment.sql")).await?,
            order_status: of_customer(include_str!("texts/order_status.sql")).await?,
            delivery: client.prepare(include_str!("texts/delivery.sql")).await?,
            stock_level: client.prepare(include_str!("texts/stock_level.sql")).await?,
        })
    }
}
