//! The databases of SQL that `cede5b48` has stored, backed up and dumped.

use std::{fs, net::SocketAddr, path::Path, process::Command};

use tokio_postgres::Client;

use super::nodes;
use crate::{
    fixture,
    node_process::Ports,
    sql::{answer, assert_answers, connect, indexes, load_dump, login::log_in},
    support::{eventually, job::Job, run, stopped::program},
};

/// `palisade sql` on an embedded database. It is killed when this is dropped.
struct Server {
    address: SocketAddr,
    _process: Job,
}

impl Server {
    fn start(data_dir: &Path) -> Self {
        let mut command = Command::new(env!("CARGO_BIN_EXE_palisade"));
        command.args(["sql", "--json", "--listen", "127.0.0.1:0", "--connect"]);
        let mut process = Job::start(command.arg(format!("file:{}", data_dir.display())));
        let address = process.first_line()["sql"].as_str().unwrap().parse().unwrap();
        Self { address, _process: process }
    }

    async fn shop(&self) -> Client {
        connect(self.address, "shop").await.unwrap()
    }
}

fn succeed(dir: &Path, arguments: &str) {
    let (succeeds, output) = program(dir, arguments);
    assert!(succeeds, "{arguments}: {output}");
}

/// Restores backups in `dir` into a new database, and serves it.
fn restore(dir: &Path, source: &str, target: &str) -> Server {
    succeed(dir, &format!("backup restore {source} --connect file:{target}"));
    Server::start(&dir.join(target))
}

/// Checks the stored rows and objects, and then that writes and DDL work on top of them.
async fn assert_whole_and_writable(shop: &Client) {
    assert_answers(shop, "reads").await;
    indexes::assert_agree_with_tables(shop).await;
    assert_answers(shop, "invalid_index").await;
    assert_answers(shop, "writes").await;
    indexes::assert_agree_with_tables(shop).await;
}

/// Checks rows and names that `writer/changes.sql` has replaced.
async fn assert_before_changes(shop: &Client) {
    let customers = answer(shop, "SELECT name, mood FROM customers ORDER BY id").await;
    assert_eq!(customers, ["Ada|elated", "Bob|sad", "Cyd|calm", "NULL|fine"]);
    assert_eq!(answer(shop, "SELECT * FROM truncated, removed").await, ["1|before|1"]);
}

#[test]
fn killed_database_keeps_its_tables_and_takes_writes() {
    let dir = fixture::unpack("cede5b48/sql-embedded.tar.zst");
    run(async {
        let server = Server::start(&dir.path().join("data"));
        assert_whole_and_writable(&server.shop().await).await;
        drop(server);
        let shop = Server::start(&dir.path().join("data"));
        assert_eq!(answer(&shop.shop().await, "SELECT * FROM added").await, ["1|1|mild"]);
    });
}

#[test]
fn full_and_incremental_backups_restore_their_tables() {
    let dir = fixture::unpack("cede5b48/sql-embedded.tar.zst");
    run(async {
        assert_before_changes(&restore(dir.path(), "full.backup", "full").shop().await).await;
        let server = restore(dir.path(), "full.backup incremental.backup", "both");
        assert_whole_and_writable(&server.shop().await).await;
    });
}

#[test]
fn scheduled_backup_restores_each_time_and_is_continued() {
    let dir = fixture::unpack("cede5b48/sql-embedded.tar.zst");
    let dir = dir.path();
    let time = fs::read_to_string(dir.join("before-changes.txt")).unwrap();
    run(async {
        let early = restore(dir, &format!("schedule --at {}", time.trim()), "early");
        assert_before_changes(&early.shop().await).await;
        assert_whole_and_writable(&restore(dir, "schedule", "latest").shop().await).await;

        succeed(dir, "backup schedule schedule --once --keep 100y --connect file:latest");
        let continued = restore(dir, "schedule", "continued");
        assert_eq!(answer(&continued.shop().await, "SELECT * FROM added").await, ["1|1|mild"]);
    });
}

#[test]
fn dump_loads_with_the_same_answers() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path());
    run(async {
        // A dump has no invalid index.
        let shop = load_dump(server.address).await;
        assert_answers(&shop, "reads").await;
        assert_answers(&shop, "writes").await;
        indexes::assert_agree_with_tables(&shop).await;
    });
}

#[test]
fn killed_cluster_keeps_its_tables_and_their_grants() {
    const DENIED: &str = "ERROR:  42501";
    let (dir, ports) = (fixture::unpack("cede5b48/sql-cluster.tar.zst"), Ports::reserve(3));
    let log_in = async |node, user: &str, database: &str| {
        let token = fs::read_to_string(dir.path().join(format!("{user}.token"))).unwrap();
        let login = format!("user={user} password={token} dbname={database}");
        let client = log_in(ports.sql_address(node), &dir.path().join("ca.crt"), &login).await;
        client.map_err(|error| format!("ERROR:  {}", error.code().expect("a refusal").code()))
    };
    run(async {
        let _nodes = nodes::start_in(dir.path(), 3, ports).await;
        // A node that has just started may not know the users yet.
        let root = eventually(async || log_in(0, "root", "postgres").await).await;
        let web = eventually(async || log_in(1, "web", "shop").await).await;
        let ada = eventually(async || log_in(2, "ada", "shop").await).await;

        assert_answers(&ada, "reads").await;
        for statement in ["DELETE FROM online", "DROP VIEW countdown", "SELECT nextval('unused')"] {
            assert_eq!(answer(&ada, statement).await, [DENIED], "{statement}");
        }
        assert_whole_and_writable(&web).await;
        assert_eq!(answer(&web, "CREATE DATABASE other").await, [DENIED]);

        assert_eq!(answer(&root, "SELECT * FROM private").await, ["only for administrators"]);
        root.batch_execute("CREATE DATABASE other").await.unwrap();
        assert_eq!(log_in(1, "web", "postgres").await.unwrap_err(), DENIED);
        assert_eq!(log_in(1, "web", "other").await.unwrap_err(), DENIED);
        assert_eq!(log_in(0, "root", "gone").await.unwrap_err(), "ERROR:  3D000");
    });
}
