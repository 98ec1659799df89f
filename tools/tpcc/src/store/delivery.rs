//! Delivery in one district (clause 2.7.4.2).

use palisade::{Prefix, Transaction};

use super::{
    reads::required,
    tables::{InDistrict, Tables},
};
use crate::{
    error::TpccError,
    spec::{Delivery, Id, Order},
};

/// Returns the delivered order, or `None` if the district has no new one.
pub(super) async fn run(
    tx: &mut Transaction,
    tables: &Tables,
    district: Id,
    input: &Delivery,
) -> Result<Option<Id>, TpccError> {
    let new = (district, input.delivered[district as usize - 1] + 1)..=(district, Id::MAX);
    let Some((key, ())) = tables.new_orders.rows_for_update(tx, new).first().await? else {
        return Ok(None);
    };
    tables.new_orders.delete_in(tx, key).await?;
    let order = required(tables.orders.get_for_update(tx, key).await?, &tables.orders)?;
    tables.orders.put_in(tx, key, &Order { carrier: Some(input.carrier), ..order }).await?;
    charge(tx, tables, key, &order, input).await?;
    Ok(Some(key.1))
}

/// Dates the lines of an order, and adds their amounts to the customer's balance.
async fn charge(
    tx: &mut Transaction,
    tables: &Tables,
    (district, id): InDistrict,
    order: &Order,
    input: &Delivery,
) -> Result<(), TpccError> {
    let customer = (district, order.customer);
    let lines = tables.order_lines.rows_for_update(tx, Prefix((district, id))).all().await?;
    let account = tables.accounts.get_for_update(tx, customer).await?;
    let mut account = required(account, &tables.accounts)?;
    for (key, mut line) in lines {
        line.delivery_date = Some(input.date);
        account.balance += line.amount;
        tables.order_lines.put_in(tx, key, &line).await?;
    }
    account.delivery_count += 1;
    Ok(tables.accounts.put_in(tx, customer, &account).await?)
}
