//! A cluster: the same calls, over the network.
//!
//! `cargo run -p palisade --example cluster -- HOST:PORT,HOST:PORT`, with the client addresses of a
//! running cluster (`palisade dev` serves the default one)
#![allow(clippy::print_stdout, reason = "it shows what it does")]

use palisade::{ClientError, Error, Table};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Error> {
    let nodes = std::env::args().nth(1).unwrap_or_else(|| "127.0.0.1:7000".to_owned());
    visit(&nodes).await
}

pub(crate) async fn visit(nodes: &str) -> Result<(), Error> {
    let db = palisade::open(&format!("palisade://{nodes}")).await?;
    let visits: Table<String, u64> = Table::open(&db, "visits").await?;
    let count = db
        .transact(async |tx| {
            let count = visits.get_for_update(tx, "home").await?.unwrap_or(0) + 1;
            visits.put_in(tx, "home", &count).await?;
            Ok::<_, ClientError>(count)
        })
        .await?;
    println!("visit {count}");

    // A snapshot: all ranges at one timestamp. It does not block writers.
    let snapshot = db.snapshot();
    let rows = visits.rows_at(&snapshot, ..).all().await?;
    println!("{} pages at {}", rows.len(), snapshot.at_ts().expect("something was read"));
    Ok(())
}
