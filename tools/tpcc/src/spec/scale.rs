//! The sizes of the tables (clause 4.2).

use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

use super::rows::Id;
use crate::error::TpccError;

/// The number of districts of a warehouse, and of its terminals.
pub const DISTRICTS: usize = 10;

/// The names of tables have four digits for the warehouse.
const MAX_WAREHOUSES: u32 = 9_999;

/// Returns the ids of a warehouse's districts.
pub fn district_ids() -> RangeInclusive<Id> {
    1..=DISTRICTS as Id
}

/// The size of a population.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Scale {
    pub(super) warehouses: Id,
    pub(super) items: Id,
    /// The customers of a district. Each begins with one order.
    pub(super) customers: Id,
}

impl Scale {
    /// Returns the specified size: 100,000 items, and 30,000 customers for each warehouse.
    ///
    /// # Errors
    ///
    /// [`TpccError::Warehouses`] unless there are 1 to 9,999.
    pub fn new(warehouses: u32) -> Result<Self, TpccError> {
        if !(1..=MAX_WAREHOUSES).contains(&warehouses) {
            return Err(TpccError::Warehouses { given: warehouses, max: MAX_WAREHOUSES });
        }
        Ok(Self { warehouses: warehouses.cast_signed(), items: 100_000, customers: 3_000 })
    }

    /// Returns a size for tests, with a hundredth of the items and customers.
    ///
    /// # Errors
    ///
    /// As for [`Scale::new`].
    pub fn small(warehouses: u32) -> Result<Self, TpccError> {
        Ok(Self { items: 1_000, customers: 30, ..Self::new(warehouses)? })
    }

    /// Returns the number of warehouses.
    pub fn warehouses(self) -> u32 {
        self.warehouses.cast_unsigned()
    }

    /// Returns the ids of the warehouses.
    pub fn warehouse_ids(self) -> RangeInclusive<Id> {
        1..=self.warehouses
    }

    /// Returns the warehouse and the id of each district.
    pub fn districts(self) -> impl Iterator<Item = (Id, Id)> {
        self.warehouse_ids().flat_map(|warehouse| district_ids().map(move |id| (warehouse, id)))
    }

    /// Returns the specified number of terminals.
    pub fn terminals(self) -> u32 {
        self.warehouses() * DISTRICTS as u32
    }

    /// Returns the number of distinct last names, 1,000 at the specified size.
    pub(super) fn last_names(self) -> Id {
        self.customers / 3
    }

    /// Returns how many orders of a district begin as delivered, 2,100 at the specified size.
    pub(super) fn delivered_orders(self) -> Id {
        self.customers * 7 / 10
    }
}
