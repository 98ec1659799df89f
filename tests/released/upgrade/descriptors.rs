//! A program of release 4 runs its own SQL engine over a cluster that is upgraded. It works in a
//! database until that gets a descriptor with a new field, and then fails before it writes.

use std::{
    net::{Ipv4Addr, SocketAddr},
    process::{Child, Command, Stdio},
    time::Duration,
};

use palisade_cluster::{Cluster, free_ports};
use palisade_wire::ClusterVersion;
use tokio::time::timeout;
use tokio_postgres::{Client, error::SqlState};

use super::sql_clients::{SqlClients, open};
use super::{present_program, released_options, released_program, released_version, replace};
use crate::{
    sql::connect,
    support::{palisade, run, start_all, text},
};

const NEW_FEATURE: &str = "CREATE UNIQUE INDEX ON notes (tag) NULLS NOT DISTINCT";

/// `palisade sql` of the release, which ends with this value.
struct ReleasedEngine {
    process: Child,
    address: SocketAddr,
}

impl ReleasedEngine {
    fn start(cluster: &Cluster) -> Self {
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, free_ports(1).unwrap()));
        let nodes: Vec<_> = cluster.addresses().iter().map(ToString::to_string).collect();
        let mut command = Command::new(released_program());
        command.args(["sql", "--listen", &address.to_string(), "--connect", &nodes.join(",")]);
        Self { process: command.stdout(Stdio::null()).spawn().unwrap(), address }
    }
}

impl Drop for ReleasedEngine {
    fn drop(&mut self) {
        _ = self.process.kill();
        _ = self.process.wait();
    }
}

async fn count(client: &Client, table: &str) -> i64 {
    client.query_one(&format!("SELECT count(*) FROM {table}"), &[]).await.unwrap().get(0)
}

/// Uses the requests of version 22 between two nodes, beside a session of the release.
async fn use_queues_and_recalls(old: &Client, nodes: [SocketAddr; 2]) {
    let (holder, other) = (open(nodes[0], "postgres").await, open(nodes[1], "postgres").await);
    holder.batch_execute("CREATE TABLE busy AS SELECT 1 AS n").await.unwrap();
    for _ in 0..300 {
        assert_eq!([count(&holder, "busy").await, count(old, "busy").await], [1, 1]);
    }
    other.batch_execute("ALTER TABLE busy ADD m int").await.unwrap();

    // A node notices the finalization within a second. Until then, its sessions show no waits.
    let waiter = open(nodes[1], "postgres").await;
    waiter.batch_execute("SET lock_timeout = 100").await.unwrap();
    loop {
        holder.batch_execute("BEGIN; UPDATE busy SET n = 2").await.unwrap();
        let update = waiter.batch_execute("UPDATE busy SET n = 3");
        match timeout(Duration::from_secs(1), update).await {
            Ok(Err(error)) if error.code() == Some(&SqlState::LOCK_NOT_AVAILABLE) => break,
            _ => holder.batch_execute("ROLLBACK").await.unwrap(),
        }
    }
    let ended = "pg_stat_activity WHERE CASE WHEN state = 'idle in transaction' \
        THEN pg_terminate_backend(pid, 60000) END";
    assert_eq!(count(&other, ended).await, 1);

    // The release changes the catalog while a transaction of this program has changed it too.
    other.batch_execute("BEGIN; CREATE TABLE of_new ()").await.unwrap();
    old.batch_execute("CREATE TABLE of_old ()").await.unwrap();
    other.batch_execute("COMMIT").await.unwrap();
    for client in [old, &other] {
        assert_eq!(count(client, "of_old, of_new").await, 0);
    }
}

#[test]
#[ignore = "needs the released program"]
fn released_engine_works_until_a_database_has_a_new_feature() {
    if released_version() != ClusterVersion::SQL.0 {
        return;
    }
    let mut cluster = Cluster::prepare(released_options()).unwrap();
    let [node_address, other_address, _] = SqlClients::configure(&mut cluster);
    start_all(&mut cluster, 3);
    run(async {
        cluster.wait_until_serving().await.unwrap();
        let engine = ReleasedEngine::start(&cluster);
        let old = open(engine.address, "postgres").await;
        old.batch_execute("CREATE DATABASE other").await.unwrap();
        old.batch_execute("CREATE TABLE notes (tag int); CREATE TABLE log (n serial)")
            .await
            .unwrap();
        for node in 0..3 {
            replace(&mut cluster, node, &present_program()).await;
        }

        let new = open(node_address, "postgres").await;
        let early = new.batch_execute(NEW_FEATURE).await.unwrap_err();
        let early = early.as_db_error().unwrap();
        assert_eq!(early.message(), "NULLS NOT DISTINCT needs all nodes upgraded");
        assert!(early.hint().unwrap().contains("palisade upgrade finalize"));

        let finalized = palisade(&cluster, &["upgrade", "finalize"]).await;
        assert!(finalized.status.success(), "{}", text(&finalized));
        new.batch_execute("CREATE INDEX ON notes (abs(tag)); ALTER TABLE log ADD m int")
            .await
            .unwrap();
        old.batch_execute("INSERT INTO notes VALUES (NULL)").await.unwrap();
        use_queues_and_recalls(&old, [node_address, other_address]).await;
        // Enough uses give the session a read lease on the guard of the table that does not change.
        let log = old.prepare("INSERT INTO log (m) VALUES (1)").await.unwrap();
        for _ in 0..300 {
            old.execute(&log, &[]).await.unwrap();
        }

        new.batch_execute(NEW_FEATURE).await.unwrap();
        assert_eq!(
            old.execute(&log, &[]).await.unwrap_err().code(),
            Some(&SqlState::DATA_CORRUPTED)
        );
        for write in ["INSERT INTO notes VALUES (NULL)", "CREATE TABLE late ()", "DROP TABLE log"] {
            let error = old.batch_execute(write).await.unwrap_err();
            assert!(error.as_db_error().unwrap().message().contains("another release"), "{write}");
        }
        assert!(connect(engine.address, "postgres").await.is_err());
        assert_eq!([count(&new, "notes").await, count(&new, "log").await], [1, 300]);

        // A value can have the same effect.
        let (old, new) = (open(engine.address, "other").await, open(node_address, "other").await);
        old.batch_execute("CREATE TABLE t (a numeric); INSERT INTO t VALUES (1)").await.unwrap();
        new.batch_execute("INSERT INTO t VALUES ('NaN')").await.unwrap();
        assert!(old.batch_execute("DELETE FROM t").await.is_err());

        // A new database serves both until an index needs the rules of Unicode.
        new.batch_execute("CREATE DATABASE later").await.unwrap();
        let (old, new) = (open(engine.address, "later").await, open(node_address, "later").await);
        old.batch_execute("CREATE TABLE t (a text); INSERT INTO t VALUES ('Ä')").await.unwrap();
        new.batch_execute("CREATE INDEX ON t (lower(a))").await.unwrap();
        assert!(old.batch_execute("INSERT INTO t VALUES ('Ö')").await.is_err());
        assert_eq!(count(&new, "t WHERE lower(a) IN ('ä', 'ö')").await, 1);
    });
}
