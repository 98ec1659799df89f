//! Order-Status and Stock-Level (clauses 2.6.2 and 2.8.2), which read a snapshot without locks.

use std::collections::BTreeSet;

use futures_util::future::try_join;
use palisade::{Prefix, Snapshot};

use super::{
    reads::{middle_customer, required},
    tables::{BY_CUSTOMER, BY_NAME, Tables},
};
use crate::{
    error::TpccError,
    spec::{CustomerChoice, Id, OrderStatus, OrderStatusOutput, StockLevel},
};

const RECENT_ORDERS: Id = 20;

pub(super) async fn order_status(
    snapshot: &Snapshot,
    tables: &Tables,
    input: &OrderStatus,
) -> Result<OrderStatusOutput, TpccError> {
    let Tables { customers, accounts, orders, order_lines, .. } = tables;
    let district = input.district;
    let (id, customer) = match &input.customer {
        &CustomerChoice::Id(id) => {
            (id, required(customers.get_at(snapshot, (district, id)).await?, customers)?)
        }
        CustomerChoice::LastName(name) => {
            let namesakes = BY_NAME.range(Prefix((district, name)));
            middle_customer(tables, customers.rows_at(snapshot, namesakes)).await?
        }
    };
    let newest = orders.rows_at(snapshot, BY_CUSTOMER.equal_to((district, id))).backward().first();
    let (newest, account) = try_join(newest, accounts.get_at(snapshot, (district, id))).await?;
    let ((_, order_id), order) = required(newest, orders)?;
    let lines = order_lines.rows_at(snapshot, Prefix((district, order_id))).all().await?;
    Ok(OrderStatusOutput {
        name: [customer.first, customer.middle, customer.last],
        balance: required(account, accounts)?.balance,
        order_id,
        order,
        lines: lines.into_iter().map(|(_, line)| line).collect(),
    })
}

pub(super) async fn stock_level(
    snapshot: &Snapshot,
    tables: &Tables,
    input: &StockLevel,
) -> Result<usize, TpccError> {
    let district = input.district;
    let next = required(tables.next_order.get_at(snapshot, district).await?, &tables.next_order)?;
    let recent = (district, next - RECENT_ORDERS, 0)..(district, next, 0);
    let lines = tables.order_lines.rows_at(snapshot, recent).all().await?;
    let items: BTreeSet<_> = lines.iter().map(|(_, line)| line.item).collect();
    let mut low = 0;
    for stock in tables.stock.get_many_at(snapshot, items).await? {
        low += usize::from(required(stock, &tables.stock)?.quantity < input.threshold);
    }
    Ok(low)
}
