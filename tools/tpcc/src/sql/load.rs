//! Loads a population, and builds the indexes afterwards.

use tokio_postgres::{Client, Error, types::ToSql};

use super::server::connect;
use crate::{
    Population,
    spec::{Account, Address, Customer, History, Id, Order, OrderLine, Stock},
};

type Values<'a> = Vec<Box<dyn ToSql + Sync + 'a>>;

macro_rules! values {
    ($($value:expr),*) => { vec![$(Box::new($value) as Box<dyn ToSql + Sync>),*] };
}

const INSERT_ROWS: usize = 1000;

pub(super) async fn load(server: &str, population: &Population) -> Result<(), Error> {
    let loader = Loader { client: connect(server).await?, population: *population };
    loader.client.batch_execute("SET search_path = tpcc").await?;

    let items = population.items().map(|(i, it)| values![i, it.image, it.name, it.price, it.data]);
    loader.insert("item", items).await?;
    for w in population.scale.warehouse_ids() {
        loader.warehouse(w).await?;
    }
    for (w, d) in population.scale.districts() {
        loader.district(w, d).await?;
        loader.customers(w, d).await?;
        loader.orders(w, d).await?;
    }
    // No checkpoint follows: a short run would then log a full image of most pages that it changes.
    for statement in include_str!("texts/indexes.sql").lines().chain(["VACUUM ANALYZE"]) {
        loader.client.batch_execute(statement).await?;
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
        self.insert("warehouse", [row]).await?;
        self.insert("warehouse_ytd", [values![w, self.population.warehouse_ytd()]]).await?;
        let stock = self.population.stock(w).map(|(i, (stock, _))| {
            let Stock { quantity, ytd, order_count, remote_count } = stock;
            values![w, i, quantity, ytd, order_count, remote_count]
        });
        self.insert("stock", stock).await?;
        let infos = self.population.stock(w);
        let infos = infos.map(|(i, (_, it))| values![w, i, Vec::from(it.district_info), it.data]);
        self.insert("stock_info", infos).await
    }

    async fn district(&self, w: Id, d: Id) -> Result<(), Error> {
        let site = self.population.district(w, d);
        let row = with_address(values![w, d, site.name, site.tax], &site.address);
        self.insert("district", [row]).await?;
        self.insert("district_ytd", [values![w, d, self.population.district_ytd()]]).await?;
        self.insert("next_order", [values![w, d, self.population.next_order()]]).await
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
        self.insert("customer", customers).await?;
        let accounts = all.iter().map(|(c, it)| {
            let Account { balance, ytd_payment, payment_count, delivery_count } = it.account;
            values![w, d, c, balance, ytd_payment, payment_count, delivery_count]
        });
        self.insert("account", accounts).await?;
        let history = all.iter().map(|(c, it)| {
            let History { warehouse, district, date, amount, data } = &it.history;
            values![w, d, c, warehouse, district, date, amount, data]
        });
        self.insert("history", history).await?;
        self.insert("customer_data", all.iter().map(|(c, it)| values![w, d, c, &it.data])).await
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
        self.insert("orders", orders).await?;
        self.insert("order_line", order_lines).await?;
        self.insert("new_order", self.population.new_orders().map(|o| values![w, d, o])).await
    }

    async fn insert<'a>(
        &self,
        table: &str,
        rows: impl IntoIterator<Item = Values<'a>>,
    ) -> Result<(), Error> {
        let mut rows = rows.into_iter().peekable();
        while let Some(columns) = rows.peek().map(Vec::len) {
            let values = Vec::from_iter(rows.by_ref().take(INSERT_ROWS).flatten());
            let names = Vec::from_iter((1..=values.len()).map(|number| format!("${number}")));
            let list = Vec::from_iter(names.chunks(columns).map(|it| it.join(","))).join("),(");
            self.client
                .execute_raw(&format!("INSERT INTO {table} VALUES ({list})"), values)
                .await?;
        }
        Ok(())
    }
}

fn with_address<'a>(mut row: Values<'a>, address: &'a Address) -> Values<'a> {
    let Address { street_1, street_2, city, state, zip } = address;
    row.extend(values![street_1, street_2, city, state, zip]);
    row
}
