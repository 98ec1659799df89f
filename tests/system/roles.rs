//! What programs can do and see with the rights of a role.

mod programs;

use std::{fmt::Debug, time::Duration};

use palisade_access::{Grant, KeySet, PolicyChange, Rights};
use palisade_client::{Client, ClientError, Commit, Prefix, Rejection};
use palisade_cluster::{Cluster, ClusterOptions, ModeConfig, Proxy, free_ports};
use palisade_map::{Health, UserView, ViewCopies};
use palisade_wire::{
    self as wire, LoadStatus, MapQuery, Operation, Outcome, ReadKind, Request, Response,
    ShardStatus,
};

use crate::support::{
    palisade, pause,
    raw::{Login, RawConnection},
    run,
    secure::{self, Grants},
    text,
};

const PATIENCE: Duration = Duration::from_secs(60);

/// The keys of `m/` lie in two ranges, which they share with keys of other users.
const OWN: Grants = Grants { read: &["m/"], write: &["m/"], ..Grants::NONE };
const BOUNDS: [&str; 5] = ["a/secret", "c/secret", "m/5", "s/secret", "x/secret"];

fn options() -> ClusterOptions {
    let split_keys = Some(BOUNDS.map(String::from).into());
    ClusterOptions { split_keys, mode: ModeConfig::Raft, ..secure::options() }
}

async fn start() -> (Cluster, Client) {
    let (cluster, admin) = secure::start_with(options()).await;
    admin.set_automatic_ranges(false).await.unwrap();
    (cluster, admin)
}

#[track_caller]
fn assert_refused<T: Debug>(result: Result<T, ClientError>) {
    assert_eq!(result.unwrap_err(), ClientError::Rejected(Rejection::NotPermitted));
}

fn puts<K: ToString>(keys: impl IntoIterator<Item = K>) -> Commit {
    keys.into_iter().fold(Commit::new(), |commit, key| commit.put(key.to_string(), "value"))
}

async fn count(client: &Client, prefix: &str) -> usize {
    client.scan_prefix(prefix).all().await.unwrap().len()
}

/// Changes the policy, and waits until all shards have the change.
async fn change(admin: &Client, changes: Vec<PolicyChange>) {
    let number = admin.internal().change_policy(changes).await.unwrap();
    admin.internal().wait_for_policy(number, PATIENCE).await;
}

#[test]
fn programs_work_with_rights_on_a_prefix() {
    run(async {
        let (cluster, admin) = start().await;
        let user = secure::user(&cluster, &admin, "ann", OWN).await;
        let reader = secure::user(&cluster, &admin, "bob", Grants { write: &[], ..OWN }).await;
        let writer = secure::user(&cluster, &admin, "cy", Grants { read: &[], ..OWN }).await;
        admin.commit(puts(["l/secret", "n/secret"])).await.unwrap();
        programs::write_blindly(&writer).await;
        programs::read(&reader).await;
        programs::read_and_write(&user).await;
        programs::commit_with_a_forbidden_part(&user, &admin).await;
        programs::watch(&reader, &admin).await;
        programs::use_a_table(&cluster, &admin).await;
        programs::back_up_and_restore(&cluster, &admin, &user).await;
    });
}

#[test]
fn missing_right_is_named_with_its_user_and_its_keys() {
    run(async {
        let (cluster, admin) = secure::start_with(ClusterOptions { nodes: 1, ..options() }).await;
        let token = secure::token(&cluster, &admin, "ann", OWN).await;
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, token.expose()).unwrap();
        let user = cluster.tls_builder().token(token).connect(&cluster.addresses()).await.unwrap();
        assert_refused(user.put("user/42", "Ann").await);
        assert_eq!(
            user.last_denial().unwrap(),
            r#"the user "ann" may not write the key "user/42""#
        );
        let scan = ["scan", "--prefix", "user/", "--token-file", file.path().to_str().unwrap()];
        let printed = text(&palisade(&cluster, &scan).await);
        assert!(printed.contains(r#"the user "ann" may not read the prefix "user/""#), "{printed}");
    });
}

#[test]
fn client_sees_no_foreign_bound_and_follows_ranges_and_rights() {
    run(async {
        let (cluster, admin) = start().await;
        let token = secure::token(&cluster, &admin, "ann", OWN).await;
        let builder = cluster.tls_builder().token(token.clone());
        let user = builder.connect(&cluster.addresses()).await.unwrap();
        admin.split_range("l/secret").await.unwrap();
        admin.merge_ranges("s/secret").await.unwrap();
        user.commit(puts(["m/1", "m/9"])).await.unwrap();
        let ranges = user.topology().await.unwrap().ranges;
        let starts: Vec<_> = ranges.ranges()[1..].iter().map(|it| &it.start[..]).collect();
        assert_eq!(starts, [&b""[..], b"m/5", b"m0"]);

        assert_eq!(reveals_secret(&cluster, &Login::Token(token)), [false; 4]);
        let other = secure::token(&cluster, &admin, "bob", Grants::ALL_KEYS).await;
        assert_eq!(reveals_secret(&cluster, &Login::Token(other)), [true; 4]);
        assert_hot_keys_need_reading(&admin).await;
        assert_healthy(&user).await;
        follow_rights(&user, &admin).await;
    });
}

/// Returns whether each kind of map, and a status, has a foreign key at any node.
fn reveals_secret(cluster: &Cluster, login: &Login) -> [bool; 4] {
    let open = |address| RawConnection::open(cluster, address, login.clone()).unwrap();
    let mut nodes: Vec<_> = cluster.addresses().into_iter().map(open).collect();
    let [whole, since] = [MapQuery::Whole, MapQuery::Since(4)].map(Operation::MapPart);
    [Operation::RangeMap, whole, since, Operation::Status].map(|operation| {
        nodes.iter_mut().any(|node| match node.ask(operation.clone()) {
            Outcome::Rejected(rejection) => panic!("{operation:?}: {rejection}"),
            outcome => format!("{outcome:?}").contains("secret"),
        })
    })
}

/// A key takes seconds to become hot, so this adds some to a real status.
async fn assert_hot_keys_need_reading(admin: &Client) {
    let (topology, nodes) = admin.internal().cluster_status().await.unwrap();
    let load = |key: Option<&str>| LoadStatus { hot_key: key.map(Vec::from), ..Default::default() };
    let loads = ["read", "written", "foreign"].map(Some).map(load).into();
    let ascending_keys =
        Some(palisade_wire::AscendingKeys { range: Default::default(), key: "written".into() });
    let status = ShardStatus { loads, ascending_keys, ..nodes[0].shards[0].clone() };
    let outcome = Outcome::Status(status.to_bytes());
    let [read, write] = [["read"], ["written"]].map(KeySet::of_prefixes);
    let view = UserView::of(&Rights { read, write, administers: false }).unwrap();
    let response = Response { request_id: 1, outcome };
    let shown = view.conceal(&response, &topology.ranges, &mut ViewCopies::default()).unwrap();
    let Outcome::Status(shown) = shown.outcome else { panic!("{shown:?}") };
    let shown = ShardStatus::from_bytes(&shown).unwrap();
    assert_eq!(shown.loads, [Some("read"), None, None].map(load));
    assert_eq!(shown.ascending_keys, None);
}

async fn assert_healthy(user: &Client) {
    let mut health = Health::default();
    for _ in 0..1_000 {
        let (topology, nodes) = user.internal().cluster_status().await.unwrap();
        health = Health::of(&topology, nodes.iter().flat_map(|node| &node.shards));
        if health.problems.is_empty() {
            return;
        }
        pause(PATIENCE / 1_000).await;
    }
    panic!("{health:?}");
}

/// Grants a prefix whose ranges are hidden from a running client, and revokes it again.
async fn follow_rights(user: &Client, admin: &Client) {
    let grants = || [Grant::Read("a/".into()), Grant::Write("a/".into())];
    assert_refused(user.put("a/1", "value").await);
    change(admin, grants().map(|grant| PolicyChange::Grant { role: "ann".into(), grant }).into())
        .await;
    user.commit(puts(["a/1", "a/z", "m/2"])).await.unwrap();
    assert_eq!(count(user, "a/").await, 2);

    let mut watch = user.watch(Prefix("a/")).await.unwrap();
    let mut tx = user.begin();
    for key in ["m/1", "m/9", "a/1"] {
        tx.get_for_update(key).await.unwrap();
        tx.delete(key).unwrap();
    }
    change(admin, grants().map(|grant| PolicyChange::Revoke { role: "ann".into(), grant }).into())
        .await;
    // The permitted parts go directly to their ranges, which prepare them.
    tx.commit().await.unwrap_err();
    assert_refused(watch.next_changes().await);
    assert_eq!((count(admin, "a/").await, count(user, "m/").await), (2, 3));
    user.commit(puts(["m/1", "m/9"])).await.unwrap();
}

#[test]
fn forwarded_requests_need_the_same_rights() {
    run(async {
        let (cluster, admin) = secure::start_with(ClusterOptions { shards: 1, ..options() }).await;
        admin.set_automatic_ranges(false).await.unwrap();
        let login = Login::Token(secure::token(&cluster, &admin, "ann", OWN).await);
        let range = admin.fetch_topology().await.unwrap().ranges.find(b"m/1").range;
        // At most one of the nodes leads the range.
        for address in cluster.addresses() {
            let mut node = RawConnection::open(&cluster, address, login.clone()).unwrap();
            let outcome = get_forwarded(&mut node, range, "m/1").await;
            assert!(matches!(outcome, Outcome::Value { .. }), "{outcome:?}");
            let outcome = get_forwarded(&mut node, range, "l/secret").await;
            assert!(matches!(outcome, Outcome::Denied(_)), "{outcome:?}");
        }
    });
}

async fn get_forwarded(
    node: &mut RawConnection,
    range: wire::RangeId,
    key: &'static str,
) -> Outcome {
    for request_id in 0..1_000 {
        let get = Operation::Get { range, key: key.into(), kind: ReadKind::Latest };
        node.send(&Request { may_forward: true, ..Request::new(request_id, get) });
        match node.receive().unwrap().outcome {
            Outcome::Rejected(it) if it.is_retryable() => pause(PATIENCE / 1_000).await,
            outcome => return outcome,
        }
    }
    panic!("no node serves {range}");
}

/// Nothing listens on the advertised ports, so only a tunnel reaches the second shard.
#[test]
fn tunnels_carry_the_rights_of_their_user() {
    run(async {
        let options = ClusterOptions { nodes: 1, shards: 2, ..options() };
        let mut cluster = Cluster::prepare(options).unwrap();
        let (own, closed) = (cluster.addresses()[0], free_ports(2).unwrap());
        cluster.change_config(0, |config| {
            (config.listen.client_port, config.nodes[0].client_port) = (Some(own.port()), closed);
        });
        cluster.start_node(0).unwrap();
        let proxy = Proxy::start(vec![own]).unwrap();
        let seeds = [proxy.address()];
        let admin = cluster.client_builder().timeout(PATIENCE).connect(&seeds).await.unwrap();
        let token = secure::token(&cluster, &admin, "ann", OWN).await;
        let user = cluster.tls_builder().token(token).connect(&seeds).await.unwrap();
        let map = user.internal().topology().await.unwrap().ranges;
        assert_ne!(map.find(b"m/1").shard(), map.find(b"m/9").shard());
        for (own, foreign) in [("m/1", "l/secret"), ("m/9", "n/secret")] {
            user.put(own, "value").await.unwrap();
            assert_refused(user.put(foreign, "value").await);
            assert_refused(user.scan(own..).all().await);
        }
        assert_eq!((count(&user, "m/").await, count(&admin, "").await), (2, 2));
    });
}
