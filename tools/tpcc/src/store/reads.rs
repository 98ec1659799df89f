//! Turns the answers of reads into rows that must exist.

use std::{fmt::Debug, vec};

use palisade::{Bytes, Key, Table, TableScan, Value};

use super::tables::{InDistrict, Tables};
use crate::{
    error::TpccError,
    spec::{Customer, Id},
};

pub(super) fn required<T>(row: Option<T>, table: &dyn Debug) -> Result<T, TpccError> {
    row.ok_or_else(|| TpccError::MissingRow(format!("{table:?}")))
}

/// The values that one round trip has read from several tables, in the order of their keys.
pub(super) struct Values(vec::IntoIter<Option<Bytes>>);

impl Values {
    pub(super) fn new(values: Vec<Option<Bytes>>) -> Self {
        Self(values.into_iter())
    }

    pub(super) fn optional<V: Value>(
        &mut self,
        table: &Table<impl Key, V>,
    ) -> Result<Option<V>, TpccError> {
        Ok(table.value(self.0.next().expect("each key has an answer"))?)
    }

    pub(super) fn row<V: Value>(&mut self, table: &Table<impl Key, V>) -> Result<V, TpccError> {
        required(self.optional(table)?, table)
    }
}

/// Returns the middle one of the customers with one last name (clause 2.5.2.2).
pub(super) async fn middle_customer(
    tables: &Tables,
    namesakes: TableScan<'_, InDistrict, Customer>,
) -> Result<(Id, Customer), TpccError> {
    let namesakes = namesakes.all().await?;
    let middle = namesakes.len().saturating_sub(1) / 2;
    let ((_, id), customer) = required(namesakes.into_iter().nth(middle), &tables.customers)?;
    Ok((id, customer))
}
