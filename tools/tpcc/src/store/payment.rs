//! Payment (clause 2.5.2). It adds to the totals of warehouse and district without reading them, so
//! payments of different customers do not wait for each other.

use palisade::{Prefix, Transaction};

use super::{
    reads::{Values, middle_customer, required},
    tables::{BY_NAME, InDistrict, Tables, Warehouses},
};
use crate::{
    error::TpccError,
    spec::{Cents, CustomerChoice, History, Id, Payment, PaymentOutput},
};

const STORED_DATA_CHARS: usize = 500;
const DISPLAYED_DATA_CHARS: usize = 200;

pub(super) async fn run(
    tx: &mut Transaction,
    warehouses: &Warehouses,
    input: &Payment,
) -> Result<PaymentOutput, TpccError> {
    let (home, payer) = (warehouses.of(input.warehouse), warehouses.of(input.customer_warehouse));
    let mut keys = vec![home.warehouse.key(input.warehouse), home.districts.key(input.district)];
    if let CustomerChoice::Id(id) = input.customer {
        keys.push(payer.customers.key((input.customer_district, id)));
    }
    let mut values = Values::new(tx.get_many(keys).await?);
    let (warehouse, district) = (values.row(&home.warehouse)?, values.row(&home.districts)?);
    let (customer_id, customer) = match &input.customer {
        CustomerChoice::Id(id) => (*id, values.row(&payer.customers)?),
        CustomerChoice::LastName(name) => {
            let namesakes = BY_NAME.range(Prefix((input.customer_district, name)));
            middle_customer(payer, payer.customers.rows_in(tx, namesakes)).await?
        }
    };

    let data = if customer.has_bad_credit() {
        Some(note_payment(tx, payer, customer_id, input).await?)
    } else {
        None
    };
    let history = input.history(&warehouse, &district);
    let balance = book(tx, payer, (input.customer_district, customer_id), &history).await?;
    tx.add(home.warehouse_ytd.key(input.warehouse), input.amount)?;
    tx.add(home.district_ytd.key(input.district), input.amount)?;
    Ok(PaymentOutput { warehouse, district, customer_id, customer, balance, data })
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
    history: &History,
) -> Result<Cents, TpccError> {
    let mut account = required(tables.accounts.get_for_update(tx, key).await?, &tables.accounts)?;
    account.balance -= history.amount;
    account.ytd_payment += history.amount;
    account.payment_count += 1;
    tables.accounts.put_in(tx, key, &account).await?;
    tables.history.put_in(tx, (district, customer, account.payment_count), history).await?;
    Ok(account.balance)
}
