//! Threads transfer money between accounts. No account is overdrawn, and the total never changes.
//!
//! `cargo run -p palisade --example bank`
#![allow(clippy::print_stdout, reason = "it shows what it does")]

use std::thread;

use palisade::{BlockingClient, ClientError, Error, Table};

type Accounts = Table<String, u64, BlockingClient>;

pub(crate) fn main() -> Result<(), Error> {
    let db = &palisade::open_blocking("mem:")?;
    let accounts = &Accounts::open(db, "accounts")?;
    for name in ["ann", "bob", "eve"] {
        accounts.put(name, &100)?;
    }
    thread::scope(|scope| {
        let orders = [("ann", "bob", 7), ("bob", "eve", 11), ("eve", "ann", 13)];
        let threads = orders.map(|order| {
            scope.spawn(move || (0..100).try_for_each(|_| transfer(db, accounts, order)))
        });
        threads.into_iter().try_for_each(|thread| thread.join().expect("no transfer panics"))
    })?;
    let balances = accounts.rows(..).all()?;
    println!("{balances:?}");
    assert_eq!(balances.iter().map(|(_, balance)| balance).sum::<u64>(), 300);
    Ok(())
}

/// Moves an amount between two accounts, or as much of it as there is.
fn transfer(
    db: &BlockingClient,
    accounts: &Accounts,
    (from, to, amount): (&str, &str, u64),
) -> Result<(), ClientError> {
    // Transfers may lock their accounts in any order: one that loses its locks runs again.
    db.transact(|tx| {
        let source = accounts.get_for_update(tx, from)?.unwrap_or(0);
        let target = accounts.get_for_update(tx, to)?.unwrap_or(0);
        let moved = amount.min(source);
        accounts.put_in(tx, from, &(source - moved))?;
        accounts.put_in(tx, to, &(target + moved))
    })
}
