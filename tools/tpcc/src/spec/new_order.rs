//! New-Order (clause 2.4): its input, its output, and the computation between reads and writes.

use std::{collections::BTreeMap, time::SystemTime};

use super::rows::{Cents, Id, Item, ORIGINAL, Order, OrderLine, Rate, Stock};

/// The [`Rate`] of 100%.
const WHOLE: Rate = 10_000;

/// The input of New-Order.
#[derive(Clone, Debug)]
pub struct NewOrder {
    /// The terminal's warehouse.
    pub warehouse: Id,
    /// The customer's district.
    pub district: Id,
    /// `C_ID`.
    pub customer: Id,
    /// 5 to 15 items, which may repeat. In 1% of the orders, the last one does not exist.
    pub items: Vec<OrderItem>,
    /// `O_ENTRY_D`.
    pub date: SystemTime,
}

/// One line of the input.
#[derive(Clone, Copy, Debug)]
pub struct OrderItem {
    /// `OL_I_ID`.
    pub item: Id,
    /// The warehouse whose stock is taken.
    pub supply_warehouse: Id,
    /// From 1 to 10.
    pub quantity: i32,
}

/// The columns that New-Order reads once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OrderHeader {
    /// `D_NEXT_O_ID` before its increment.
    pub order: Id,
    /// `W_TAX`.
    pub warehouse_tax: Rate,
    /// `D_TAX`.
    pub district_tax: Rate,
    /// `C_LAST`.
    pub last_name: String,
    /// `C_CREDIT`.
    pub credit: String,
    /// `C_DISCOUNT`.
    pub discount: Rate,
}

/// The columns that New-Order reads for each line.
#[derive(Clone, Debug)]
pub struct Offer {
    /// The row of ITEM.
    pub item: Item,
    /// The supplier's stock before this order.
    pub stock: Stock,
    /// `S_DIST_xx` of the order's district.
    pub district_info: String,
    /// `S_DATA`.
    pub stock_data: String,
}

/// The rows that New-Order writes, and its output.
#[derive(Clone, Debug)]
pub struct Placed {
    /// The new row of ORDER.
    pub order: Order,
    /// The new stock, by warehouse and item.
    pub stock: BTreeMap<(Id, Id), Stock>,
    /// The output, which holds the rows of ORDER-LINE.
    pub output: NewOrderOutput,
}

/// The output of New-Order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewOrderOutput {
    /// The order's id, the taxes and the customer.
    pub header: OrderHeader,
    /// One line for each valid item.
    pub lines: Vec<PricedLine>,
    /// The sum with discount and taxes. `None` if an item is not valid: the order is rolled back.
    pub total: Option<Cents>,
}

/// One line of the output.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PricedLine {
    /// The row of ORDER-LINE.
    pub row: OrderLine,
    /// `I_NAME`.
    pub name: String,
    /// `I_PRICE`.
    pub price: Cents,
    /// `S_QUANTITY` after this line.
    pub stock_quantity: i32,
    /// True if the data of both item and stock say "ORIGINAL".
    pub is_brand: bool,
}

impl NewOrder {
    /// Computes the writes and the output. `offers` ends before the first item that does not exist.
    pub fn place(&self, header: OrderHeader, offers: Vec<Offer>) -> Placed {
        let (mut stock, mut lines) = (BTreeMap::new(), Vec::new());
        for (wanted, offer) in self.items.iter().zip(offers) {
            let stock = stock.entry((wanted.supply_warehouse, wanted.item)).or_insert(offer.stock);
            self.take(wanted, stock);
            lines.push(PricedLine::new(wanted, offer, stock.quantity));
        }
        let order = Order {
            customer: self.customer,
            entry_date: self.date,
            carrier: None,
            line_count: self.items.len() as i32,
            is_all_local: self.items.iter().all(|it| it.supply_warehouse == self.warehouse),
        };
        let total = (lines.len() == self.items.len()).then(|| header.total(&lines));
        Placed { order, stock, output: NewOrderOutput { header, lines, total } }
    }

    fn take(&self, wanted: &OrderItem, stock: &mut Stock) {
        stock.quantity -= wanted.quantity;
        if stock.quantity < 10 {
            stock.quantity += 91;
        }
        stock.ytd += wanted.quantity;
        stock.order_count += 1;
        stock.remote_count += i32::from(wanted.supply_warehouse != self.warehouse);
    }
}

impl OrderHeader {
    /// Rounds to the nearest cent.
    fn total(&self, lines: &[PricedLine]) -> Cents {
        let sum: Cents = lines.iter().map(|line| line.row.amount).sum();
        let factor = (WHOLE - self.discount) * (WHOLE + self.warehouse_tax + self.district_tax);
        let divisor = Cents::from(WHOLE * WHOLE);
        (sum * Cents::from(factor) + divisor / 2) / divisor
    }
}

impl PricedLine {
    fn new(wanted: &OrderItem, offer: Offer, stock_quantity: i32) -> Self {
        let Item { name, price, data, .. } = offer.item;
        let row = OrderLine {
            item: wanted.item,
            supply_warehouse: wanted.supply_warehouse,
            delivery_date: None,
            quantity: wanted.quantity,
            amount: price * Cents::from(wanted.quantity),
            district_info: offer.district_info,
        };
        let is_brand = data.contains(ORIGINAL) && offer.stock_data.contains(ORIGINAL);
        Self { row, name, price, stock_quantity, is_brand }
    }
}
