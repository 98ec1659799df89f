//! Transactions on balances that are integers of the database, which it can add to without a read.
//!
//! They have tables of their own, because such a row is exactly the 8 bytes of a big-endian `i64`.

use bytes::Bytes;
use palisade_client::{Arithmetic, ClientError, Commit, Transaction};

use crate::{keys::Keys, workload::RowUpdate};

pub(crate) const ACCOUNTS: &str = "int-account";
pub(crate) const TELLERS: &str = "int-teller";
pub(crate) const BRANCHES: &str = "int-branch";

/// No load transfers this much, so a transfer that its bound refuses is an error.
const FIRST_BALANCE: i64 = 1 << 48;

/// Returns the row of an account before a load.
pub(crate) fn new_account(keys: &Keys, number: u32) -> (Bytes, Bytes) {
    (account(keys, number), Bytes::copy_from_slice(&FIRST_BALANCE.to_be_bytes()))
}

pub(crate) fn account(keys: &Keys, number: u32) -> Bytes {
    keys.row(ACCOUNTS, number.into())
}

/// Returns the balance in a value. A value that is no integer has none.
pub(crate) fn balance(value: &[u8]) -> i64 {
    value.try_into().map_or(0, i64::from_be_bytes)
}

/// Returns a transfer to the second account that does not overdraw the first.
pub(crate) fn transfer(keys: &Keys, accounts: [u32; 2], amount: i64) -> Commit {
    let [from, to] = accounts.map(|number| account(keys, number));
    Commit::new().add_bounded(from, -amount, 0).compute(to, Arithmetic::Add(amount))
}

/// Transfers 1 from the first account to the second.
pub(crate) async fn pay(
    tx: &mut Transaction,
    keys: &Keys,
    [from, to]: [u32; 2],
    update: RowUpdate,
) -> Result<(), ClientError> {
    for (key, amount) in [(account(keys, from), -1), (account(keys, to), 1)] {
        match update {
            RowUpdate::Add => tx.add(key, amount)?,
            RowUpdate::ReadAndWrite => {
                let before = tx.get_for_update(key.clone()).await?.unwrap_or_default();
                tx.put(key, balance(&before).wrapping_add(amount).to_be_bytes())?;
            }
        }
    }
    Ok(())
}
