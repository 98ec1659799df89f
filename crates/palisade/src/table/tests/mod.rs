//! Tests of tables, on databases in memory.

mod formats;
mod indexes;
mod many_rows;
mod programs;
mod scans;
mod schemas;

use std::fmt::Debug;

use serde::{Deserialize, Serialize};

use crate::{
    BlockingClient, Bytes, ClientError, Index, SerdeValue, StorageOptions, Table, TableScan,
};

type Outcome = Result<(), ClientError>;
type Blocking<K, V> = Table<K, V, BlockingClient>;
type Users = Blocking<u16, User>;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct User {
    email: String,
    age: u8,
}

impl SerdeValue for User {
    const NAME: &str = "User";
}

const EMAIL: Index<String, u16, User> = Index::unique("email", |_, user| user.email.clone());
const AGE: Index<u8, u16, User> = Index::new("age", |_, user| user.age);

fn user(email: &str, age: u8) -> User {
    User { email: email.into(), age }
}

fn database() -> BlockingClient {
    crate::open_blocking("mem:").unwrap()
}

/// Returns a database with three ranges: the users below 4, the others with the schema and the
/// ages, and the email addresses.
fn split_database() -> BlockingClient {
    let split_keys = ["users\0\x01\0\x04", "users\0\x03email"].map(Bytes::from).to_vec();
    let storage = StorageOptions { split_keys, ..Default::default() };
    crate::DatabaseBuilder::new().storage(storage).open_memory().unwrap().into()
}

fn indexed_users(db: &BlockingClient) -> Result<Users, ClientError> {
    Table::open_with(db, "users", &[&EMAIL, &AGE])
}

fn ids(scan: TableScan<'_, u16, User, BlockingClient>) -> Vec<u16> {
    scan.map(|row| row.unwrap().0).collect()
}

/// Counts the entries of all indexes of the users, including stale ones.
fn entries(db: &BlockingClient) -> usize {
    db.scan_prefix("users\0\x03").all().unwrap().len()
}

#[track_caller]
fn assert_refused(result: Result<impl Debug, ClientError>, message: &str) {
    let error = result.unwrap_err();
    assert!(error.to_string().contains(message), "{error}");
    assert!(!error.is_retryable() && !error.is_outcome_unknown());
}
