//! Foreign keys, online index builds, advisory locks, TPC-C and TPC-H on real nodes.

use std::{cell::Cell, time::Duration};

use futures_util::future::join_all;
use palisade::sql::Connection;
use palisade_bench::{Peer, Tpcc, Trial};
use palisade_tpcc::{Population, Scale, sql::SqlDataset};
use tokio_postgres::Client;

use crate::{
    sql::{ANY_USER, ask, connect, split_and_switch, start_cluster},
    support::{self, job::Job, pause, run, shell::Shell},
};

const SCHEMA: &str = "
    CREATE TABLE a (id int PRIMARY KEY);
    CREATE TABLE b (a int REFERENCES a ON DELETE CASCADE ON UPDATE CASCADE, id int,
        PRIMARY KEY (a, id));
    CREATE TABLE c (a int, b int, tag uuid DEFAULT gen_random_uuid(), PRIMARY KEY (a, b),
        FOREIGN KEY (a, b) REFERENCES b ON DELETE CASCADE ON UPDATE CASCADE INITIALLY DEFERRED);
    INSERT INTO a SELECT generate_series(0, 999);
    INSERT INTO b SELECT id, n FROM a, generate_series(0, 3) n;
    INSERT INTO c TABLE b";

/// Returns a change of a few parents, which are spread over the steps of a build.
fn change(random: &mut fastrand::Rng) -> String {
    let ([a, other], b) = ([(); 2].map(|()| 83 * random.u32(..12)), random.u32(..6));
    match random.u8(..8) {
        0 => format!("DELETE FROM a WHERE id = {a}"),
        1 => format!("UPDATE a SET id = {other} WHERE id = {a}"),
        2 | 3 => format!("INSERT INTO a VALUES ({a})"),
        4 => format!("UPDATE c SET tag = DEFAULT WHERE a = {}", random.u32(..1000)),
        _ => format!("INSERT INTO c VALUES ({a}, {b}); INSERT INTO b VALUES ({a}, {b})"),
    }
}

/// Builds an index, and compares it and the foreign keys with the tables, each in one snapshot.
/// Returns the differences, or the code with which the build has failed.
async fn build_and_check(owner: &Client) -> String {
    while ask(owner, "DROP INDEX IF EXISTS i").await == "40003" {}
    match &*ask(owner, "CREATE UNIQUE INDEX CONCURRENTLY i ON c (tag)").await {
        "" => {}
        "40003" => return String::new(),
        code => return format!("error {code}"),
    }
    let indexed = "SELECT * FROM c WHERE tag >= repeat('0', 32)::uuid";
    assert!(ask(owner, &format!("EXPLAIN {indexed}")).await.contains("using i "));
    let index = format!("TABLE c EXCEPT ALL {indexed}; {indexed} EXCEPT ALL TABLE c");
    let keys = "SELECT a FROM b EXCEPT TABLE a; SELECT a, b FROM c EXCEPT TABLE b";
    ask(owner, &index).await + &ask(owner, keys).await
}

#[cfg(feature = "planted-faults")]
#[test]
fn comparison_with_the_tables_shows_each_planted_fault() {
    use palisade_sql::Fault;

    for fault in [Fault::UnlockedBuild, Fault::UncheckedParent] {
        let port = crate::sql::server_with(fault);
        run(async {
            let owner = connect(port, ANY_USER, None).await.unwrap();
            let writer = connect(port, ANY_USER, None).await.unwrap();
            assert_eq!(ask(&owner, SCHEMA).await, "");
            let mut random = fastrand::Rng::with_seed(1);
            let writes = async {
                loop {
                    ask(&writer, &change(&mut random)).await;
                }
            };
            let builds = async {
                for _ in 0..100 {
                    match &*build_and_check(&owner).await {
                        "" => {}
                        // A row has moved since the build read it, and is its own duplicate.
                        "error 23505" if fault == Fault::UnlockedBuild => return,
                        rows => return assert!(!rows.starts_with("error"), "{fault:?}: {rows}"),
                    }
                }
                panic!("{fault:?} was not caught");
            };
            tokio::select! { () = writes => {}, () = builds => {} }
        });
    }
}

#[test]
fn indexes_and_foreign_keys_agree_with_their_tables_under_kills_and_splits() {
    run(async {
        let (mut cluster, admin, ports) = start_cluster().await;
        let owner = connect(ports[0], ANY_USER, None).await.unwrap();
        assert_eq!(ask(&owner, SCHEMA).await, "");
        let (commits, is_over) = (Cell::new(0), Cell::new(false));
        let write = async |port: u16| {
            let mut random = fastrand::Rng::with_seed(port.into());
            while !is_over.get() {
                pause(Duration::from_millis(20)).await;
                let Ok(client) = connect(port, ANY_USER, None).await else { continue };
                while !is_over.get() && !client.is_closed() {
                    match &*ask(&client, &change(&mut random)).await {
                        "" => commits.update(|it| it + 1),
                        "23503" | "23505" | "40001" | "40003" => {}
                        other => assert!(other.len() > 5, "{other}"),
                    }
                }
            }
        };
        let builds = async {
            while !is_over.get() {
                assert_eq!(build_and_check(&owner).await, "");
            }
        };
        let faults = async {
            let observer = connect(ports[0], ANY_USER, None).await.unwrap();
            for round in 0..support::setting("PALISADE_ROUNDS", 2) as u16 {
                split_and_switch(&admin, round).await;
                while ask(&observer, "TABLE pg_stat_progress_create_index").await.is_empty() {}
                cluster.kill(1 + round % 2).unwrap();
                let goal = commits.get() + 50;
                while commits.get() < goal {
                    pause(Duration::from_millis(5)).await;
                }
                cluster.start_node(1 + round % 2).unwrap();
                cluster.wait_until_serving().await.unwrap();
            }
            is_over.set(true);
        };
        tokio::join!(join_all(ports.map(&write)), builds, faults);
    });
}

#[test]
fn advisory_lock_of_a_killed_node_passes_to_a_rust_program() {
    run(async {
        let (mut cluster, admin, ports) = start_cluster().await;
        let holder = connect(ports[2], ANY_USER, None).await.unwrap();
        assert_eq!(ask(&holder, "SELECT pg_try_advisory_lock(7)").await, "t");
        let mut sql = Connection::open(&admin, "postgres").await.unwrap();
        assert_eq!(sql.execute("SELECT WHERE pg_try_advisory_lock(7)", &[]).await.unwrap(), 0);
        cluster.kill(2).unwrap();
        assert_eq!(sql.execute("SELECT pg_advisory_lock(7)", &[]).await.unwrap(), 1);
    });
}

#[test]
fn tpcc_keeps_its_conditions_and_replaces_no_schema() {
    run(async {
        let (_cluster, _, [port, ..]) = start_cluster().await;
        let server = format!("host=127.0.0.1 port={port} {ANY_USER}");
        let population = Population::new(Scale::small(1).unwrap(), 1);
        let dataset = SqlDataset::create(&server, population).await.unwrap();
        dataset.load().await.unwrap();
        let again = SqlDataset::create(&server, population).await.unwrap_err();
        assert!(again.to_string().contains("already exists"), "{again}");
        let trial = Trial {
            tpcc: Some(Tpcc::default()),
            clients: 4,
            operations: Some(100),
            duration: Duration::from_hours(1),
            ..Trial::default()
        };
        for queues in [true, false] {
            let run = Peer::remote("SQL").measure_sql(&dataset, &trial, queues).await.unwrap().run;
            assert_eq!((run.errors, &*run.check.verdict), (0, "ok"));
        }
        dataset.remove().await.unwrap();
    });
}

#[test]
fn bench_runs_tpch_refuses_the_options_of_tpcc_and_leaves_no_schema() {
    let shell = Shell::new();
    let mut server = Job::start(
        &mut shell.command("exec palisade sql --json --listen 127.0.0.1:0 --connect mem:"),
    );
    let line = server.first_line();
    let (_, port) = line["sql"].as_str().unwrap().rsplit_once(':').unwrap();
    let bench = format!("palisade bench sql --server 'host=127.0.0.1 port={port} {ANY_USER}'");
    for (options, refusal) in [
        ("--scale 1", "--scale needs --workload tpch"),
        ("--workload tpch --scale 0", "expected a number from 0.01"),
        ("--workload tpch --clients 2", "tpch takes only"),
        ("--workload tpch --warehouses 2", "tpch takes only"),
    ] {
        let lines = shell.run(&format!("{bench} {options} 2>&1 || echo failed")).join("\n");
        assert!(lines.contains(refusal) && lines.ends_with("failed"), "{options}: {lines}");
    }
    let unwritable = "--workload tpch --scale 0.01 --repeats 1 --quiet --json absent/times.json";
    let lines = shell.run(&format!("{bench} {unwritable} 2>&1 || echo failed"));
    assert!(lines.len() == 2 && lines[0].contains("absent/times.json"), "{lines:?}");
    let options = "--workload tpch --scale 0.01 --repeats 1 --quiet --json times.json";
    let table = shell.run(&format!("{bench} {options}"));
    assert_eq!(table.len(), 24, "{table:?}");
    let results: serde_json::Value =
        serde_json::from_str(&shell.run("cat times.json").concat()).unwrap();
    assert_eq!(results["queries"][0]["rows"], 4);
    assert_eq!(results["queries"][21]["times_ms"].as_array().unwrap().len(), 1);
    run(async {
        let client = connect(port.parse().unwrap(), ANY_USER, None).await.unwrap();
        assert_eq!(
            ask(&client, "SELECT count(*) FROM pg_namespace WHERE nspname = 'tpch'").await,
            "0"
        );
    });
}
