//! New-Order (clause 2.4.2) in three round trips: one reads, one checks that the order's id is
//! free, and one commits.

use std::mem;

use palisade::{ClientError, Transaction};

use super::{reads::Values, tables::Warehouses};
use crate::{
    error::TpccError,
    spec::{NewOrder, NewOrderOutput, Offer, OrderHeader, Placed},
};

/// Why a New-Order does not commit.
pub(super) enum Rollback {
    InvalidItem(NewOrderOutput),
    Failed(TpccError),
}

impl From<ClientError> for Rollback {
    fn from(error: ClientError) -> Self {
        Self::Failed(error.into())
    }
}

pub(super) async fn run(
    tx: &mut Transaction,
    warehouses: &Warehouses,
    input: &NewOrder,
) -> Result<NewOrderOutput, Rollback> {
    let (constant, locked) = read(tx, warehouses, input).await?;
    let placed = place(warehouses, input, constant, locked).map_err(Rollback::Failed)?;
    // An invalid order does the work for its valid items too (clause 2.4.2.3).
    write(tx, warehouses, input, &placed).await?;
    match placed.output.total {
        Some(_) => Ok(placed.output),
        None => Err(Rollback::InvalidItem(placed.output)),
    }
}

/// Returns the constant rows, and those that the order changes.
async fn read(
    tx: &mut Transaction,
    warehouses: &Warehouses,
    input: &NewOrder,
) -> Result<(Values, Values), ClientError> {
    let home = warehouses.of(input.warehouse);
    let header = [
        home.warehouse.key(input.warehouse),
        home.districts.key(input.district),
        home.customers.key((input.district, input.customer)),
    ];
    let lines = input.items.iter().flat_map(|it| {
        [home.items.key(it.item), warehouses.of(it.supply_warehouse).stock_info.key(it.item)]
    });
    let stock = input.items.iter().map(|it| warehouses.of(it.supply_warehouse).stock.key(it.item));
    let changing = [home.next_order.key(input.district)].into_iter().chain(stock);
    let mut constant = tx.get_many_mixed(header.into_iter().chain(lines), changing).await?;
    let locked = constant.split_off(constant.len() - 1 - input.items.len());
    Ok((Values::new(constant), Values::new(locked)))
}

fn place(
    warehouses: &Warehouses,
    input: &NewOrder,
    mut constant: Values,
    mut locked: Values,
) -> Result<Placed, TpccError> {
    let home = warehouses.of(input.warehouse);
    let (warehouse, district) = (constant.row(&home.warehouse)?, constant.row(&home.districts)?);
    let customer = constant.row(&home.customers)?;
    let header = OrderHeader {
        order: locked.row(&home.next_order)?,
        warehouse_tax: warehouse.tax,
        district_tax: district.tax,
        last_name: customer.last,
        credit: customer.credit,
        discount: customer.discount,
    };
    let mut offers = Vec::new();
    for wanted in &input.items {
        let Some(item) = constant.optional(&home.items)? else { break };
        let supplier = warehouses.of(wanted.supply_warehouse);
        let (mut info, stock) = (constant.row(&supplier.stock_info)?, locked.row(&supplier.stock)?);
        let district_info = mem::take(&mut info.district_info[input.district as usize - 1]);
        offers.push(Offer { item, stock, district_info, stock_data: info.data });
    }
    Ok(input.place(header, offers))
}

async fn write(
    tx: &mut Transaction,
    warehouses: &Warehouses,
    input: &NewOrder,
    placed: &Placed,
) -> Result<(), ClientError> {
    let home = warehouses.of(input.warehouse);
    let (district, order) = (input.district, placed.output.header.order);
    home.next_order.put_in(tx, district, &(order + 1)).await?;
    home.orders.insert_in(tx, (district, order), &placed.order).await?;
    home.new_orders.put_in(tx, (district, order), &()).await?;
    for (number, line) in (1..).zip(&placed.output.lines) {
        home.order_lines.put_in(tx, (district, order, number), &line.row).await?;
    }
    for (&(supplier, item), stock) in &placed.stock {
        warehouses.of(supplier).stock.put_in(tx, item, stock).await?;
    }
    Ok(())
}
