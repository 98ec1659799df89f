//! The transactions of TPC-B, with the tables and sizes of `pgbench`.
//!
//! The accounts are the keys of the load: 100,000 of them for each branch, which has 10 tellers.
//! The rows of each table are spread over all ranges.

use bytes::Bytes;
use palisade_client::{Arithmetic, Commit};
use rand::{RngExt, rngs::SmallRng};

use crate::{integers, keys::Keys};

const ACCOUNTS_PER_BRANCH: u32 = 100_000;
const TELLERS_PER_BRANCH: u32 = 10;

pub(crate) const TELLERS: &str = "teller";
pub(crate) const BRANCHES: &str = "branch";
const HISTORY: &str = "history";

/// Returns the number of tellers.
pub(crate) fn tellers(keys: &Keys) -> u32 {
    keys.count().div_ceil(ACCOUNTS_PER_BRANCH) * TELLERS_PER_BRANCH
}

/// A transaction that adds an amount to an account, to a teller and to its branch, and inserts a
/// row of history.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Deposit {
    pub(crate) account: u32,
    pub(crate) amount: u32,
    teller: u32,
    branch: u32,
    history_row: u64,
}

impl Deposit {
    pub(crate) fn choose(
        keys: &Keys,
        account: u32,
        history_row: u64,
        random: &mut SmallRng,
    ) -> Self {
        let teller = random.random_range(0..tellers(keys));
        let amount = random.random_range(1..5_000);
        Self { account, amount, teller, branch: teller / TELLERS_PER_BRANCH, history_row }
    }

    /// Returns the keys of the account, the teller and the branch.
    pub(crate) fn balances(self, keys: &Keys) -> [Bytes; 3] {
        let teller = keys.row(TELLERS, self.teller.into());
        [keys.key(self.account), teller, keys.row(BRANCHES, self.branch.into())]
    }

    pub(crate) fn history(self, keys: &Keys) -> (Bytes, Bytes) {
        let record = [self.account, self.teller, self.branch, self.amount].map(u32::to_le_bytes);
        (keys.row(HISTORY, self.history_row), record.concat().into())
    }

    /// Returns the transaction as a one-shot commit, on tables of integers.
    pub(crate) fn one_shot(self, keys: &Keys) -> Commit {
        let (change, (key, record)) = (Arithmetic::Add(self.amount.into()), self.history(keys));
        Commit::new()
            .compute(integers::account(keys, self.account), change)
            .compute(keys.row(integers::TELLERS, self.teller.into()), change)
            .compute(keys.row(integers::BRANCHES, self.branch.into()), change)
            .put(key, record)
    }
}
