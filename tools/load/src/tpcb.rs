//! The transactions of TPC-B, with the tables and sizes of `pgbench`.
//!
//! The accounts are the keys of the load: 100,000 of them for each branch, which has 10 tellers.
//! The rows of each table are spread over all ranges.

use palisade_client::{Arithmetic, ClientError, Commit, Transaction};

use crate::{bank::add, integers, keys::Keys};

const ACCOUNTS_PER_BRANCH: u32 = 100_000;
const TELLERS_PER_BRANCH: u32 = 10;

pub(crate) const TELLERS: &str = "teller";
pub(crate) const BRANCHES: &str = "branch";
const HISTORY: &str = "history";

/// Returns the number of tellers.
pub(crate) fn tellers(keys: &Keys) -> u32 {
    keys.count().div_ceil(ACCOUNTS_PER_BRANCH) * TELLERS_PER_BRANCH
}

/// Adds an amount to an account, to a teller and to its branch, and inserts a row of history with
/// the number `row`.
pub(crate) async fn add_amount(
    tx: &mut Transaction,
    keys: &Keys,
    [account, teller, amount]: [u32; 3],
    row: u64,
) -> Result<(), ClientError> {
    let branch = teller / TELLERS_PER_BRANCH;
    let teller_row = keys.row(TELLERS, teller.into());
    let branch_row = keys.row(BRANCHES, branch.into());
    for key in [keys.key(account), teller_row, branch_row] {
        let balance = tx.get_for_update(key.clone()).await?;
        tx.put(key, add(balance, amount.into()))?;
    }
    let record = [account, teller, branch, amount].map(u32::to_le_bytes).concat();
    tx.put(keys.row(HISTORY, row), record)
}

/// Returns the changes of [`add_amount`] as a one-shot commit, on tables of integers.
pub(crate) fn one_shot(keys: &Keys, [account, teller, amount]: [u32; 3], row: u64) -> Commit {
    let branch = teller / TELLERS_PER_BRANCH;
    let change = Arithmetic::Add(amount.into());
    let record = [account, teller, branch, amount].map(u32::to_le_bytes).concat();
    Commit::new()
        .compute(integers::account(keys, account), change)
        .compute(keys.row(integers::TELLERS, teller.into()), change)
        .compute(keys.row(integers::BRANCHES, branch.into()), change)
        .put(keys.row(HISTORY, row), record)
}
