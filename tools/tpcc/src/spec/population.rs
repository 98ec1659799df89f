//! The initial rows (clause 4.3.3). Each part has its own random stream, so parts can be generated
//! in any order, and more than once.

use std::time::SystemTime;

use fastrand::Rng;
use serde::{Deserialize, Serialize};

use super::{
    random::{
        NuRand, address, chance, digits, district_info, last_name, product_data, stream, text,
    },
    rows::{
        Account, Cents, Customer, History, Id, Item, Order, OrderLine, Site, Stock, StockInfo, now,
    },
    scale::{DISTRICTS, Scale},
};

/// Each customer has paid this once.
const FIRST_PAYMENT: Cents = 1_000;

enum Part {
    LastNames,
    Items,
    Stock,
    Site,
    Customers,
    Orders,
}

/// The initial rows of a database. Equal populations generate equal rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Population {
    /// The sizes of the tables.
    pub scale: Scale,
    seed: u64,
    date: SystemTime,
}

/// The initial rows of one customer.
#[derive(Clone, Debug)]
pub struct InitialCustomer {
    /// The constant columns.
    pub customer: Customer,
    /// The balance after the first payment.
    pub account: Account,
    /// `C_DATA`.
    pub data: String,
    /// The first payment.
    pub history: History,
}

impl Population {
    /// Returns a population whose rows carry the current date.
    pub fn new(scale: Scale, seed: u64) -> Self {
        Self { scale, seed, date: now() }
    }

    /// Returns all items.
    pub fn items(self) -> impl Iterator<Item = (Id, Item)> {
        numbered(self.scale.items, self.rng(Part::Items, 0, 0), |rng, _| Item {
            image: rng.i32(1..=10_000),
            name: text(rng, 14..=24),
            price: rng.i64(100..=10_000),
            data: product_data(rng),
        })
    }

    /// Returns a warehouse's stock of each item.
    pub fn stock(self, warehouse: Id) -> impl Iterator<Item = (Id, (Stock, StockInfo))> {
        numbered(self.scale.items, self.rng(Part::Stock, warehouse, 0), |rng, _| {
            let stock = Stock { quantity: rng.i32(10..=100), ..Stock::default() };
            let district_info = std::array::from_fn(|_| district_info(rng));
            (stock, StockInfo { district_info, data: product_data(rng) })
        })
    }

    /// Returns the constant columns of a warehouse.
    pub fn warehouse(self, warehouse: Id) -> Site {
        self.district(warehouse, 0)
    }

    /// Returns the constant columns of a district.
    pub fn district(self, warehouse: Id, district: Id) -> Site {
        let rng = &mut self.rng(Part::Site, warehouse, district);
        Site { name: text(rng, 6..=10), address: address(rng), tax: rng.i32(0..=2_000) }
    }

    /// Returns `W_YTD` of every warehouse.
    pub fn warehouse_ytd(self) -> Cents {
        self.district_ytd() * DISTRICTS as Cents
    }

    /// Returns `D_YTD` of every district.
    pub fn district_ytd(self) -> Cents {
        FIRST_PAYMENT * Cents::from(self.scale.customers)
    }

    /// Returns `D_NEXT_O_ID` of every district.
    pub fn next_order(self) -> Id {
        self.scale.customers + 1
    }

    /// Returns the orders that every district has in NEW-ORDER.
    pub fn new_orders(self) -> impl Iterator<Item = Id> {
        self.scale.delivered_orders() + 1..self.next_order()
    }

    /// Returns the customers of a district.
    pub fn customers(
        self,
        warehouse: Id,
        district: Id,
    ) -> impl Iterator<Item = (Id, InitialCustomer)> {
        let (date, amount) = (self.date, FIRST_PAYMENT);
        let account =
            Account { balance: -amount, ytd_payment: amount, payment_count: 1, delivery_count: 0 };
        let rng = self.rng(Part::Customers, warehouse, district);
        numbered(self.scale.customers, rng, move |rng, id| InitialCustomer {
            customer: self.customer(rng, id),
            account,
            data: text(rng, 300..=500),
            history: History { warehouse, district, date, amount, data: text(rng, 12..=24) },
        })
    }

    /// Returns the orders of a district with their lines.
    pub fn orders(
        self,
        warehouse: Id,
        district: Id,
    ) -> impl Iterator<Item = (Id, (Order, Vec<OrderLine>))> {
        let mut rng = self.rng(Part::Orders, warehouse, district);
        let mut customers: Vec<_> = (1..=self.scale.customers).collect();
        rng.shuffle(&mut customers);
        numbered(self.scale.customers, rng, move |rng, id| {
            let is_delivered = id <= self.scale.delivered_orders();
            let order = Order {
                customer: customers[id as usize - 1],
                entry_date: self.date,
                carrier: is_delivered.then(|| rng.i32(1..=10)),
                line_count: rng.i32(5..=15),
                is_all_local: true,
            };
            let lines = (0..order.line_count).map(|_| self.line(rng, warehouse, is_delivered));
            (order, lines.collect())
        })
    }

    pub(super) fn last_names(self) -> NuRand {
        NuRand::new(&mut self.rng(Part::LastNames, 0, 0), 255)
    }

    fn customer(self, rng: &mut Rng, id: Id) -> Customer {
        let names = self.scale.last_names();
        // The first customers have each name once, so every search by name finds one.
        let name = if id <= names { id - 1 } else { self.last_names().sample(rng, 0..=names - 1) };
        Customer {
            first: text(rng, 8..=16),
            middle: "OE".into(),
            last: last_name(name),
            address: address(rng),
            phone: digits(rng, 16),
            since: self.date,
            credit: if chance(rng, 10) { "BC" } else { "GC" }.into(),
            credit_limit: 5_000_000,
            discount: rng.i32(0..=5_000),
        }
    }

    fn line(self, rng: &mut Rng, supply_warehouse: Id, is_delivered: bool) -> OrderLine {
        OrderLine {
            item: rng.i32(1..=self.scale.items),
            supply_warehouse,
            delivery_date: is_delivered.then_some(self.date),
            quantity: 5,
            amount: if is_delivered { 0 } else { rng.i64(1..=999_999) },
            district_info: district_info(rng),
        }
    }

    fn rng(self, part: Part, warehouse: Id, district: Id) -> Rng {
        stream(self.seed, &[part as Id, warehouse, district])
    }
}

fn numbered<T>(
    count: Id,
    mut rng: Rng,
    row: impl Fn(&mut Rng, Id) -> T,
) -> impl Iterator<Item = (Id, T)> {
    (1..=count).map(move |id| (id, row(&mut rng, id)))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn full_district_has_the_specified_rows() {
        let population = Population::new(Scale::new(1).unwrap(), 1);
        assert_eq!((population.warehouse_ytd(), population.next_order()), (30_000_000, 3_001));
        assert!(population.new_orders().eq(2_101..=3_000));

        let customers: Vec<_> = population.customers(1, 1).map(|(_, it)| it.customer).collect();
        assert_eq!(customers.iter().map(|it| &it.last).collect::<BTreeSet<_>>().len(), 1_000);
        assert!((250..350).contains(&customers.iter().filter(|it| it.has_bad_credit()).count()));

        let buyers: BTreeSet<_> = population.orders(1, 1).map(|(_, it)| it.0.customer).collect();
        assert!(buyers.into_iter().eq(1..=3_000));

        let (_, (_, stock)) = population.stock(1).next().unwrap();
        assert_eq!(stock.district_info.concat().matches(char::is_alphabetic).count(), 240);

        let items = population.items().take(3_000);
        assert!((250..350).contains(&items.filter(|it| it.1.data.contains("ORIGINAL")).count()));
    }
}
