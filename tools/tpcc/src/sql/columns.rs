//! Decodes rows whose columns have the order of `texts/tables.sql`.

use tokio_postgres::{Row, types::FromSql};

use crate::spec::{Account, Address, Customer, History, Id, Item, Order, OrderLine, Site, Stock};

/// The unread columns of a row. A read panics if the statement has selected another type.
pub(super) struct Columns<'a> {
    row: &'a Row,
    read: usize,
}

impl<'a> Columns<'a> {
    pub(super) fn of(row: &'a Row) -> Self {
        Self { row, read: 0 }
    }

    pub(super) fn take<T: FromSql<'a>>(&mut self) -> T {
        self.read += 1;
        self.row.get(self.read - 1)
    }

    /// Reads the key of a customer or an order.
    pub(super) fn key(&mut self) -> (Id, Id, Id) {
        (self.take(), self.take(), self.take())
    }

    pub(super) fn site(&mut self) -> Site {
        Site { name: self.take(), tax: self.take(), address: self.address() }
    }

    pub(super) fn customer(&mut self) -> Customer {
        Customer {
            first: self.take(),
            middle: self.take(),
            last: self.take(),
            phone: self.take(),
            since: self.take(),
            credit: self.take(),
            credit_limit: self.take(),
            discount: self.take(),
            address: self.address(),
        }
    }

    pub(super) fn account(&mut self) -> Account {
        Account {
            balance: self.take(),
            ytd_payment: self.take(),
            payment_count: self.take(),
            delivery_count: self.take(),
        }
    }

    pub(super) fn history(&mut self) -> History {
        History {
            warehouse: self.take(),
            district: self.take(),
            date: self.take(),
            amount: self.take(),
            data: self.take(),
        }
    }

    pub(super) fn order(&mut self) -> Order {
        Order {
            customer: self.take(),
            entry_date: self.take(),
            carrier: self.take(),
            line_count: self.take(),
            is_all_local: self.take(),
        }
    }

    pub(super) fn order_line(&mut self) -> OrderLine {
        OrderLine {
            item: self.take(),
            supply_warehouse: self.take(),
            delivery_date: self.take(),
            quantity: self.take(),
            amount: self.take(),
            district_info: self.take(),
        }
    }

    pub(super) fn item(&mut self) -> Item {
        Item { image: self.take(), name: self.take(), price: self.take(), data: self.take() }
    }

    pub(super) fn stock(&mut self) -> Stock {
        Stock {
            quantity: self.take(),
            ytd: self.take(),
            order_count: self.take(),
            remote_count: self.take(),
        }
    }

    fn address(&mut self) -> Address {
        Address {
            street_1: self.take(),
            street_2: self.take(),
            city: self.take(),
            state: self.take(),
            zip: self.take(),
        }
    }
}
