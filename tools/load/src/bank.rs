//! Transfers between accounts, and the check that the total of balances is the same in every
//! snapshot.

use bytes::{Bytes, BytesMut};
use palisade_client::{Client, ClientError, Transaction};

use crate::{
    integers,
    keys::Keys,
    value::{NUMBER_BYTES, number},
    workload::Workload,
};

/// Transfers an amount from the first account to the second.
pub(crate) async fn transfer(
    tx: &mut Transaction,
    keys: &Keys,
    accounts: [u32; 2],
    amount: u64,
) -> Result<(), ClientError> {
    let [from, to] = accounts.map(|account| keys.key(account));
    let payer = tx.get_for_update(from.clone()).await?;
    let payee = tx.get_for_update(to.clone()).await?;
    tx.put(from, add(payer, amount.wrapping_neg()))?;
    tx.put(to, add(payee, amount))
}

/// Returns the row of an account after an amount was added to it. The balance is the number in the
/// value, and wraps around. An account that does not exist has none.
pub(crate) fn add(account: Option<Bytes>, amount: u64) -> Bytes {
    let mut account = BytesMut::from(&account.unwrap_or_default()[..]);
    account.resize(account.len().max(NUMBER_BYTES), 0);
    let balance = number(&account).wrapping_add(amount);
    account[..NUMBER_BYTES].copy_from_slice(&balance.to_le_bytes());
    account.freeze()
}

/// Balances that are totalled in snapshots while transactions change them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Audit {
    /// Snapshots that were read, a count.
    pub snapshots: u64,
    /// The first snapshot with another total, or why the last snapshot could not be read.
    pub violation: Option<String>,
    /// The rows whose balances are added, and those whose balances are subtracted, as prefixes.
    balances: [Vec<Bytes>; 2],
    is_of_integers: bool,
    total: Option<u64>,
}

impl Audit {
    /// Reads the total before the transactions begin.
    pub(crate) async fn begin(
        client: &Client,
        workload: Workload,
        balances: [Vec<Bytes>; 2],
    ) -> Self {
        let is_of_integers = workload.is_of_integers();
        let mut audit =
            Self { snapshots: 0, violation: None, balances, is_of_integers, total: None };
        audit.check(client, true).await;
        audit
    }

    /// Reads a snapshot. A load may keep it from being read in time, which counts as a violation
    /// only if it `must` be read.
    pub(crate) async fn check(&mut self, client: &Client, must: bool) {
        match self.read(client).await {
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

    fn balance(&self, value: &[u8]) -> u64 {
        if self.is_of_integers { integers::balance(value).cast_unsigned() } else { number(value) }
    }

    async fn read(&self, client: &Client) -> Result<u64, ClientError> {
        let snapshot = client.snapshot();
        let mut totals = [0_u64; 2];
        for (total, prefixes) in totals.iter_mut().zip(&self.balances) {
            for prefix in prefixes {
                let mut rows = snapshot.scan_prefix(prefix.clone());
                while let Some(page) = rows.next_page().await? {
                    let balances = page.iter().map(|row| self.balance(&row.value));
                    *total = balances.fold(*total, u64::wrapping_add);
                }
            }
        }
        Ok(totals[0].wrapping_sub(totals[1]))
    }
}
