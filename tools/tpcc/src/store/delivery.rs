//! Delivery in one district (clause 2.7.4.2).

use palisade::Transaction;

use super::{
    reads::{Values, required},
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
    let lines = (1..=order.line_count).map(|number| (district, id, number));
    let line_keys = lines.clone().map(|key| tables.order_lines.key(key));
    let keys = [tables.accounts.key(customer)].into_iter().chain(line_keys);
    let mut values = Values::new(tx.get_many_for_update(keys).await?);
    let mut account = values.row(&tables.accounts)?;
    for key in lines {
        let mut line = values.row(&tables.order_lines)?;
        line.delivery_date = Some(input.date);
        account.balance += line.amount;
        tables.order_lines.put_in(tx, key, &line).await?;
    }
    account.delivery_count += 1;
    Ok(tables.accounts.put_in(tx, customer, &account).await?)
}
