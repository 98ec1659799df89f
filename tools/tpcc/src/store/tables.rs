//! The tables and their indexes.
//!
//! Each warehouse has its own tables (clause 1.4.4), with a copy of ITEM (clause 1.4.6). Their
//! names begin with its number, so its rows, index entries and schemas are one span of keys.

use palisade::{Client, ClientError, Index, SerdeFormat, SerdeValue, Table};

use crate::spec::{
    Account, Cents, Customer, History, Id, Item, Order, OrderLine, Population, Scale, Site, Stock,
    StockInfo,
};

macro_rules! postcard_values {
    ($($row:ident),*) => { $(
        impl SerdeValue for $row {
            const NAME: &str = stringify!($row);
            const FORMAT: SerdeFormat = SerdeFormat::Postcard;
        }
    )* };
}

postcard_values!(Account, Customer, History, Item, Order, OrderLine, Site, Stock, StockInfo);
postcard_values!(Population);

/// A district, and the id of a customer or an order in it.
pub(super) type InDistrict = (Id, Id);

pub(super) const BY_NAME: Index<(Id, String, String), InDistrict, Customer> =
    Index::new("name", |&(district, _), it| (district, it.last.clone(), it.first.clone()));

/// Equal index keys are in the order of their rows' keys, so a customer's newest order is last.
pub(super) const BY_CUSTOMER: Index<InDistrict, InDistrict, Order> =
    Index::new("customer", |&(district, _), order| (district, order.customer));

/// The tables of one warehouse.
#[derive(Debug)]
pub(crate) struct Tables {
    pub(crate) warehouse: Table<Id, Site>,
    pub(crate) warehouse_ytd: Table<Id, Cents>,
    pub(crate) districts: Table<Id, Site>,
    pub(crate) district_ytd: Table<Id, Cents>,
    pub(crate) next_order: Table<Id, Id>,
    pub(crate) customers: Table<InDistrict, Customer>,
    pub(crate) accounts: Table<InDistrict, Account>,
    pub(crate) customer_data: Table<InDistrict, String>,
    /// HISTORY has no primary key. This one is the customer with `C_PAYMENT_CNT`.
    pub(crate) history: Table<(Id, Id, i32), History>,
    pub(crate) orders: Table<InDistrict, Order>,
    pub(crate) new_orders: Table<InDistrict, ()>,
    /// By district, order and number.
    pub(crate) order_lines: Table<(Id, Id, i32), OrderLine>,
    pub(crate) items: Table<Id, Item>,
    pub(crate) stock: Table<Id, Stock>,
    pub(crate) stock_info: Table<Id, StockInfo>,
}

impl Tables {
    /// Only tables with an index record a schema, which each of their transactions must read. The
    /// names are part of every key, so they are as short as the prefixes of the columns.
    async fn open(client: &Client, prefix: &str) -> Result<Self, ClientError> {
        let name = |table: &str| format!("{prefix}{table}");
        Ok(Self {
            warehouse: Table::unchecked(client, &name("w")),
            warehouse_ytd: Table::unchecked(client, &name("w_ytd")),
            districts: Table::unchecked(client, &name("d")),
            district_ytd: Table::unchecked(client, &name("d_ytd")),
            next_order: Table::unchecked(client, &name("d_next")),
            customers: Table::open_with(client, &name("c"), &[&BY_NAME]).await?,
            accounts: Table::unchecked(client, &name("c_account")),
            customer_data: Table::unchecked(client, &name("c_data")),
            history: Table::unchecked(client, &name("h")),
            orders: Table::open_with(client, &name("o"), &[&BY_CUSTOMER]).await?,
            new_orders: Table::unchecked(client, &name("no")),
            order_lines: Table::unchecked(client, &name("ol")),
            items: Table::unchecked(client, &name("i")),
            stock: Table::unchecked(client, &name("s")),
            stock_info: Table::unchecked(client, &name("s_info")),
        })
    }
}

/// The tables of all warehouses.
#[derive(Debug)]
pub(crate) struct Warehouses(Vec<Tables>);

impl Warehouses {
    pub(super) async fn open(
        client: &Client,
        root: &str,
        scale: Scale,
    ) -> Result<Self, ClientError> {
        let mut all = Vec::new();
        for warehouse in scale.warehouse_ids() {
            all.push(Tables::open(client, &warehouse_prefix(root, warehouse)).await?);
        }
        Ok(Self(all))
    }

    pub(crate) fn of(&self, warehouse: Id) -> &Tables {
        &self.0[warehouse as usize - 1]
    }
}

pub(super) fn warehouse_prefix(root: &str, warehouse: Id) -> String {
    format!("{root}{warehouse:04}/")
}
