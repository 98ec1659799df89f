//! The contract between a terminal and a database.

use std::{cell::Cell, time::SystemTime};

use palisade_load::Cause;

use super::{
    new_order::{NewOrder, NewOrderOutput},
    payment::{CustomerChoice, Payment, PaymentOutput},
    rows::{Cents, Id, Order, OrderLine},
    scale::DISTRICTS,
};

/// One terminal's connection to a database.
pub trait Transactions: 'static {
    /// Runs a transaction serializably, and counts each try that a conflict ends in `aborts`.
    ///
    /// # Errors
    ///
    /// The database has failed, or lacks a row. The rollback of an invalid order is no error.
    ///
    /// # Panics
    ///
    /// May panic if the input names a warehouse or a district outside of the population.
    async fn execute(&self, input: &Input, aborts: &Cell<u32>) -> Result<Output, Cause>;
}

/// A transaction with its input.
#[derive(Clone, Debug)]
pub enum Input {
    /// Enters an order, and takes its items from the stock (clause 2.4).
    NewOrder(NewOrder),
    /// Books a customer's payment (clause 2.5).
    Payment(Payment),
    /// Reads a customer's last order (clause 2.6).
    OrderStatus(OrderStatus),
    /// Delivers the oldest new order of each district (clause 2.7).
    Delivery(Delivery),
    /// Counts the recently sold items that are low in stock (clause 2.8).
    StockLevel(StockLevel),
}

/// The fields that a terminal displays in addition to its input.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// The order, which may have been rolled back.
    NewOrder(NewOrderOutput),
    /// The receipt.
    Payment(Box<PaymentOutput>),
    /// The customer's last order.
    OrderStatus(OrderStatusOutput),
    /// The delivered order of each district that had a new one.
    Delivery([Option<Id>; DISTRICTS]),
    /// The number of distinct items below the threshold.
    StockLevel(usize),
}

/// The input of Order-Status.
#[derive(Clone, Debug)]
pub struct OrderStatus {
    /// The terminal's warehouse.
    pub warehouse: Id,
    /// The customer's district.
    pub district: Id,
    /// The asking customer.
    pub customer: CustomerChoice,
}

/// The output of Order-Status.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OrderStatusOutput {
    /// The first, middle and last name.
    pub name: [String; 3],
    /// `C_BALANCE`.
    pub balance: Cents,
    /// `O_ID`.
    pub order_id: Id,
    /// The customer's order with the highest id.
    pub order: Order,
    /// Its lines, by number.
    pub lines: Vec<OrderLine>,
}

/// The input of Delivery.
#[derive(Clone, Debug)]
pub struct Delivery {
    /// The terminal's warehouse.
    pub warehouse: Id,
    /// `O_CARRIER_ID`.
    pub carrier: Id,
    /// `OL_DELIVERY_D`.
    pub date: SystemTime,
    /// The last order that this terminal has delivered in each district, or 0. All new orders are
    /// above it, so the search for the oldest can skip the deleted rows below.
    pub delivered: [Id; DISTRICTS],
}

/// The input of Stock-Level.
#[derive(Clone, Debug)]
pub struct StockLevel {
    /// The terminal's warehouse.
    pub warehouse: Id,
    /// The terminal's district, whose last 20 orders are examined.
    pub district: Id,
    /// From 10 to 20.
    pub threshold: i32,
}
