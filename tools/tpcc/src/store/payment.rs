//! Payment (clause 2.5.2). It adds to the totals of warehouse and district without reading them, so
//! payments of different customers do not wait for each other.

use palisade::{Prefix, Transaction};

use super::{
    reads::{Values, middle_customer, required},
    tables::{BY_NAME, InDistrict, Tables, Warehouses},
};
use crate::{
    error::TpccError,
    spec::{Account, Cents, Customer, CustomerChoice, History, Id, Payment, PaymentOutput},
};

const STORED_DATA_CHARS: usize = 500;
const DISPLAYED_DATA_CHARS: usize = 200;

pub(super) async fn run(
    tx: &mut Transaction,
    warehouses: &Warehouses,
    input: &Payment,
) -> Result<PaymentOutput, TpccError> {
    let (home, payer) = (warehouses.of(input.warehouse), warehouses.of(input.customer_warehouse));
    let (customer_id, found) = identify(tx, payer, input).await?;
    let key = (input.customer_district, customer_id);
    let sites = [home.warehouse.key(input.warehouse), home.districts.key(input.district)];
    let constant = sites.into_iter().chain(found.is_none().then(|| payer.customers.key(key)));
    let mut values = Values::new(tx.get_many_mixed(constant, [payer.accounts.key(key)]).await?);
    let (warehouse, district) = (values.row(&home.warehouse)?, values.row(&home.districts)?);
    let customer = found.map_or_else(|| values.row(&payer.customers), Ok)?;
    let account = values.row(&payer.accounts)?;

    let data = if customer.has_bad_credit() {
        Some(note_payment(tx, payer, customer_id, input).await?)
    } else {
        None
    };
    let history = input.history(&warehouse, &district);
    let balance = book(tx, payer, key, account, &history).await?;
    tx.add(home.warehouse_ytd.key(input.warehouse), input.amount)?;
    tx.add(home.district_ytd.key(input.district), input.amount)?;
    Ok(PaymentOutput { warehouse, district, customer_id, customer, balance, data })
}

/// Returns the customer's id, with the row if a search by name has read it.
async fn identify(
    tx: &mut Transaction,
    tables: &Tables,
    input: &Payment,
) -> Result<(Id, Option<Customer>), TpccError> {
    match &input.customer {
        CustomerChoice::Id(id) => Ok((*id, None)),
        CustomerChoice::LastName(name) => {
            let namesakes = BY_NAME.range(Prefix((input.customer_district, name)));
            let (id, row) =
                middle_customer(tables, tables.customers.rows_in(tx, namesakes)).await?;
            Ok((id, Some(row)))
        }
    }
}

/// Returns the displayed part of the new `C_DATA`.
async fn note_payment(
    tx: &mut Transaction,
    tables: &Tables,
    customer: Id,
    input: &Payment,
) -> Result<String, TpccError> {
    let (table, key) = (&tables.customer_data, (input.customer_district, customer));
    let old = required(table.get_for_update(tx, key).await?, table)?;
    let data = format!("{customer}{}{old}", input.note());
    let first = |chars| data.chars().take(chars).collect::<String>();
    table.put_in(tx, key, &first(STORED_DATA_CHARS)).await?;
    Ok(first(DISPLAYED_DATA_CHARS))
}

/// Returns the new balance.
async fn book(
    tx: &mut Transaction,
    tables: &Tables,
    key @ (district, customer): InDistrict,
    mut account: Account,
    history: &History,
) -> Result<Cents, TpccError> {
    account.balance -= history.amount;
    account.ytd_payment += history.amount;
    account.payment_count += 1;
    tables.accounts.put_in(tx, key, &account).await?;
    tables.history.put_in(tx, (district, customer, account.payment_count), history).await?;
    Ok(account.balance)
}
