//! The twelve consistency conditions (clause 3.3.2).
//!
//! Condition 11 says that a district has 2,100 delivered orders, which ends with the first
//! Delivery. It is checked with the sum of `C_DELIVERY_CNT` added.

use std::{collections::BTreeMap, fmt};

use super::{
    rows::{Account, Cents, CustomerKey, History, Id, Order, OrderKey, OrderLine},
    scale::Scale,
};

const CONDITIONS: [&str; 12] = [
    "W_YTD = sum(D_YTD)",
    "D_NEXT_O_ID - 1 = max(O_ID) = max(NO_O_ID)",
    "max(NO_O_ID) - min(NO_O_ID) + 1 = count(NEW-ORDER)",
    "sum(O_OL_CNT) = count(ORDER-LINE)",
    "O_CARRIER_ID is null exactly if the order is in NEW-ORDER",
    "O_OL_CNT = count(ORDER-LINE)",
    "OL_DELIVERY_D is null exactly if O_CARRIER_ID is",
    "W_YTD = sum(H_AMOUNT)",
    "D_YTD = sum(H_AMOUNT)",
    "C_BALANCE = sum(delivered OL_AMOUNT) - sum(H_AMOUNT)",
    "count(ORDER) - count(NEW-ORDER) = orders loaded as delivered + sum(C_DELIVERY_CNT)",
    "C_BALANCE + C_YTD_PAYMENT = sum(delivered OL_AMOUNT)",
];

/// Wide enough that no stored values overflow it.
type Sum = i128;

/// The result of an [`Audit`]. It displays as one line.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Consistency {
    /// The number of examined rows.
    pub rows: u64,
    /// The conditions that do not hold, in their order.
    pub violations: Vec<Violation>,
}

/// A condition that does not hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// Its number in clause 3.3.2, from 1 to 12.
    pub condition: usize,
    /// The number of failed comparisons.
    pub count: u64,
    /// The rule, and the row and the values of the first failure.
    pub first: String,
}

impl Consistency {
    /// Returns true if all conditions hold.
    pub fn holds(&self) -> bool {
        self.violations.is_empty()
    }

    fn compare(&mut self, condition: usize, row: fmt::Arguments<'_>, left: Sum, right: Sum) {
        if left == right {
            return;
        }
        match self.violations.binary_search_by_key(&condition, |it| it.condition) {
            Ok(at) => self.violations[at].count += 1,
            Err(at) => {
                let rule = CONDITIONS[condition - 1];
                let first = format!("{rule}, but {row} has {left} and {right}");
                self.violations.insert(at, Violation { condition, count: 1, first });
            }
        }
    }
}

impl fmt::Display for Consistency {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (all, rows) = (CONDITIONS.len(), self.rows);
        let held = all.saturating_sub(self.violations.len());
        write!(f, "{held} of {all} consistency conditions hold in {rows} rows")?;
        self.violations.iter().try_for_each(|violation| write!(f, "; {violation}"))
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "condition {}: {} (failures: {})", self.condition, self.first, self.count)
    }
}

#[derive(Debug, Default)]
struct WarehouseSums {
    ytd: Sum,
    district_ytd: Sum,
    paid: Sum,
}

#[derive(Debug, Default)]
struct DistrictSums {
    ytd: Sum,
    paid: Sum,
    next_order: Sum,
    last_order: Sum,
    orders: Sum,
    new_orders: Vec<Sum>,
    declared_lines: Sum,
    lines: Sum,
    deliveries: Sum,
}

#[derive(Debug, Default)]
struct CustomerSums {
    balance: Sum,
    ytd_payment: Sum,
    paid: Sum,
    delivered: Sum,
}

#[derive(Debug, Default)]
struct OrderSums {
    row: Option<Order>,
    is_new: bool,
    lines: u32,
    undelivered_lines: u32,
    delivered: Sum,
}

/// Sums up the rows of one snapshot, in any order. The columns of a missing row count as 0. It
/// takes about 150 bytes of memory for each order and each customer.
#[derive(Debug)]
pub struct Audit {
    scale: Scale,
    result: Consistency,
    warehouses: BTreeMap<Id, WarehouseSums>,
    districts: BTreeMap<(Id, Id), DistrictSums>,
    customers: BTreeMap<CustomerKey, CustomerSums>,
    orders: BTreeMap<OrderKey, OrderSums>,
}

impl Audit {
    /// Returns an audit that expects the rows of all districts of a scale.
    pub fn new(scale: Scale) -> Self {
        let districts = scale.districts().map(|key| (key, DistrictSums::default())).collect();
        let (result, warehouses, customers, orders) = Default::default();
        Self { scale, result, warehouses, districts, customers, orders }
    }

    /// Adds `W_YTD`.
    pub fn warehouse_ytd(&mut self, warehouse: Id, ytd: Cents) {
        self.result.rows += 1;
        self.warehouses.entry(warehouse).or_default().ytd = ytd.into();
    }

    /// Adds `D_YTD`.
    pub fn district_ytd(&mut self, warehouse: Id, district: Id, ytd: Cents) {
        self.count_row(warehouse, district).ytd = ytd.into();
    }

    /// Adds `D_NEXT_O_ID`.
    pub fn next_order(&mut self, warehouse: Id, district: Id, order: Id) {
        self.count_row(warehouse, district).next_order = order.into();
    }

    /// Adds a customer's account.
    pub fn account(&mut self, key: CustomerKey, account: &Account) {
        self.count_row(key.0, key.1).deliveries += Sum::from(account.delivery_count);
        let customer = self.customers.entry(key).or_default();
        customer.balance = account.balance.into();
        customer.ytd_payment = account.ytd_payment.into();
    }

    /// Adds a customer's payment.
    pub fn history(&mut self, key: CustomerKey, history: &History) {
        self.count_row(history.warehouse, history.district).paid += Sum::from(history.amount);
        self.customers.entry(key).or_default().paid += Sum::from(history.amount);
    }

    /// Adds a row of ORDER.
    pub fn order(&mut self, key: OrderKey, order: &Order) {
        let district = self.count_row(key.0, key.1);
        district.orders += 1;
        district.last_order = district.last_order.max(key.2.into());
        district.declared_lines += Sum::from(order.line_count);
        self.orders.entry(key).or_default().row = Some(*order);
    }

    /// Adds a row of NEW-ORDER.
    pub fn new_order(&mut self, key: OrderKey) {
        self.count_row(key.0, key.1).new_orders.push(key.2.into());
        self.orders.entry(key).or_default().is_new = true;
    }

    /// Adds a line of an order.
    pub fn order_line(&mut self, key: OrderKey, line: &OrderLine) {
        self.count_row(key.0, key.1).lines += 1;
        let order = self.orders.entry(key).or_default();
        order.lines += 1;
        match line.delivery_date {
            Some(_) => order.delivered += Sum::from(line.amount),
            None => order.undelivered_lines += 1,
        }
    }

    /// Evaluates all conditions.
    pub fn finish(mut self) -> Consistency {
        // Orders add to the sums of customers, and districts to those of warehouses.
        self.check_orders();
        self.check_customers();
        self.check_districts();
        self.check_warehouses();
        self.result
    }

    fn count_row(&mut self, warehouse: Id, district: Id) -> &mut DistrictSums {
        self.result.rows += 1;
        self.districts.entry((warehouse, district)).or_default()
    }

    fn check_orders(&mut self) {
        for (key, sums) in &self.orders {
            let row = format_args!("order {key:?}");
            let is_open = sums.row.is_some_and(|order| order.carrier.is_none());
            let declared_lines = sums.row.map_or(0, |order| order.line_count);
            let open_lines = if is_open { sums.lines } else { 0 };
            self.result.compare(5, row, is_open.into(), sums.is_new.into());
            self.result.compare(6, row, declared_lines.into(), sums.lines.into());
            self.result.compare(7, row, sums.undelivered_lines.into(), open_lines.into());
            if let Some(order) = sums.row {
                let customer = self.customers.entry((key.0, key.1, order.customer)).or_default();
                customer.delivered += sums.delivered;
            }
        }
    }

    fn check_customers(&mut self) {
        for (key, sums) in &self.customers {
            let row = format_args!("customer {key:?}");
            self.result.compare(10, row, sums.balance, sums.delivered - sums.paid);
            self.result.compare(12, row, sums.balance + sums.ytd_payment, sums.delivered);
        }
    }

    fn check_districts(&mut self) {
        for (key, sums) in &self.districts {
            let row = format_args!("district {key:?}");
            let (new, new_count) = (&sums.new_orders, sums.new_orders.len() as Sum);
            self.result.compare(2, row, sums.next_order - 1, sums.last_order);
            if let Some((&oldest, &newest)) = new.iter().min().zip(new.iter().max()) {
                self.result.compare(2, row, sums.last_order, newest);
                self.result.compare(3, row, newest - oldest + 1, new_count);
            }
            self.result.compare(4, row, sums.declared_lines, sums.lines);
            self.result.compare(9, row, sums.ytd, sums.paid);
            let delivered = Sum::from(self.scale.delivered_orders()) + sums.deliveries;
            self.result.compare(11, row, sums.orders - new_count, delivered);
            let warehouse = self.warehouses.entry(key.0).or_default();
            warehouse.district_ytd += sums.ytd;
            warehouse.paid += sums.paid;
        }
    }

    fn check_warehouses(&mut self) {
        for (id, sums) in &self.warehouses {
            let row = format_args!("warehouse {id}");
            self.result.compare(1, row, sums.ytd, sums.district_ytd);
            self.result.compare(8, row, sums.ytd, sums.paid);
        }
    }
}
