//! One terminal's connection. Joined statements are pipelined in their order, so each transaction
//! but New-Order takes one round trip.
//!
//! In PostgreSQL, a serializable transaction that waits for a row's lock fails when the holder
//! commits. So writers of one hot row queue for an advisory lock, before they take their snapshot.

use std::{array, cell::Cell};

use futures_util::future::{try_join, try_join3};
use palisade_load::Cause;
use tokio_postgres::{Client, Error, Row, Statement, error::SqlState};

use super::{
    columns::Columns,
    new_order,
    server::connect,
    statements::{Params, Statements},
};
use crate::spec::{
    CustomerChoice, Delivery, Id, Input, OrderStatus, OrderStatusOutput, Output, Payment,
    PaymentOutput, StockLevel, Transactions,
};

/// The advisory locks of a warehouse. New-Order takes the id of its district.
const PAYMENTS: Id = 0;
const DELIVERIES: Id = -1;

const CONFLICTS: [SqlState; 2] =
    [SqlState::T_R_SERIALIZATION_FAILURE, SqlState::T_R_DEADLOCK_DETECTED];

pub struct Session {
    client: Client,
    sql: Statements,
}

impl Transactions for Session {
    async fn execute(&self, input: &Input, aborts: &Cell<u32>) -> Result<Output, Cause> {
        let Self { client, sql } = self;
        loop {
            let error = match self.try_once(input).await {
                Ok(output) => return Ok(output),
                Err(error) => error,
            };
            let release = try_join(client.execute(&sql.rollback, &[]), sql.unlock(client));
            let released = release.await;
            match error.downcast_ref().and_then(Error::as_db_error) {
                Some(cause) if CONFLICTS.contains(cause.code()) => aborts.update(|it| it + 1),
                Some(cause) => return Err(cause.clone().into()),
                None => return Err(error),
            }
            released?;
        }
    }
}

impl Session {
    pub(super) async fn connect(server: &str, queues: bool) -> Result<Self, Error> {
        let client = connect(server).await?;
        Ok(Self { sql: Statements::prepare(&client, queues).await?, client })
    }

    async fn try_once(&self, input: &Input) -> Result<Output, Cause> {
        match input {
            Input::NewOrder(input) => {
                Ok(Output::NewOrder(new_order::run(&self.client, &self.sql, input).await?))
            }
            Input::Payment(input) => self.payment(input).await,
            Input::OrderStatus(input) => self.order_status(input).await,
            Input::Delivery(input) => self.delivery(input).await,
            Input::StockLevel(input) => self.stock_level(input).await,
        }
    }

    async fn payment(&self, input: &Payment) -> Result<Output, Cause> {
        let Payment { warehouse, district, amount, date, .. } = input;
        let (c_w, c_d) = (&input.customer_warehouse, &input.customer_district);
        let ((id, name), note) = (id_or_name(&input.customer), input.note());
        let params: &Params = &[c_w, c_d, &id, &name, warehouse, district, amount, date, &note];
        let rows = self.write(&[warehouse, &PAYMENTS], &self.sql.payment, params).await?;
        let mut row = Columns::of(rows.first().ok_or("the paying customer is missing")?);
        Ok(Output::Payment(Box::new(PaymentOutput {
            warehouse: row.site(),
            district: row.site(),
            customer_id: row.key().2,
            customer: row.customer(),
            balance: row.take(),
            data: row.take(),
        })))
    }

    async fn order_status(&self, input: &OrderStatus) -> Result<Output, Cause> {
        let OrderStatus { warehouse, district, customer } = input;
        let (id, name) = id_or_name(customer);
        let rows = self.read(&self.sql.order_status, &[warehouse, district, &id, &name]).await?;
        let mut rows: Vec<_> = rows.iter().map(Columns::of).collect();
        let lines = rows.iter_mut().map(Columns::order_line).collect();
        let mut row = rows.pop().ok_or("the customer's last order is missing")?;
        Ok(Output::OrderStatus(OrderStatusOutput {
            name: array::from_fn(|_| row.take()),
            balance: row.take(),
            order_id: row.take(),
            order: row.order(),
            lines,
        }))
    }

    async fn delivery(&self, input: &Delivery) -> Result<Output, Cause> {
        let Delivery { warehouse, carrier, date, delivered } = input;
        let params: &Params = &[warehouse, carrier, date, &delivered.as_slice()];
        let rows = self.write(&[warehouse, &DELIVERIES], &self.sql.delivery, params).await?;
        Ok(Output::Delivery(array::from_fn(|district| rows[district].get(0))))
    }

    async fn stock_level(&self, input: &StockLevel) -> Result<Output, Cause> {
        let StockLevel { warehouse, district, threshold } = input;
        let rows = self.read(&self.sql.stock_level, &[warehouse, district, threshold]).await?;
        Ok(Output::StockLevel(rows[0].get::<_, i64>(0).try_into()?))
    }

    /// Runs one statement as a transaction, under an advisory lock.
    async fn write(
        &self,
        lock: &Params<'_>,
        statement: &Statement,
        params: &Params<'_>,
    ) -> Result<Vec<Row>, Error> {
        let Self { client, sql } = self;
        let (lock, unlock) = (sql.lock(client, lock), sql.unlock(client));
        Ok(try_join3(lock, client.query(statement, params), unlock).await?.1)
    }

    /// Runs one statement as a read-only transaction, which causes fewer conflicts.
    async fn read(&self, statement: &Statement, params: &Params<'_>) -> Result<Vec<Row>, Error> {
        let Self { client, sql } = self;
        let [begin, commit] = [&sql.begin_read_only, &sql.commit].map(|it| client.execute(it, &[]));
        Ok(try_join3(begin, client.query(statement, params), commit).await?.1)
    }
}

fn id_or_name(customer: &CustomerChoice) -> (Option<Id>, Option<&str>) {
    match customer {
        CustomerChoice::Id(id) => (Some(*id), None),
        CustomerChoice::LastName(name) => (None, Some(name)),
    }
}
