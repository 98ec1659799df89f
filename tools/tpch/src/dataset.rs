//! The schema `tpch` of a server, and the times of its queries.

use std::{pin::pin, time::Instant};

use bytes::Bytes;
use futures_util::SinkExt;
use palisade_load::Cause;
use palisade_tpcc::sql::{connect, explained};
use serde::Serialize;
use tokio_postgres::{Client, NoTls, SimpleQueryMessage};

use crate::{TABLES, chunks, query};

/// The schema `tpch`. Each call fails with the error of the server or of the connection.
#[derive(Debug)]
pub struct Dataset {
    server: String,
    client: Client,
}

/// The answer and the times of one query.
#[derive(Clone, Debug, Serialize)]
pub struct Measured {
    /// The number of the query.
    pub query: usize,
    /// The number of rows in its answer.
    pub rows: usize,
    /// The CRC-32 of those rows, as text and in their order.
    pub checksum: u32,
    /// The time of each run, until its last row has arrived.
    pub times_ms: Vec<f64>,
}

impl Measured {
    /// Returns the time of the fastest run.
    pub fn least_ms(&self) -> f64 {
        self.times_ms.iter().copied().fold(f64::INFINITY, f64::min)
    }
}

impl Dataset {
    /// Creates the schema and its tables, and fails if it exists. `server` is a connection string
    /// of a listener that needs no TLS.
    pub async fn create(server: &str) -> Result<Self, Cause> {
        let client = connect(server).await.map_err(explained)?;
        let statements = format!("CREATE SCHEMA tpch; SET search_path = tpch; {TABLES}");
        client.batch_execute(&statements).await.map_err(explained)?;
        Ok(Self { server: server.to_owned(), client })
    }

    /// Writes the rows of a scale, and gathers their statistics.
    pub async fn load(&self, scale: f64) -> Result<(), Cause> {
        for chunk in chunks(scale) {
            let mut sink = pin!(self.client.copy_in(&chunk.statement()).await.map_err(explained)?);
            sink.send(Bytes::from(chunk.lines)).await.map_err(explained)?;
            sink.finish().await.map_err(explained)?;
        }
        let tables = "region, nation, part, supplier, partsupp, customer, orders, lineitem";
        self.client.batch_execute(&format!("VACUUM ANALYZE {tables}")).await.map_err(explained)
    }

    /// Runs a query once to warm the caches, and then `repeats` times. Also fails if two runs have
    /// different answers.
    ///
    /// # Panics
    ///
    /// If the number is not among [`QUERIES`](crate::QUERIES).
    pub async fn measure(&self, number: usize, repeats: u32) -> Result<Measured, Cause> {
        let text = query(number);
        let answer = async || self.client.simple_query(&text).await.map_err(explained);
        let (rows, checksum) = digest(&answer().await?);
        let mut times_ms = Vec::new();
        for _ in 0..repeats {
            let began = Instant::now();
            let messages = answer().await?;
            times_ms.push(began.elapsed().as_secs_f64() * 1000.0);
            if digest(&messages) != (rows, checksum) {
                return Err("two runs have different answers".into());
            }
        }
        Ok(Measured { query: number, rows, checksum, times_ms })
    }

    /// Drops the schema. It first cancels a statement whose caller has given up.
    pub async fn remove(self) -> Result<(), Cause> {
        self.client.cancel_token().cancel_query(NoTls).await.map_err(explained)?;
        drop(self.client);
        let client = connect(&self.server).await.map_err(explained)?;
        client.batch_execute("DROP SCHEMA tpch CASCADE").await.map_err(explained)
    }
}

/// Returns the number of rows in an answer, and their checksum.
fn digest(messages: &[SimpleQueryMessage]) -> (usize, u32) {
    let (mut rows, mut hasher) = (0, crc32fast::Hasher::new());
    for message in messages {
        let SimpleQueryMessage::Row(row) = message else { continue };
        for column in 0..row.len() {
            hasher.update(row.get(column).unwrap_or("NULL").as_bytes());
            hasher.update(b"|");
        }
        rows += 1;
    }
    (rows, hasher.finalize())
}
