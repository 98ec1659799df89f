//! Keys and leases expire on real nodes, in the shell, and after a backup.

use std::time::{Duration, Instant};

use palisade::{
    Client, ClientError, Commit, DataChange, Expiry, NodeId, Prefix, RangeId, Rejection, Role,
};
use palisade_cluster::{Cluster, ClusterOptions, ModeConfig};
use palisade_wire::{RecordKey, SYSTEM_PREFIX};

use crate::support::{
    PATIENCE, options, pause, run,
    secure::{self, Grants},
    shell::Shell,
    stopped::program,
};

const SECOND: Duration = Duration::from_secs(1);
const HOUR: Duration = Duration::from_secs(3_600);

async fn wait_until_deleted(client: &Client, key: &str) {
    let deadline = Instant::now() + PATIENCE;
    while client.get(key).await.unwrap().is_some() {
        assert!(Instant::now() < deadline, "{key} does not expire");
        pause(Duration::from_millis(20)).await;
    }
}

async fn reaping_node(client: &Client) -> NodeId {
    loop {
        for shard in client.status().await.unwrap().into_iter().flat_map(|node| node.shards) {
            if shard.ranges.iter().any(|it| it.range == RangeId::CONTROL && it.role == Role::Leader)
            {
                return shard.at.node;
            }
        }
    }
}

#[test]
fn client_that_only_renews_a_lease_learns_to_write_its_renewal_record() {
    run(async {
        let mut cluster = Cluster::start(options()).unwrap();
        let granting = cluster.wait_until_serving().await.unwrap();
        let lease = granting.grant_lease(HOUR).await.unwrap();
        let renewing = cluster.wait_until_serving().await.unwrap();
        let deadline = Instant::now() + PATIENCE;
        while granting.get(RecordKey::Renewal(lease).to_bytes()).await.unwrap().is_none() {
            assert!(Instant::now() < deadline, "each renewal writes the lease itself");
            renewing.renew_lease(lease).await.unwrap();
        }
    });
}

#[test]
fn keys_and_leases_expire_after_a_kill_of_the_reaping_node() {
    run(async {
        let mut cluster = Cluster::start(options()).unwrap();
        let client = cluster.wait_until_serving().await.unwrap().with_timeout(PATIENCE);
        let mut watch = client.watch(Prefix("user/")).await.unwrap();
        let held = client.lease(3 * SECOND).await.unwrap();
        let forgotten = client.grant_lease(4 * SECOND).await.unwrap();
        let commit = Commit::new()
            .put_expiring("user/held", "", &held)
            .put_expiring("user/forgotten", "", forgotten)
            .put_expiring("user/timed", "", SECOND);
        client.commit(commit).await.unwrap();
        cluster.kill(reaping_node(&client).await.0).unwrap();

        let mut deleted = Vec::new();
        while deleted.len() < 2 {
            let changes = watch.next_changes().await.unwrap().into_iter();
            deleted.extend(changes.filter_map(|event| match event.change {
                DataChange::Delete { key } => Some(key),
                _ => None,
            }));
        }
        deleted.sort();
        assert_eq!(deleted, ["user/forgotten", "user/timed"]);
        client.renew_lease(held.id()).await.unwrap();
        held.revoke().await.unwrap();
        assert_eq!(client.scan_prefix(SYSTEM_PREFIX).all().await.unwrap(), []);
    });
}

#[test]
fn user_with_a_prefix_uses_expiry_over_tls() {
    run(async {
        let split_keys = Some(["m/5", "x"].map(String::from).into());
        let options = ClusterOptions { split_keys, mode: ModeConfig::Raft, ..secure::options() };
        let (cluster, admin) = secure::start_with(options).await;
        admin.set_automatic_ranges(false).await.unwrap();
        // The user's records lie in three ranges, with foreign bounds between them.
        for bound in ["a/secret", "m/5", "z/secret"] {
            admin.split_range(RecordKey::Expiry(bound.as_bytes()).to_bytes()).await.unwrap();
        }
        let own = Grants { read: &["m/"], write: &["m/"], ..Grants::NONE };
        let user = secure::user(&cluster, &admin, "ann", own).await.with_timeout(PATIENCE);

        let lease = user.lease(HOUR).await.unwrap();
        user.put_expiring("m/1", "", &lease).await.unwrap();
        user.run(async |tx| tx.put_expiring("m/9", "", &lease)).await.unwrap();
        user.put_expiring("m/timed", "", Duration::from_millis(50)).await.unwrap();
        assert_eq!(user.expiry("m/9").await, Ok(Some(Expiry::Lease(lease.id()))));
        user.renew_lease(lease.id()).await.unwrap();
        assert!(!format!("{:?}", user.topology().await.unwrap()).contains("115, 101, 99, 114"));

        admin.put("n/1", "foreign").await.unwrap();
        let refused = ClientError::Rejected(Rejection::NotPermitted);
        assert_eq!(user.expire("n/1", SECOND).await.unwrap_err(), refused);
        assert_eq!(user.persist("n/1").await.unwrap_err(), refused);
        assert_eq!(user.expiry("n/1").await.unwrap_err(), refused);
        assert_eq!(user.scan_prefix(RecordKey::LEASES).all().await.unwrap_err(), refused);

        lease.revoke().await.unwrap();
        wait_until_deleted(&user, "m/timed").await;
        assert_eq!(user.scan_prefix("m/").all().await.unwrap(), []);
    });
}

#[test]
fn commands_on_a_directory_show_and_expire_keys() {
    let shell = Shell::new();
    let expect = |line: &str, status, part| {
        shell.expect(&format!("palisade {line} --connect file:db"), status, part);
    };
    expect("put long 1 --ttl 12h", 0, "OK");
    expect("put plain 2", 0, "OK");
    expect("put short 3 --ttl 1s", 0, "OK");
    expect("put wrong 4 --ttl 10", 2, "with its unit");
    expect("ttl long", 0, "11h 5");
    expect("ttl plain --json", 0, r#""ttl_ms":null"#);
    expect("ttl absent", 1, "is absent");
    // Each command is too short for a reaper that only runs beside it.
    let deadline = Instant::now() + PATIENCE;
    while shell.run("palisade scan --connect file:db").len() != 2 {
        assert!(Instant::now() < deadline, "the key does not expire");
    }
    expect("get short", 1, "is absent");
}

#[test]
fn extracted_backup_has_only_the_current_expiries() {
    run(async {
        let dir = tempfile::tempdir().unwrap();
        let client = palisade::open(&format!("file:{}/db", dir.path().display())).await.unwrap();
        let keys = [&b"current"[..], b"deleted", b"stale", b"\xff\xffz"];
        for key in keys {
            client.put_expiring(key, "1", HOUR).await.unwrap();
        }
        client.commit(Commit::new().delete("deleted").put("stale", "2")).await.unwrap();
        client.close().unwrap();

        let (succeeded, text) = program(dir.path(), "backup extract extracted db");
        assert!(succeeded, "{text}");
        let restored = palisade::open("mem:").await.unwrap();
        let file = [dir.path().join("extracted")];
        assert_eq!(palisade_backup::restore(&restored, &file, &[], false).await.unwrap().rows, 5);
        for (key, expires) in keys.into_iter().zip([true, false, false, true]) {
            assert_eq!(restored.expiry(key).await.unwrap().is_some(), expires, "{key:?}");
        }
    });
}

#[test]
#[ignore = "nightly"]
#[allow(clippy::print_stdout, reason = "reports the delay")]
fn deletes_keep_up_with_eight_writers() {
    run(async {
        let mut cluster = Cluster::start(options()).unwrap();
        let client = cluster.wait_until_serving().await.unwrap().with_timeout(PATIENCE);
        let (end, mut writers) = (Instant::now() + 30 * SECOND, tokio::task::JoinSet::new());
        for writer in 0..8 {
            let client = client.clone();
            writers.spawn(async move {
                let mut written = 0;
                while Instant::now() < end {
                    let put = |commit: Commit, number| {
                        commit.put_expiring(format!("user/{writer}/{number}"), "Ann", SECOND)
                    };
                    let commit = (written..written + 100).fold(Commit::new(), put);
                    written += client.commit(commit).await.map(|_| 100).unwrap();
                }
                written
            });
        }
        let written: usize = writers.join_all().await.into_iter().sum();
        let mut watch = client.watch("later"..="later").await.unwrap();
        let put_ts = client.put_expiring("later", "", SECOND).await.unwrap().commit_ts;
        let mut records = client.scan_prefix(RecordKey::EXPIRIES);
        let mut left = 0;
        while let Some(page) = records.next_page().await.unwrap() {
            left += page.len();
        }
        let deleted_ts = loop {
            let last = watch.next_changes().await.unwrap().pop().unwrap();
            if matches!(last.change, DataChange::Delete { .. }) {
                break last.commit_ts;
            }
        };
        let delay_ms = (deleted_ts.physical_us() - put_ts.physical_us()) / 1_000 - 1_000;
        println!(
            "{written} keys, {left} left, a later one deleted {delay_ms} ms after its deadline"
        );
        assert!(left < written / 3, "{left} of {written}");
    });
}
