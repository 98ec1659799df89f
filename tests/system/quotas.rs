//! Limits on the connections and the bytes in flight of users and addresses.

use std::time::Duration;

use futures_util::future::try_join_all;
use palisade_clock::{Timestamp, read_wall_us};
use palisade_wire::{
    AccessRole, Basis, Commit, CommitRequest, LockClaim, Locking, LoginRefusal, MAX_VALUE_BYTES,
    Operation, Outcome, ReadKind, Rejection, Request, SessionId, TxnId,
};

use crate::{
    logins::node::{Node, RANGE, get, wait_until},
    support::{
        raw::{Login, RawConnection},
        run,
        secure::{self, Grants},
    },
};

/// Room for eight short requests.
const LEAST_BYTES: Option<u64> = Some(64 << 10);

#[test]
fn connections_are_limited_for_users_and_addresses_but_not_for_administrators() {
    run(async {
        let node = Node::start(|config| {
            config.limits.connections_per_user = Some(2);
            config.limits.connections_per_address = Some(6);
        })
        .await;
        let ann = Login::Token(node.token("ann", Grants::NONE).await);
        let bob = Login::Token(node.token("bob", Grants::NONE).await);
        let root =
            Login::Token(node.token("root", Grants { is_admin: true, ..Grants::NONE }).await);
        wait_until(|| node.metric("connections", "") == 1.0).await;
        let served = |login: &Login| {
            let mut connection = node.open(login.clone()).unwrap();
            assert!(matches!(connection.ask(Operation::Versions), Outcome::Versions(_)));
            connection
        };
        let mut open = Vec::new();
        for login in [ann.clone(), node.key(AccessRole::Client)] {
            open.extend([served(&login), served(&login)]);
            assert_eq!(node.open(login).err(), Some(LoginRefusal::UserLimit.into()));
        }
        open.push(served(&bob));
        assert_eq!(node.open(bob).err(), Some(LoginRefusal::AddressLimit.into()));
        open.extend([&root, &root, &root, &node.key(AccessRole::Admin)].map(served));
        open.clear();
        wait_until(|| node.open(ann.clone()).is_ok()).await;
    });
}

/// Returns the next outcome with this id, and skips others.
fn answer(connection: &mut RawConnection, request_id: u64) -> Outcome {
    let mut responses = std::iter::repeat_with(|| connection.receive().unwrap());
    responses.find(|response| response.request_id == request_id).unwrap().outcome
}

#[test]
fn transaction_passes_behind_requests_that_fill_the_quota_and_wait_for_its_lock() {
    run(async {
        let node = Node::start(|config| config.limits.in_flight_bytes_per_user = LEAST_BYTES).await;
        let mut ann = node.open(Login::Token(node.token("ann", Grants::ALL_KEYS).await)).unwrap();
        let txn = |sequence| TxnId { session: SessionId(1), sequence };
        let claim = |sequence| LockClaim { owner: txn(sequence), start_ts: None, token: None };
        let lock = |claim, exclusive| {
            let kind = ReadKind::Locking(Locking::new(claim, exclusive));
            Operation::Get { range: RANGE, key: "key".into(), kind }
        };
        let Outcome::Value { basis: Basis::Locked(grant), .. } = ann.ask(lock(claim(0), true))
        else {
            panic!("the key is not locked");
        };
        let start_ts = Some(Timestamp::from_bits(grant.start_ts.to_bits() + 1));
        for sequence in 1..=20 {
            ann.send(&Request::new(7, lock(LockClaim { start_ts, ..claim(sequence) }, false)));
        }
        ann.send(&Request::new(8, lock(claim(0).granted(grant), true)));
        assert_eq!(answer(&mut ann, 7), Outcome::Rejected(Rejection::Overloaded));
        let step = answer(&mut ann, 8);
        assert!(matches!(step, Outcome::Value { .. }), "{step:?}");
        let request = CommitRequest {
            txn: txn(100),
            settled_below: 0,
            expires_ts: Timestamp::from_physical_us(read_wall_us() + 60_000_000),
            commit: Commit::new().put("key", "value"),
        };
        let claim = Some(claim(0).granted(grant));
        ann.send(&Request::new(9, Operation::Commit { range: RANGE, request, claim }));
        let commit = answer(&mut ann, 9);
        assert!(matches!(commit, Outcome::Committed { .. }), "{commit:?}");
        assert!(node.metric("limited_requests_total", "") >= 1.0);
    });
}

#[test]
fn unread_answers_take_only_the_quota_of_their_user() {
    run(async {
        let limit = Some(8 << 20);
        let node = Node::start(|config| config.limits.in_flight_bytes_per_user = limit).await;
        let ann = Login::Token(node.token("ann", Grants::ALL_KEYS).await);
        let bob = secure::user(&node.cluster, &node.admin, "bob", Grants::ALL_KEYS).await;
        let mut deaf = [(); 12].map(|()| node.open(ann.clone()).unwrap());
        node.leave_answers_unread(&mut deaf[0]).await;
        assert!(matches!(deaf[1].ask(get("big")), Outcome::Value { .. }), "one takes all room");
        for connection in &mut deaf {
            node.leave_answers_unread(connection).await;
        }
        assert!(bob.get("big").await.unwrap().is_some());
        assert!(node.metric("client_queued_bytes", "") < f64::from(10 << 20));
        drop(deaf);
        let mut ann = node.open(ann).unwrap();
        wait_until(|| matches!(ann.ask(get("big")), Outcome::Value { .. })).await;
    });
}

#[test]
fn least_quota_passes_the_largest_value_and_many_calls_without_an_error() {
    run(async {
        let node = Node::start(|config| {
            config.limits.in_flight_bytes_per_address = LEAST_BYTES;
            config.log.limit_bytes = 256 << 20;
        })
        .await;
        let ann = secure::user(&node.cluster, &node.admin, "ann", Grants::ALL_KEYS).await;
        let ann = ann.with_timeout(Duration::from_secs(60));
        try_join_all((0..200).map(|key| ann.put(key.to_string(), "value"))).await.unwrap();
        ann.put("large", vec![7; MAX_VALUE_BYTES]).await.unwrap();
        assert_eq!(ann.get("large").await.unwrap().unwrap().value.len(), MAX_VALUE_BYTES);
    });
}

/// The quota holds about 100 waiting watches, and no answer with the value. The others poll.
#[test]
fn watches_beyond_the_quota_get_their_changes_and_leave_room_for_writes() {
    run(async {
        let node = Node::start(|config| config.limits.in_flight_bytes_per_user = LEAST_BYTES).await;
        let ann = secure::user(&node.cluster, &node.admin, "ann", Grants::ALL_KEYS).await;
        let ann = ann.with_timeout(Duration::from_secs(60));
        let after_ts = ann.put("other", "value").await.unwrap().commit_ts;
        let changes = try_join_all((0..150).map(async |number| {
            let span = "key".to_owned()..format!("key{number}");
            ann.watch_after(span, after_ts)?.next_changes().await
        }));
        let write = async {
            wait_until(|| node.metric("limited_requests_total", "") >= 1.0).await;
            ann.put("key", vec![7; 4_000]).await
        };
        let (changes, committed) = tokio::try_join!(changes, write).unwrap();
        assert!(changes.iter().all(|it| it.len() == 1 && it[0].commit_ts == committed.commit_ts));
    });
}
