//! The columns of the tables (clause 1.3), without their keys.
//!
//! Columns that change are stored apart from those that don't, as clause 1.4.5 allows. `W_YTD`,
//! `D_YTD`, `D_NEXT_O_ID` and `C_DATA` are each a row of their own.
#![expect(missing_docs, reason = "the fields are the columns of clause 1.3")]

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde::{Deserialize, Serialize};

/// An identifier, from 1 on. It is signed like the integers of SQL.
pub type Id = i32;
/// An amount of money.
pub type Cents = i64;
/// A tax or a discount, in units of 0.0001.
pub type Rate = i32;
/// A warehouse, a district and a customer.
pub type CustomerKey = (Id, Id, Id);
/// A warehouse, a district and an order.
pub type OrderKey = (Id, Id, Id);

/// Marks the data of a brand's item and stock.
pub(super) const ORIGINAL: &str = "ORIGINAL";

/// Returns the date in whole seconds, which every database stores exactly.
pub(super) fn now() -> SystemTime {
    UNIX_EPOCH + Duration::from_secs(UNIX_EPOCH.elapsed().unwrap_or_default().as_secs())
}

/// The address of a warehouse, a district or a customer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Address {
    pub street_1: String,
    pub street_2: String,
    pub city: String,
    pub state: String,
    pub zip: String,
}

/// The constant columns of WAREHOUSE or DISTRICT.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Site {
    pub name: String,
    pub address: Address,
    pub tax: Rate,
}

/// The constant columns of CUSTOMER.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Customer {
    pub first: String,
    pub middle: String,
    pub last: String,
    pub address: Address,
    pub phone: String,
    pub since: SystemTime,
    pub credit: String,
    pub credit_limit: Cents,
    pub discount: Rate,
}

impl Customer {
    /// Returns true if the customer's payments are noted in `C_DATA`.
    pub fn has_bad_credit(&self) -> bool {
        self.credit == "BC"
    }
}

/// The numbers of CUSTOMER that change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Account {
    pub balance: Cents,
    pub ytd_payment: Cents,
    pub payment_count: i32,
    pub delivery_count: i32,
}

/// A row of HISTORY: one payment, at a district that need not be the customer's.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct History {
    pub warehouse: Id,
    pub district: Id,
    pub date: SystemTime,
    pub amount: Cents,
    pub data: String,
}

/// A row of ORDER.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Order {
    pub customer: Id,
    pub entry_date: SystemTime,
    pub carrier: Option<Id>,
    pub line_count: i32,
    pub is_all_local: bool,
}

/// A row of ORDER-LINE.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OrderLine {
    pub item: Id,
    pub supply_warehouse: Id,
    pub delivery_date: Option<SystemTime>,
    pub quantity: i32,
    pub amount: Cents,
    pub district_info: String,
}

/// A row of ITEM.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Item {
    pub image: Id,
    pub name: String,
    pub price: Cents,
    pub data: String,
}

/// The columns of STOCK that change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stock {
    pub quantity: i32,
    pub ytd: i32,
    pub order_count: i32,
    pub remote_count: i32,
}

/// The constant columns of STOCK.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StockInfo {
    pub district_info: [String; 10],
    pub data: String,
}
