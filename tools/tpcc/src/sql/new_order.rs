//! New-Order in two round trips: one reads, and one writes and commits.

use futures_util::future::try_join4;
use tokio_postgres::{Client, Error, Row};

use super::{
    columns::Columns,
    statements::{Params, Statements},
};
use crate::spec::{NewOrder, NewOrderOutput, Offer, Order, OrderHeader, Placed};

pub(super) async fn run(
    client: &Client,
    sql: &Statements,
    input: &NewOrder,
) -> Result<NewOrderOutput, Error> {
    let NewOrder { warehouse, district, customer, items, .. } = input;
    let (suppliers, items): (Vec<_>, Vec<_>) =
        items.iter().map(|it| (it.supply_warehouse, it.item)).unzip();
    let (_, _, first, offers) = try_join4(
        sql.lock(client, &[warehouse, district]),
        client.execute(&sql.begin, &[]),
        client.query_one(&sql.order_header, &[warehouse, district, customer]),
        client.query(&sql.offers, &[district, &suppliers, &items]),
    )
    .await?;
    let placed = input.place(header(&first), offers.iter().map(offer).collect());
    let end = if placed.output.total.is_some() { &sql.commit } else { &sql.rollback };
    try_join4(
        update_stock(client, sql, &placed),
        insert_order(client, sql, input, &placed),
        client.execute(end, &[]),
        sql.unlock(client),
    )
    .await?;
    Ok(placed.output)
}

fn header(row: &Row) -> OrderHeader {
    let mut row = Columns::of(row);
    OrderHeader {
        order: row.take(),
        warehouse_tax: row.take(),
        district_tax: row.take(),
        last_name: row.take(),
        credit: row.take(),
        discount: row.take(),
    }
}

fn offer(row: &Row) -> Offer {
    let mut row = Columns::of(row);
    Offer {
        item: row.item(),
        stock: row.stock(),
        district_info: row.take(),
        stock_data: row.take(),
    }
}

async fn update_stock(client: &Client, sql: &Statements, placed: &Placed) -> Result<u64, Error> {
    let stock = &placed.stock;
    let params: &Params = &[
        &array(stock.keys(), |&(warehouse, _)| warehouse),
        &array(stock.keys(), |&(_, item)| item),
        &array(stock.values(), |it| it.quantity),
        &array(stock.values(), |it| it.ytd),
        &array(stock.values(), |it| it.order_count),
        &array(stock.values(), |it| it.remote_count),
    ];
    client.execute(&sql.update_stock, params).await
}

async fn insert_order(
    client: &Client,
    sql: &Statements,
    input: &NewOrder,
    placed: &Placed,
) -> Result<u64, Error> {
    let Order { customer, entry_date, line_count, is_all_local, .. } = &placed.order;
    let NewOrderOutput { header, lines, .. } = &placed.output;
    let params: &Params = &[
        &input.warehouse,
        &input.district,
        &header.order,
        customer,
        entry_date,
        line_count,
        is_all_local,
        &array(lines, |it| it.row.item),
        &array(lines, |it| it.row.supply_warehouse),
        &array(lines, |it| it.row.quantity),
        &array(lines, |it| it.row.amount),
        &array(lines, |it| &it.row.district_info),
    ];
    client.execute(&sql.insert_order, params).await
}

fn array<R, T>(rows: impl IntoIterator<Item = R>, column: impl Fn(R) -> T) -> Vec<T> {
    rows.into_iter().map(column).collect()
}
