//! Sessions of SQL on real nodes see and end each other.

use std::net::SocketAddr;

use palisade_cluster::free_ports;
use serde_json::json;
use tokio::net::TcpStream;
use tokio_postgres::{Client, NoTls};

use crate::{
    sql::{ANY_USER, ask, connect, start_cluster},
    sql_sessions::{GRANT_SHOP, POLL_INTERVAL, add_user, create_databases, log_in},
    support::{pause, run, shell::Shell},
    true_health::overview,
};

async fn await_answer(client: &Client, query: &str, answer: &str) {
    while ask(client, query).await != answer {
        pause(POLL_INTERVAL).await;
    }
}

#[test]
fn operator_finds_and_ends_a_blocking_session_from_another_node() {
    run(async {
        let (mut cluster, _, ports) = start_cluster().await;
        let page = SocketAddr::from(([127, 0, 0, 1], free_ports(1).unwrap()));
        cluster.stop(0).unwrap();
        cluster.change_config(0, |config| config.metrics_address = Some(page.into()));
        cluster.start_node(0).unwrap();
        cluster.wait_until_serving().await.unwrap();
        let open = async |node: usize| connect(ports[node], ANY_USER, None).await.unwrap();
        let (operator, holder, waiter) = (open(0).await, open(1).await, open(2).await);
        ask(&operator, "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)").await;
        let held = ask(&holder, "BEGIN; DELETE FROM t; SELECT pg_backend_pid()").await;
        let waiting = ask(&waiter, "SELECT pg_backend_pid()").await;
        assert!(held.len() == 7 && held.starts_with('1'), "{held} names its node");
        let count = "SELECT numbackends FROM pg_stat_database WHERE datname = 'postgres'";
        assert_eq!(ask(&operator, count).await, "3");

        let (blockers, delete) =
            (format!("SELECT unnest(pg_blocking_pids({waiting}))"), "DELETE FROM t RETURNING id");
        let cancel_at_other_node = async {
            await_answer(&operator, &blockers, &held).await;
            let socket = TcpStream::connect(("127.0.0.1", ports[0])).await.unwrap();
            waiter.cancel_token().cancel_query_raw(socket, NoTls).await.unwrap();
        };
        assert_eq!(tokio::join!(ask(&waiter, delete), cancel_at_other_node).0, "57014");

        let terminate = async {
            await_answer(&operator, &blockers, &held).await;
            let shown = || overview(page)["sql"]["waits"].clone();
            while shown()[1]["blockers"] != json!([held.parse::<u32>().unwrap()]) {
                pause(POLL_INTERVAL).await;
            }
            assert_eq!(shown()[0]["state"], "idle in transaction");
            ask(&operator, &format!("SELECT pg_terminate_backend({held}, 60000)")).await
        };
        assert_eq!(tokio::join!(ask(&waiter, delete), terminate), ("1".into(), "t".into()));
        assert_eq!(ask(&operator, count).await, "2");
    });
}

#[test]
fn sessions_of_a_node_come_in_pages_and_those_of_a_dead_node_are_left_out() {
    run(async {
        let (mut cluster, _, ports) = start_cluster().await;
        let mut sessions = Vec::new();
        for node in [0].into_iter().chain([1; 300]).chain([2]) {
            sessions.push(connect(ports[node], ANY_USER, None).await.unwrap());
        }
        let count = "SELECT count(*) FROM pg_stat_activity";
        await_answer(&sessions[0], count, "302").await;
        cluster.kill(2).unwrap();
        await_answer(&sessions[0], count, "301").await;
    });
}

#[test]
fn user_sees_and_ends_only_its_own_sessions() {
    let (shell, _node) = Shell::with_secure_node();
    let root = add_user(&shell, "root", "admin");
    run(async {
        create_databases(&shell, &root, &["shop"]).await;
        shell.run(GRANT_SHOP);
        let in_shop = async |user| {
            let login =
                format!("user={user} password={} dbname=shop", add_user(&shell, user, "shop"));
            connect(shell.port + 900, &login, Some(shell.file("ca.crt"))).await.unwrap()
        };
        let (ann, bob) = (in_shop("ann").await, in_shop("bob").await);
        let root = log_in(&shell, "root", &root).await.unwrap();
        let of_bob = ask(&bob, "SELECT pg_backend_pid()").await;
        let all = "SELECT concat_ws('/', usename, left(query, 14), host(client_addr)) \
                   FROM pg_stat_activity ORDER BY 1";
        // The administrator is in a database that `ann` may not read.
        await_answer(&ann, all, "ann/SELECT concat_/127.0.0.1 bob/<insufficient ").await;
        assert!(ask(&root, all).await.contains("bob/SELECT pg_back/127.0.0.1"));
        for function in ["pg_cancel_backend", "pg_terminate_backend"] {
            assert_eq!(ask(&ann, &format!("SELECT {function}({of_bob})")).await, "42501");
        }
        assert_eq!(ask(&root, &format!("SELECT pg_terminate_backend({of_bob}, 60000)")).await, "t");
        assert_eq!(ask(&ann, "SELECT pg_terminate_backend(pg_backend_pid())").await, "57P01");
    });
}

#[test]
fn former_administrator_sees_and_ends_no_other_session() {
    let (shell, _node) = Shell::with_secure_node();
    let (root, ada) = (add_user(&shell, "root", "admin"), add_user(&shell, "ada", "admin"));
    run(async {
        create_databases(&shell, &root, &["shop"]).await;
        shell.run(GRANT_SHOP);
        let login = format!("user=ada password={ada} dbname=shop");
        let ada = connect(shell.port + 900, &login, Some(shell.file("ca.crt"))).await.unwrap();
        let root = log_in(&shell, "root", &root).await.unwrap();
        let of_root = ask(&root, "SELECT pg_backend_pid()").await;
        let seen = format!("SELECT count(*) FROM pg_stat_activity WHERE pid = {of_root}");
        assert_eq!(ask(&ada, &seen).await, "1");
        shell.run("palisade user grant ada shop; palisade user revoke ada admin");
        await_answer(&ada, &seen, "0").await;
        assert_eq!(ask(&ada, &format!("SELECT pg_terminate_backend({of_root})")).await, "42501");
    });
}

#[test]
fn locks_outlast_the_orderly_stop_of_each_other_node() {
    run(async {
        let (mut cluster, _, ports) = start_cluster().await;
        let open = async || connect(ports[0], ANY_USER, None).await.unwrap();
        let (operator, holder, waiter) = (open().await, open().await, open().await);
        ask(&operator, "CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 0)")
            .await;
        let (update, waits) = (
            "UPDATE t SET n = n + 1 RETURNING n",
            "SELECT count(*) FROM pg_locks WHERE NOT granted",
        );
        assert_eq!(ask(&holder, &format!("BEGIN; {update}")).await, "1");
        let restart = async {
            for node in [1, 2] {
                await_answer(&operator, waits, "1").await;
                cluster.stop(node).unwrap();
                cluster.start_node(node).unwrap();
                cluster.wait_until_serving().await.unwrap();
            }
            ask(&holder, &format!("{update}; COMMIT")).await
        };
        assert_eq!(tokio::join!(ask(&waiter, update), restart), ("3".into(), "2".into()));
    });
}
