//! The rules of TPC-C, independent of a database. Clause numbers refer to revision 5.11.
//!
//! A database stores a [`Population`], implements [`Transactions`] for the [`Terminals`], and
//! passes the rows of one snapshot to an [`Audit`].

mod audit;
mod generator;
mod new_order;
mod payment;
mod population;
mod random;
mod rows;
mod scale;
mod terminal;
mod transactions;

pub use audit::{Audit, Consistency, Violation};
pub use new_order::{NewOrder, NewOrderOutput, Offer, OrderHeader, OrderItem, Placed, PricedLine};
pub use payment::{CustomerChoice, Payment, PaymentOutput};
pub use population::{InitialCustomer, Population};
pub use rows::{
    Account, Address, Cents, Customer, CustomerKey, History, Id, Item, Order, OrderKey, OrderLine,
    Rate, Site, Stock, StockInfo,
};
pub use scale::{DISTRICTS, Scale, district_ids};
pub use terminal::{NEW_ORDER, Terminal, Terminals, tpmc};
pub use transactions::{
    Delivery, Input, OrderStatus, OrderStatusOutput, Output, StockLevel, Transactions,
};
