//! The sessions of SQL on real nodes: their limits, and their ends.

use std::time::{Duration, Instant};

use futures_util::future::join_all;
use rustix::process::Signal;
use tokio_postgres::Client;

use crate::{
    sql::{ANY_USER, ask, code, connect, start_cluster},
    support::{job::Job, pause, run, shell::Shell},
};

pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Returns the token of a new user.
pub(crate) fn add_user(shell: &Shell, name: &str, role: &str) -> String {
    shell
        .run(&format!("palisade user add {name} --role {role} >&2; palisade user token {name}"))
        .remove(0)
}

pub(crate) async fn log_in(
    shell: &Shell,
    user: &str,
    token: &str,
) -> Result<Client, tokio_postgres::Error> {
    let login = format!("user={user} password={token} dbname=postgres");
    connect(shell.port + 900, &login, Some(shell.file("ca.crt"))).await
}

#[test]
fn sessions_end_with_their_user_or_their_token() {
    let (shell, _node) = Shell::with_secure_node();
    let [gone, revoked, kept] =
        ["gone", "revoked", "kept"].map(|name| add_user(&shell, name, "client"));
    run(async {
        let idle = log_in(&shell, "gone", &gone).await.unwrap();
        let busy = log_in(&shell, "revoked", &revoked).await.unwrap();
        let other = log_in(&shell, "kept", &kept).await.unwrap();
        let revoke = async {
            shell.run("palisade user remove gone; palisade user revoke-token revoked --all");
            while !idle.is_closed() {
                pause(POLL_INTERVAL).await;
            }
        };
        assert_eq!(tokio::join!(ask(&busy, "SELECT pg_sleep(1e6)"), revoke).0, "28000");
        assert_eq!(ask(&other, "SELECT count(*) FROM pg_tables WHERE false").await, "0");
    });
}

#[test]
fn user_has_a_limit_on_its_sessions_and_an_administrator_has_none() {
    let (shell, node) = Shell::with_secure_node();
    let [web, root] =
        [("web", "client"), ("root", "admin")].map(|(name, role)| add_user(&shell, name, role));
    node.stop(Signal::TERM);
    shell.run("sed -i 's/^connections_per_user = 800/connections_per_user = 2/' node-0.toml");
    let _node = Job::start(&mut shell.command("exec palisade start --config node-0.toml 2>log"));
    shell.wait_for("palisade user list");
    run(async {
        let mut sessions = Vec::new();
        while sessions.len() < 2 {
            sessions.extend(log_in(&shell, "web", &web).await);
            pause(POLL_INTERVAL).await;
        }
        assert_eq!(code(log_in(&shell, "web", &web).await), "53300");
        for _ in 0..3 {
            sessions.push(log_in(&shell, "root", &root).await.unwrap());
        }
    });
}

/// Inserts the numbers from `first` on, and returns how many were acknowledged.
async fn insert_until_it_ends(client: &Client, first: i32) -> i32 {
    let insert = client.prepare("INSERT INTO t VALUES ($1)").await.unwrap();
    let mut count = 0;
    while client.execute(&insert, &[&(first + count)]).await.is_ok() {
        count += 1;
    }
    count
}

#[test]
fn node_that_shuts_down_answers_each_commit_and_frees_its_locks() {
    run(async {
        let (mut cluster, _, ports) = start_cluster().await;
        let open = async |node: usize| connect(ports[node], ANY_USER, None).await.unwrap();
        let (observer, holder) = (open(0).await, open(2).await);
        ask(&observer, "CREATE TABLE t (id int PRIMARY KEY); CREATE TABLE u (id int PRIMARY KEY)")
            .await;
        ask(&observer, "INSERT INTO u VALUES (1)").await;
        assert_eq!(ask(&holder, "SELECT pg_try_advisory_lock(7); BEGIN; DELETE FROM u").await, "t");
        let writers = join_all((0..8).map(|_| open(2))).await;
        let inserts = writers
            .iter()
            .zip(0..)
            .map(|(client, number)| insert_until_it_ends(client, number << 24));
        let stop = async {
            while ask(&observer, "SELECT count(DISTINCT id / 16777216) FROM t").await != "8" {}
            cluster.signal(2, Signal::TERM).unwrap();
            while cluster.is_running(2) {
                pause(POLL_INTERVAL).await;
            }
        };
        let (counts, held, ()) =
            tokio::join!(join_all(inserts), ask(&holder, "SELECT pg_sleep(1e6)"), stop);
        assert_eq!(held, "57P01");
        assert_eq!(ask(&observer, "SELECT pg_try_advisory_lock(7)").await, "t");
        assert_eq!(ask(&observer, "SELECT id FROM u FOR UPDATE NOWAIT").await, "1");
        let acknowledged: i32 = counts.iter().sum();
        assert_eq!(ask(&observer, "SELECT count(*) FROM t").await, acknowledged.to_string());
    });
}

/// Returns the answers to a user who reads the table `t` of the databases `shop` and `payroll`.
async fn reach(shell: &Shell, token: &str) -> [String; 2] {
    let read = async |database| {
        let login = format!("user=web password={token} dbname={database}");
        match connect(shell.port + 900, &login, Some(shell.file("ca.crt"))).await {
            Ok(client) => ask(&client, "TABLE t").await,
            refused => code(refused),
        }
    };
    [read("shop").await, read("payroll").await]
}

pub(crate) async fn create_databases(shell: &Shell, root: &str, names: &[&str]) {
    for name in names {
        let first = log_in(shell, "root", root).await.unwrap();
        first.batch_execute(&format!("CREATE DATABASE {name}")).await.unwrap();
        let login = format!("user=root password={root} dbname={name}");
        let own = connect(shell.port + 900, &login, Some(shell.file("ca.crt"))).await.unwrap();
        let fill = format!("CREATE TABLE t (name text); INSERT INTO t VALUES ('{name}')");
        own.batch_execute(&fill).await.unwrap();
    }
}

pub(crate) const GRANT_SHOP: &str =
    "palisade role add shop; palisade role grant shop --read --write --database shop";

#[test]
fn grant_stays_with_the_name_of_its_database_over_restores() {
    let (shell, _node) = Shell::with_secure_node();
    let root = add_user(&shell, "root", "admin");
    let restore = |file| drop(shell.run(&format!("palisade backup restore {file} --replace")));
    run(async {
        log_in(&shell, "root", &root).await.unwrap();
        shell.run("palisade backup create empty");
        create_databases(&shell, &root, &["shop"]).await;
        shell.run(GRANT_SHOP);
        let web = add_user(&shell, "web", "shop");
        shell.run("palisade backup create first");
        log_in(&shell, "root", &root)
            .await
            .unwrap()
            .batch_execute("DROP DATABASE shop")
            .await
            .unwrap();
        restore("first");
        assert_eq!(reach(&shell, &web).await, ["shop", "3D000"]);
        shell.expect("palisade backup restore empty --replace", 0, "the role shop had the grant");
        create_databases(&shell, &root, &["payroll", "shop"]).await;
        assert_eq!(reach(&shell, &web).await, ["42501", "42501"]);
        shell.expect("palisade role show shop", 0, "write database \"shop\" once a restore");
        shell.run("palisade backup create swapped");
        restore("swapped");
        assert_eq!(reach(&shell, &web).await, ["shop", "42501"]);
        restore("empty");
        shell.run("palisade role revoke shop --read --write --database shop");
        restore("swapped");
        assert_eq!(reach(&shell, &web).await, ["42501", "42501"]);
    });
}

/// The node may run, and admit the old grant until its policy expires after 10 s. The test relies
/// on time only in the direction in which load can't make it fail.
#[test]
fn restore_outwaits_the_old_grants_of_a_node_that_it_does_not_reach() {
    let (shell, [_first, _second, third]) = Shell::with_secure_nodes();
    let root = add_user(&shell, "root", "admin");
    run(async {
        create_databases(&shell, &root, &["shop", "payroll"]).await;
        shell.run(&format!("palisade backup create both; {GRANT_SHOP}"));
        let web = add_user(&shell, "web", "shop");
        drop(third);
        let start = Instant::now();
        shell.run("palisade backup restore both --replace");
        assert!(start.elapsed() > Duration::from_secs(10));
        assert_eq!(reach(&shell, &web).await, ["shop", "42501"]);
    });
}

const DAMAGE_THE_LIST: &str = r"palisade put -e '\xff\xffpalisade/s/\x20' damage";

/// The role has two grants of `shop`: one waits for a restore, and one gives access.
#[test]
fn revoke_fails_if_it_cannot_read_the_list_of_databases() {
    let (shell, _node) = Shell::with_secure_node();
    let root = add_user(&shell, "root", "admin");
    run(async {
        shell.run("palisade backup create empty");
        create_databases(&shell, &root, &["shop"]).await;
        shell.run(&format!("{GRANT_SHOP}; palisade backup restore empty --replace"));
        create_databases(&shell, &root, &["shop"]).await;
        shell.run("palisade role grant shop --read --write --database shop");
        shell.expect("palisade role revoke shop --read --database none", 1, "does not exist");
        shell.run(DAMAGE_THE_LIST);
        shell.expect("palisade role revoke shop --read --database shop", 1, "is damaged");
    });
}

#[test]
fn restore_replaces_a_damaged_list_of_databases_and_passes_no_grant_on() {
    let (shell, _node) = Shell::with_secure_node();
    let root = add_user(&shell, "root", "admin");
    run(async {
        shell.run("palisade backup create empty");
        create_databases(&shell, &root, &["payroll", "shop"]).await;
        shell.run("palisade backup create swapped; palisade backup restore empty --replace");
        create_databases(&shell, &root, &["shop", "payroll"]).await;
        shell.run(GRANT_SHOP);
        let web = add_user(&shell, "web", "shop");
        shell.run(&format!("palisade user export users; {DAMAGE_THE_LIST}"));
        shell.expect("palisade user export others", 1, "is damaged");
        shell.run("palisade backup create damaged");
        let restored = shell.command("palisade backup restore swapped --replace").output().unwrap();
        assert_eq!(reach(&shell, &web).await, ["42501", "42501"]);
        assert!(String::from_utf8_lossy(&restored.stderr).contains("databases is damaged"));

        shell.run("palisade role grant shop --read --database shop");
        shell.expect("palisade backup restore damaged --replace", 0, "backup's list");
        shell.expect("palisade user import users", 1, "is damaged");
        shell.run("palisade backup restore swapped --replace");
        assert_eq!(reach(&shell, &web).await, ["shop", "42501"]);
    });
}

#[test]
fn imported_grant_reaches_the_database_with_its_name() {
    let [(old, _first), (new, _second), (restored, _third)] =
        [(); 3].map(|()| Shell::with_secure_node());
    let [users, backup] = ["users.json", "backup"].map(|name| old.file(name).display().to_string());
    run(async {
        create_databases(&old, &add_user(&old, "root", "admin"), &["shop", "payroll"]).await;
        old.run(&format!("{GRANT_SHOP}; palisade user remove root"));
        let web = add_user(&old, "web", "shop");
        old.run(&format!("palisade user export {users}; palisade backup create {backup}"));

        create_databases(&new, &add_user(&new, "root", "admin"), &["payroll", "shop"]).await;
        new.run(&format!("palisade user import {users}; palisade user import {users}"));
        assert_eq!(reach(&new, &web).await, ["shop", "42501"]);

        restored.expect(&format!("palisade user import {users}"), 0, "\"shop\" is absent");
        restored.run(&format!("palisade backup restore {backup}"));
        assert_eq!(reach(&restored, &web).await, ["shop", "42501"]);
    });
}
