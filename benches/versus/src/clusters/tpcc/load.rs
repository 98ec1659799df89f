//! Loads a population with binary `COPY`, and builds the indexes afterwards.

use std::pin::pin;

use palisade_tpcc::{
    Population,
    spec::{Account, Address, Customer, History, Id, Order, OrderLine, Stock},
};
use tokio_postgres::{Client, Error, binary_copy::BinaryCopyInWriter, types::ToSql};

use crate::clusters::postgres::connect;

type Values<'a> = Vec<Box<dyn ToSql + Sync + 'a>>;

macro_rules! values {
    ($($value:expr),*) => { vec![$(Box::new($value) as Box<dyn ToSql + Sync>),*] };
}

/// Replaces the schema `tpcc`.
pub(crate) async fn load(server: &str, population: &Population) -> anyhow::Result<()> {
    let loader = Loader { client: connect(server).await?, population: *population };
    loader.client.batch_execute("SET search_path = tpcc").await?;
    loader.client.batch_execute(include_str!("sql/tables.sql")).await?;
    let items = population.items().map(|(i, it)| values![i, it.image, it.name, it.price, it.data]);
    loader.copy("item", items).await?;
    for w in population.scale.warehouse_ids() {
        loader.warehouse(w).await?;
    }
    for (w, d) in population.scale.districts() {
        loader.district(w, d).await?;
        loader.customers(w, d).await?;
        loader.orders(w, d).await?;
    }
    // No checkpoint follows: a short run would then log a full image of most pages that it changes.
    for statements in [include_str!("sql/indexes.sql"), "VACUUM ANALYZE"] {
        loader.client.batch_execute(statements).await?;
    }
    Ok(())
}

struct Loader {
    client: Client,
    population: Population,
}

impl Loader {
    async fn warehouse(&self, w: Id) -> Result<(), Error> {
        let site = self.population.warehouse(w);
        let row = with_address(values![w, site.name, site.tax], &site.address);
        self.copy("warehouse", [row]).await?;
        self.copy("warehouse_ytd", [values![w, self.population.warehouse_ytd()]]).await?;
        let stock = self.population.stock(w).map(|(i, (stock, _))| {
            let Stock { quantity, ytd, order_count, remote_count } = stock;
            values![w, i, quantity, ytd, order_count, remote_count]
        });
        self.copy("stock", stock).await?;
        let infos = self.population.stock(w);
        let infos = infos.map(|(i, (_, it))| values![w, i, Vec::from(it.district_info), it.data]);
        self.copy("stock_info", infos).await
    }

    async fn district(&self, w: Id, d: Id) -> Result<(), Error> {
        let site = self.population.district(w, d);
        let row = with_address(values![w, d, site.name, site.tax], &site.address);
        self.copy("district", [row]).await?;
        self.copy("district_ytd", [values![w, d, self.population.district_ytd()]]).await?;
        self.copy("next_order", [values![w, d, self.population.next_order()]]).await
    }

    async fn customers(&self, w: Id, d: Id) -> Result<(), Error> {
        let all: Vec<_> = self.population.customers(w, d).collect();
        let customers = all.iter().map(|(c, it)| {
            let Customer {
                first,
                middle,
                last,
                address,
                phone,
                since,
                credit,
                credit_limit,
                discount,
            } = &it.customer;
            let row =
                values![w, d, c, first, middle, last, phone, since, credit, credit_limit, discount];
            with_address(row, address)
        });
        self.copy("customer", customers).await?;
        let accounts = all.iter().map(|(c, it)| {
            let Account { balance, ytd_payment, payment_count, delivery_count } = it.account;
            values![w, d, c, balance, ytd_payment, payment_count, delivery_count]
        });
        self.copy("account", accounts).await?;
        let history = all.iter().map(|(c, it)| {
            let History { warehouse, district, date, amount, data } = &it.history;
            values![w, d, c, warehouse, district, date, amount, data]
        });
        self.copy("history", history).await?;
        self.copy("customer_data", all.iter().map(|(c, it)| values![w, d, c, &it.data])).await
    }

    async fn orders(&self, w: Id, d: Id) -> Result<(), Error> {
        let (mut orders, mut order_lines) = (Vec::new(), Vec::new());
        for (o, (order, lines)) in self.population.orders(w, d) {
            let Order { customer, entry_date, carrier, line_count, is_all_local } = order;
            orders.push(values![w, d, o, customer, entry_date, carrier, line_count, is_all_local]);
            for (number, line) in (1..).zip(lines) {
                let OrderLine { item, quantity, amount, district_info: info, .. } = line;
                let (from, date) = (line.supply_warehouse, line.delivery_date);
                order_lines
                    .push(values![w, d, o, number, item, from, date, quantity, amount, info]);
            }
        }
        self.copy("orders", orders).await?;
        self.copy("order_line", order_lines).await?;
        self.copy("new_order", self.population.new_orders().map(|o| values![w, d, o])).await
    }

    async fn copy<'a>(
        &self,
        table: &str,
        rows: impl IntoIterator<Item = Values<'a>>,
    ) -> Result<(), Error> {
        let select = self.client.prepare(&format!("TABLE {table}")).await?;
        let types: Vec<_> = select.columns().iter().map(|it| it.type_().clone()).collect();
        let sink = self.client.copy_in(&format!("COPY {table} FROM STDIN BINARY")).await?;
        let mut writer = pin!(BinaryCopyInWriter::new(sink, &types));
        for row in rows {
            writer.as_mut().write_raw(row).await?;
        }
        writer.finish().await.map(drop)
    }
}

fn with_address<'a>(mut row: Values<'a>, address: &'a Address) -> Values<'a> {
    let Address { street_1, street_2, city, state, zip } = address;
    row.extend(values![street_1, street_2, city, state, zip]);
    row
}
