//! Transfers between accounts, and the check that the total of balances is the same in every
//! snapshot.

use std::{fmt::Display, time::Duration};

use bytes::{Bytes, BytesMut};
use palisade_client::{Client, ClientError};
use tokio::time::sleep;

use crate::{
    Stop,
    error::Cause,
    integers,
    keys::{KEYS, Keys},
    mix::Mix,
    store::{Database, MAX_ROWS_PER_CALL, Store},
    tpcb,
    value::{NUMBER_BYTES, number},
    workload::Workload,
};

/// Time between two snapshots that check the total of the accounts.
const AUDIT_INTERVAL: Duration = Duration::from_millis(500);

/// Returns the rows of accounts after an amount was added to each. The balance is the number in the
/// value, and wraps around. An account that does not exist has none.
pub(crate) fn add(
    keys: &[Bytes],
    values: &[Option<Bytes>],
    amounts: &[u64],
) -> impl Iterator<Item = (Bytes, Bytes)> {
    keys.iter().zip(values).zip(amounts).map(|((key, value), amount)| {
        let mut account = BytesMut::from(value.as_deref().unwrap_or_default());
        account.resize(account.len().max(NUMBER_BYTES), 0);
        let balance = number(&account).wrapping_add(*amount);
        account[..NUMBER_BYTES].copy_from_slice(&balance.to_le_bytes());
        (key.clone(), account.freeze())
    })
}

/// Balances that are totalled in snapshots while transactions change them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Audit {
    /// Snapshots that were read, a count.
    pub snapshots: u64,
    /// The first snapshot with another total, or why the last snapshot could not be read.
    pub violation: Option<String>,
    keys: Keys,
    /// The tables, each with the sign of its balances in the total.
    tables: &'static [(&'static str, i64)],
    /// No table has more rows.
    max_rows: u32,
    is_of_integers: bool,
    total: Option<u64>,
}

impl Audit {
    /// Returns the audit of a workload that changes balances. Its first check sets the total.
    pub(crate) fn of(Mix { workload, keys, .. }: &Mix) -> Option<Self> {
        let (is_of_integers, tellers) = (workload.is_of_integers(), tpcb::tellers(keys));
        let (tables, max_rows): (&[_], _) = match workload {
            Workload::Bank => (&[(KEYS, 1)], keys.count()),
            Workload::Tpcb => (&[(tpcb::TELLERS, 1), (tpcb::BRANCHES, -1)], tellers),
            Workload::TpcbOneShot => (&[(integers::TELLERS, 1), (integers::BRANCHES, -1)], tellers),
            _ if is_of_integers => (&[(integers::ACCOUNTS, 1)], keys.count()),
            _ => return None,
        };
        Some(Self {
            snapshots: 0,
            violation: None,
            keys: keys.clone(),
            tables,
            max_rows,
            is_of_integers,
            total: None,
        })
    }

    /// Reads snapshots until the load has ended, and one after that.
    pub(crate) async fn check_until(&mut self, client: &Client, ended: &Stop) {
        while ended.unless_requested(sleep(AUDIT_INTERVAL)).await.is_some() {
            self.check(client, false).await;
        }
        self.check(client, true).await;
    }

    /// Reads the balances while no transaction runs, which needs neither scans nor snapshots.
    pub(crate) async fn check_at_rest(&mut self, database: &impl Database) {
        let total = self.read_by_key(database).await;
        self.compare(total, true);
    }

    /// Reads a snapshot. A load may keep it from being read in time, which counts as a violation
    /// only if it `must` be read.
    pub(crate) async fn check(&mut self, client: &Client, must: bool) {
        let total = self.read(client).await;
        self.compare(total, must);
    }

    fn compare(&mut self, total: Result<u64, impl Display>, must: bool) {
        match total {
            Ok(total) => {
                self.snapshots += 1;
                let expected = *self.total.get_or_insert(total);
                if total != expected && self.violation.is_none() {
                    let message = format!("the balances total {total}, which was {expected}");
                    self.violation = Some(message);
                }
            }
            Err(error) if must && self.violation.is_none() => {
                self.violation = Some(format!("the balances cannot be read: {error}"));
            }
            Err(_) => {}
        }
    }

    fn balance(&self, value: &[u8], sign: i64) -> i64 {
        let balance = if self.is_of_integers {
            integers::balance(value)
        } else {
            number(value).cast_signed()
        };
        balance.wrapping_mul(sign)
    }

    async fn read(&self, client: &Client) -> Result<u64, ClientError> {
        let (snapshot, mut total) = (client.snapshot(), 0);
        for (table, sign) in self.tables {
            for prefix in self.keys.prefixes(table) {
                let mut rows = snapshot.scan_prefix(prefix);
                while let Some(page) = rows.next_page().await? {
                    let balances = page.iter().map(|row| self.balance(&row.value, *sign));
                    total = balances.fold(total, u64::wrapping_add_signed);
                }
            }
        }
        Ok(total)
    }

    async fn read_by_key(&self, database: &impl Database) -> Result<u64, Cause> {
        let (mut store, mut total) = (database.connect().await?, 0);
        for (table, sign) in self.tables {
            for first in (0..self.max_rows).step_by(MAX_ROWS_PER_CALL) {
                let rows = (first..self.max_rows).take(MAX_ROWS_PER_CALL);
                let keys = rows.map(|row| self.keys.row(table, row.into())).collect();
                let values = store.get_many(keys).await?;
                let balances = values.iter().flatten().map(|value| self.balance(value, *sign));
                total = balances.fold(total, u64::wrapping_add_signed);
            }
        }
        Ok(total)
    }
}
