//! SQL and the shards of its own node: the pipes between them, and leaders that move there.

use palisade::{NodeId, Role};
use palisade_wire::SQL_PREFIX;

use crate::{
    sql::{ANY_USER, ask, connect, start_cluster},
    sql_sessions::{add_user, log_in},
    support::{eventually, run, shell::Shell, status_of_all},
};

/// Returns the node of the leader or head that has the rows of SQL.
async fn sequencing_node(admin: &palisade::Client) -> u16 {
    eventually(async || {
        let range = admin.topology().await.unwrap().ranges.find(SQL_PREFIX).range;
        let nodes = status_of_all(admin).await;
        let sequencer = nodes.iter().find(|node| {
            let mut replicas = node.shards.iter().flat_map(|shard| &shard.ranges);
            replicas.any(|it| it.range == range && matches!(it.role, Role::Leader | Role::Head))
        });
        let NodeId(node) = sequencer.ok_or(format!("{range} has no leader"))?.node;
        Ok(node)
    })
    .await
}

#[test]
fn pipe_carries_large_values_and_ends_with_the_token_of_its_user() {
    let (shell, _node) = Shell::with_secure_node();
    let token = add_user(&shell, "ada", "admin");
    run(async {
        let client = log_in(&shell, "ada", &token).await.unwrap();
        // More than all buffers of a pipe, in both directions.
        let fill = "CREATE TABLE t AS SELECT repeat(i::text, 500000) AS v \
                    FROM generate_series(1, 9) i";
        assert_eq!(ask(&client, fill).await, "");
        let sum = "SELECT sum(length(replace(v, left(v, 1), 'xx'))) FROM t";
        assert_eq!(ask(&client, sum).await, "9000000");

        let revoke = async { shell.run("palisade user revoke-token ada --all") };
        assert_eq!(tokio::join!(ask(&client, "SELECT pg_sleep(1e6)"), revoke).0, "28000");
        assert!(log_in(&shell, "ada", &token).await.is_err());
    });
    for event in ["login", "connection_ended"] {
        let of_pipe = r#"grep -h '"address":"127.0.0.1:0"' $(find . -name audit.log)"#;
        let of_user = format!(r#"{of_pipe} | grep '"user":"ada".*"event":"{event}"'"#);
        shell.run(&format!("for _ in $(seq 600); do {of_user} && exit; sleep 0.1; done; false"));
    }
}

#[test]
fn node_that_has_lost_its_lease_gives_its_own_sql_no_old_row() {
    run(async {
        let (mut cluster, admin, ports) = start_cluster().await;
        let old = sequencing_node(&admin).await;
        let near = connect(ports[usize::from(old)], ANY_USER, None).await.unwrap();
        let far = connect(ports[usize::from(old + 1) % 3], ANY_USER, None).await.unwrap();
        ask(&near, "CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 0)").await;
        let read = "SELECT n FROM t WHERE id = 1";
        assert_eq!(ask(&near, read).await, "0");

        cluster.suspend(old).unwrap();
        eventually(async || match ask(&far, "UPDATE t SET n = 1 RETURNING n").await {
            answer if answer == "1" => Ok(()),
            failure => Err(failure),
        })
        .await;
        // The statement waits in its socket, and is among the first inputs of the node.
        let resume = async { cluster.resume(old).unwrap() };
        assert_eq!(tokio::join!(biased; ask(&near, read), resume).0, "1");
    });
}

#[test]
fn leader_moves_to_the_node_whose_sql_uses_its_range() {
    run(async {
        let (_cluster, admin, ports) = start_cluster().await;
        admin.set_automatic_ranges(true).await.unwrap();
        let other = (sequencing_node(&admin).await + 1) % 3;
        let client = connect(ports[usize::from(other)], ANY_USER, None).await.unwrap();
        ask(&client, "CREATE TABLE t (id int PRIMARY KEY)").await;
        ask(&client, "INSERT INTO t SELECT generate_series(1, 5000)").await;
        eventually(async || {
            assert_eq!(ask(&client, "SELECT count(*) FROM t").await, "5000");
            let node = sequencing_node(&admin).await;
            if node == other { Ok(()) } else { Err(format!("n{node} still leads")) }
        })
        .await;
    });
}
