//! Payment (clause 2.5): its input, its output, and the text that it stores.

use std::time::SystemTime;

use super::rows::{Cents, Customer, History, Id, Site};

/// How a terminal names a customer of a district.
#[derive(Clone, Debug)]
pub enum CustomerChoice {
    /// By `C_ID`.
    Id(Id),
    /// Of the n customers with this name, the one at n/2, rounded up, in the order of first names.
    LastName(String),
}

/// The input of Payment.
#[derive(Clone, Debug)]
pub struct Payment {
    /// The terminal's warehouse.
    pub warehouse: Id,
    /// The district that receives the payment.
    pub district: Id,
    /// Another warehouse in 15% of the payments, if there are several.
    pub customer_warehouse: Id,
    /// `C_D_ID`.
    pub customer_district: Id,
    /// The paying customer.
    pub customer: CustomerChoice,
    /// `H_AMOUNT`.
    pub amount: Cents,
    /// `H_DATE`.
    pub date: SystemTime,
}

/// The output of Payment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PaymentOutput {
    /// The receiving warehouse.
    pub warehouse: Site,
    /// The receiving district.
    pub district: Site,
    /// `C_ID`.
    pub customer_id: Id,
    /// The customer's constant columns.
    pub customer: Customer,
    /// The balance after the payment.
    pub balance: Cents,
    /// For a customer with bad credit, the first 200 characters of the new `C_DATA`.
    pub data: Option<String>,
}

impl Payment {
    /// Returns the text that follows `C_ID` at the start of the new `C_DATA`.
    pub fn note(&self) -> String {
        let Self { warehouse, district, customer_warehouse, customer_district, amount, .. } = self;
        let amount = format!("{}.{:02}", amount / 100, amount % 100);
        format!(" {customer_district} {customer_warehouse} {district} {warehouse} {amount} ")
    }

    /// Returns the new row of HISTORY.
    pub fn history(&self, warehouse: &Site, district: &Site) -> History {
        let data = format!("{}    {}", warehouse.name, district.name);
        let Self { warehouse, district, date, amount, .. } = *self;
        History { warehouse, district, date, amount, data }
    }
}
