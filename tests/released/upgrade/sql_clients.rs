//! Clients of SQL that run through all nodes while these are replaced.
//!
//! One client for each node moves money, and audits the books after each transfer. Another one
//! changes the schema of their tables, and sends each statement to the next node. So each program
//! reads the rows and the descriptors that the other one has written.
//!
//! Invariants:
//! - The balance of each account is the sum of its transfers.
//! - An audit sees each transfer that was acknowledged before it, and none that has failed.

use std::{
    collections::BTreeSet,
    net::{Ipv4Addr, SocketAddr},
    sync::Arc,
    thread::{self, JoinHandle},
    time::Duration,
};

use futures_util::future::join_all;
use palisade_cluster::{Cluster, free_ports};
use palisade_map::Host;
use palisade_server::SqlConfig;
use parking_lot::Mutex;
use tokio_postgres::{Client, Error, error::SqlState};

use crate::{
    sql::{assert_answers, connect, indexes, load_dump},
    support::{eventually, pause, run},
};

const NODES: usize = 3;

const SCHEMA: &str = "
    CREATE TYPE channel AS ENUM ('web', 'desk');
    CREATE TABLE accounts (id int PRIMARY KEY, balance numeric(12, 2) NOT NULL DEFAULT 0);
    CREATE TABLE transfers (
        id bigserial PRIMARY KEY, tag int8 UNIQUE, payer int REFERENCES accounts,
        payee int REFERENCES accounts, amount numeric CHECK (amount > 0),
        channel channel DEFAULT 'web');
    CREATE INDEX ON transfers (payer DESC, channel);
    INSERT INTO accounts SELECT generate_series(0, 9);
    CREATE TABLE readings (id int, kind int);
    INSERT INTO readings SELECT i, i % 10 FROM generate_series(1, 3000) i";

/// From cluster version 22 on, the shards run its filter and its sum.
const LONG_SCAN: &str = "SELECT sum(id) FROM readings WHERE kind = 0";

/// Returns the number of accounts with a wrong balance, and the tags of all transfers.
const AUDIT: &str = "
    SELECT count(*), ARRAY(SELECT tag FROM transfers) FROM accounts WHERE balance <>
        (SELECT coalesce(sum(amount), 0) FROM transfers WHERE payee = accounts.id) -
        (SELECT coalesce(sum(amount), 0) FROM transfers WHERE payer = accounts.id)";

/// Each statement may be repeated. Their number is no multiple of [`NODES`], so each of them
/// reaches each node in turn.
const SCHEMA_CHANGES: [&str; 8] = [
    "ALTER TABLE transfers ADD IF NOT EXISTS fee numeric NOT NULL DEFAULT 0.5",
    "CREATE INDEX CONCURRENTLY IF NOT EXISTS by_payee ON transfers (payee, fee)",
    "CREATE OR REPLACE VIEW fees AS SELECT payee, sum(fee) FROM transfers GROUP BY payee",
    "CREATE TABLE IF NOT EXISTS reports (id serial PRIMARY KEY, fees numeric CHECK (fees > 0))",
    "INSERT INTO reports (fees) SELECT sum FROM fees",
    "ALTER TYPE channel ADD VALUE IF NOT EXISTS 'phone' BEFORE 'desk'",
    "DROP TABLE IF EXISTS reports",
    "ALTER TABLE transfers DROP IF EXISTS fee CASCADE",
];

#[derive(Default)]
struct Progress {
    /// The tags of the transfers that have committed.
    acknowledged: BTreeSet<i64>,
    /// The tags of the transfers that have certainly not committed.
    failed: BTreeSet<i64>,
    /// For each node, the transfers that it has acknowledged.
    transfers: [usize; NODES],
    schema_changes: usize,
    is_over: bool,
}

pub(super) struct SqlClients {
    addresses: [SocketAddr; NODES],
    progress: Arc<Mutex<Progress>>,
    thread: JoinHandle<()>,
}

impl SqlClients {
    /// Gives each node of a prepared cluster a listener, and returns their addresses.
    pub(super) fn configure(cluster: &mut Cluster) -> [SocketAddr; NODES] {
        let first_port = free_ports(NODES as u16).expect("free ports");
        [0, 1, 2].map(|node| {
            let address = Host::LOOPBACK.with_port(first_port + node);
            let sql = SqlConfig::new(address);
            cluster.change_config(node, |config| config.sql = Some(sql));
            (Ipv4Addr::LOCALHOST, first_port + node).into()
        })
    }

    /// Creates the tables, also those of the fixtures, and starts the clients.
    pub(super) fn start(addresses: [SocketAddr; NODES]) -> Self {
        run(async {
            open(addresses[0], "postgres").await.batch_execute(SCHEMA).await.unwrap();
            load_dump(addresses[0]).await;
        });
        let progress = Arc::new(Mutex::new(Progress::default()));
        let shared = progress.clone();
        let thread = thread::spawn(move || {
            let transfers = (0..NODES).map(|node| move_money(node, addresses[node], &shared));
            run(async { tokio::join!(join_all(transfers), change_schema(addresses, &shared)) });
        });
        Self { addresses, progress, thread }
    }

    /// Waits until each node has run a further transfer and a change of the schema. Checks that
    /// each node reads the tables of the fixtures.
    pub(super) async fn assert_all_nodes_serve(&self) {
        let Progress { transfers, schema_changes, .. } = *self.progress.lock();
        eventually(async || {
            assert!(!self.thread.is_finished(), "a client of SQL has panicked");
            let now = self.progress.lock();
            let has_advanced = (0..NODES).all(|node| now.transfers[node] > transfers[node])
                && now.schema_changes >= schema_changes + NODES;
            has_advanced.then_some(()).ok_or_else(|| "the clients of SQL are stuck".to_owned())
        })
        .await;
        for address in self.addresses {
            assert_answers(&open(address, "shop").await, "reads").await;
            let sum = open(address, "postgres").await.query_one(LONG_SCAN, &[]).await.unwrap();
            assert_eq!(sum.get::<_, i64>(0), 451_500);
        }
    }

    /// Stops the clients, and checks their tables and those of the fixtures.
    pub(super) async fn check(self) {
        self.progress.lock().is_over = true;
        self.thread.join().unwrap();
        let bank = open(self.addresses[0], "postgres").await;
        audit(&bank, &self.progress).await.unwrap();
        bank.batch_execute("DROP TABLE IF EXISTS reports").await.unwrap();
        indexes::assert_agree_with_tables(&bank).await;
        let shop = open(self.addresses[1], "shop").await;
        assert_answers(&shop, "writes").await;
        indexes::assert_agree_with_tables(&shop).await;
        let Progress { transfers, schema_changes, .. } = *self.progress.lock();
        println!("SQL: {transfers:?} transfers, {schema_changes} changes of the schema");
    }
}

/// Connects to a node, and waits for it if it restarts.
pub(super) async fn open(address: SocketAddr, database: &str) -> Client {
    eventually(async || connect(address, database).await.map_err(|error| format!("{error:?}")))
        .await
}

/// Panics unless a conflict or the stop of a node explains an error.
fn assert_expected(error: &Error, statement: &str) {
    let expected = [
        SqlState::T_R_SERIALIZATION_FAILURE,
        SqlState::T_R_STATEMENT_COMPLETION_UNKNOWN,
        SqlState::ADMIN_SHUTDOWN,
    ];
    assert!(error.code().is_none_or(|code| expected.contains(code)), "{statement}: {error:?}");
}

async fn move_money(node: usize, address: SocketAddr, progress: &Mutex<Progress>) {
    let mut random = fastrand::Rng::with_seed(node as u64);
    let mut client = open(address, "postgres").await;
    while !progress.lock().is_over {
        let (tag, payer, payee) = (random.i64(0..), random.u8(..10), random.u8(..10));
        let transfer = format!(
            "BEGIN;
            UPDATE accounts SET balance = balance - 1.25 WHERE id = {payer};
            INSERT INTO transfers (tag, payer, payee, amount)
                VALUES ({tag}, {payer}, {payee}, 1.25);
            UPDATE accounts SET balance = balance + 1.25 WHERE id = {payee};
            COMMIT"
        );
        let result = match client.batch_execute(&transfer).await {
            Ok(()) => {
                progress.lock().acknowledged.insert(tag);
                audit(&client, progress).await
            }
            Err(error) => {
                if error.code() == Some(&SqlState::T_R_SERIALIZATION_FAILURE) {
                    progress.lock().failed.insert(tag);
                }
                Err(error)
            }
        };
        match result {
            Ok(()) => progress.lock().transfers[node] += 1,
            Err(error) => {
                assert_expected(&error, &transfer);
                client = open(address, "postgres").await;
            }
        }
        pause(Duration::from_millis(200)).await;
    }
}

async fn audit(client: &Client, progress: &Mutex<Progress>) -> Result<(), Error> {
    let acknowledged = progress.lock().acknowledged.clone();
    let row = client.query_one(AUDIT, &[]).await?;
    assert_eq!(row.get::<_, i64>(0), 0, "balances differ from their transfers");
    let tags = BTreeSet::from_iter(row.get::<_, Vec<i64>>(1));
    assert!(tags.is_superset(&acknowledged), "an acknowledged transfer is missing");
    assert!(tags.is_disjoint(&progress.lock().failed), "a failed transfer has committed");
    Ok(())
}

async fn change_schema(addresses: [SocketAddr; NODES], progress: &Mutex<Progress>) {
    while !progress.lock().is_over {
        let number = progress.lock().schema_changes;
        let statement = SCHEMA_CHANGES[number % SCHEMA_CHANGES.len()];
        match open(addresses[number % NODES], "postgres").await.batch_execute(statement).await {
            Ok(()) => progress.lock().schema_changes += 1,
            Err(error) => assert_expected(&error, statement),
        }
        pause(Duration::from_millis(200)).await;
    }
}
