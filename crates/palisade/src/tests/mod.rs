//! Tests of transactions, on databases in memory with several ranges.

mod blocking;
mod calls;
mod deadlines;
mod errors;
mod expiry;
#[cfg(feature = "recipes")]
mod groups;
mod large_values;
#[cfg(feature = "recipes")]
pub(crate) mod locks;
mod model;
mod read_leases;
mod speculative_reads;
#[cfg(feature = "recipes")]
mod workflows;

use crate::{BlockingClient, Bytes, Client, StorageOptions};

/// Returns both clients of a database whose ranges are split at "h" and "p".
fn database() -> (BlockingClient, Client) {
    let storage = StorageOptions { split_keys: vec!["h".into(), "p".into()], ..Default::default() };
    let client = crate::DatabaseBuilder::new().storage(storage).open_memory().unwrap();
    (client.clone().into(), client)
}

fn integer(number: i64) -> Bytes {
    Bytes::copy_from_slice(&number.to_be_bytes())
}
