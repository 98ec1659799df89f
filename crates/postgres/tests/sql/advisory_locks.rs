//! Advisory locks: their queues, and the commits under them.

use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicU32, Ordering::SeqCst},
};

use palisade::{BlockingClient, Client, ClientError, LeaseId};
use palisade_base::Planted;
use palisade_client::{InProcess, routing::Call};
use palisade_sql::Fault;
use parking_lot::Mutex;

use crate::support::{Wire, intercepted, listener_of, server, server_of, server_with};

/// Returns the leases in the queue of each lock of the first database.
fn queues(client: &Client) -> Vec<Vec<LeaseId>> {
    let prefix = [palisade_wire::SQL_PREFIX, b"\x21\x20\x22"].concat();
    let rows = BlockingClient::from(client.clone()).scan_prefix(&prefix).all().unwrap();
    let leases = |value: &[u8]| value.chunks(16).filter_map(LeaseId::from_bytes).collect();
    rows.iter().map(|row| leases(&row.value)).collect()
}

fn revoke(client: &Client, lease: LeaseId) {
    BlockingClient::from(client.clone()).revoke_lease(lease).unwrap();
}

/// Each thread always has a waiting session, so it could pass the lock on for ever.
#[test]
fn busy_advisory_lock_has_one_holder_and_reaches_each_session() {
    let (port, is_held, unserved) = (server(), AtomicBool::new(false), AtomicU32::new(6));
    let overlaps = AtomicU32::new(0);
    let contend = || {
        let mut wire = Wire::connect(port, "postgres");
        for round in (0..).take_while(|_| unserved.load(SeqCst) > 0) {
            assert_eq!(wire.ask("SELECT 1 FROM pg_advisory_lock(1)"), "1");
            let was_held = is_held.swap(true, SeqCst);
            wire.ask("SELECT pg_sleep(0.005)");
            is_held.store(false, SeqCst);
            assert_eq!(wire.ask("SELECT pg_advisory_unlock(1)"), "t");
            unserved.fetch_sub((round == 20).into(), SeqCst);
            overlaps.fetch_add(was_held.into(), SeqCst);
        }
    };
    std::thread::scope(|scope| (0..6).for_each(|_| _ = scope.spawn(contend)));
    assert_eq!(overlaps.load(SeqCst), 0);
    assert_eq!(Wire::connect(port, "postgres").ask("SELECT pg_try_advisory_lock(1)"), "t");
}

#[test]
fn waiter_whose_lease_ends_gets_the_advisory_lock_and_leaves_no_key() {
    let (port, client) = server_with(Planted::default());
    let [mut holder, mut waiter] = [(); 2].map(|()| Wire::connect(port, "postgres"));
    holder.ask("SELECT pg_advisory_lock(1)");
    waiter.begin("SELECT 1 FROM pg_advisory_lock(1)");
    let mut second = std::iter::repeat_with(|| queues(&client)[0].get(1).copied()).flatten();
    revoke(&client, second.next().unwrap());
    holder.ask("SELECT pg_advisory_unlock_all()");
    assert_eq!(waiter.end(), "1");
    assert_eq!(holder.ask("SET statement_timeout = 50; SELECT pg_advisory_lock(1)"), "57014");
    waiter.ask("SELECT pg_advisory_unlock_all()");
    assert!(queues(&client).is_empty());
}

/// Takes and frees a lock until its claim outlasts that.
fn make_busy(wire: &mut Wire, client: &Client) {
    for _ in 0..1000 {
        wire.ask("SELECT pg_advisory_xact_lock(1)");
        if !queues(client).is_empty() {
            return;
        }
    }
    panic!("no claim is kept");
}

#[test]
fn kept_claim_of_a_busy_lock_leaves_for_a_try_only_while_it_is_idle() {
    const TRY: &str = "SELECT pg_try_advisory_xact_lock(1)";
    let (port, client) = server_with(Planted::default());
    // Each has a thread of its own, and so a store.
    let [mut busy, mut other] = [(); 2].map(|()| Wire::connect(port, "postgres"));
    make_busy(&mut busy, &client);
    assert_eq!(other.ask(TRY), "t");
    make_busy(&mut busy, &client);
    assert_eq!(other.ask("SELECT 1 FROM pg_advisory_xact_lock(1)"), "1");
    make_busy(&mut busy, &client);
    busy.ask("SELECT pg_advisory_lock(1)");
    assert_eq!([other.ask(TRY), other.ask(TRY)], ["f", "f"]);
    assert_eq!(queues(&client)[0].len(), 1);
    busy.ask("SELECT pg_advisory_unlock(1)");
    assert_eq!(other.ask(TRY), "t");
}

#[test]
fn kept_claim_leaves_no_key_after_a_pause_or_a_shutdown() {
    let client = palisade::DatabaseBuilder::new().open_memory().unwrap();
    let (port, listener) = listener_of(&client, Planted::default());
    let mut busy = Wire::connect(port, "postgres");
    make_busy(&mut busy, &client);
    while !queues(&client).is_empty() {
        busy.ask("SELECT pg_sleep(0.05)");
    }
    make_busy(&mut busy, &client);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    assert!(runtime.block_on(listener.shut_down()));
    assert!(queues(&client).is_empty());
}

/// Ends the lease of a lock that a session has taken by `before`, and gives the lock to another
/// session. Returns the first session's answer to `after`, and the rows that are then committed.
fn commit_without_lock(planted: Planted<Fault>, before: &str, after: &str) -> [String; 2] {
    let (port, client) = server_with(planted);
    let [mut holder, mut other] = [(); 2].map(|()| Wire::connect(port, "postgres"));
    holder.ask("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (0)");
    holder.ask(before);
    revoke(&client, queues(&client)[0][0]);
    assert_eq!(other.ask("SELECT pg_try_advisory_lock(1)"), "t");
    [holder.ask(after), other.ask("TABLE t")]
}

#[test]
fn commit_fails_once_another_session_may_have_its_advisory_lock() {
    // So many inserts get a read lease of their table's guard.
    let busy = "INSERT INTO t VALUES (1); DELETE FROM t WHERE id = 1; COMMIT; ".repeat(300);
    for (before, after) in [
        (&*format!("{busy} SELECT pg_advisory_lock(1)"), "INSERT INTO t VALUES (1)"),
        ("SELECT pg_advisory_lock(1)", "INSERT INTO t VALUES (1)"),
        ("SELECT pg_advisory_lock(1)", "UPDATE t SET id = 1"),
        ("SELECT pg_advisory_lock(1)", "DROP TABLE t"),
        ("SELECT pg_advisory_lock(1)", "SELECT * FROM t FOR UPDATE"),
        ("SELECT pg_advisory_lock(1)", "INSERT INTO t SELECT generate_series(1, 30000)"),
        ("BEGIN; SELECT pg_advisory_xact_lock(1); DELETE FROM t", "COMMIT"),
    ] {
        assert_eq!(commit_without_lock(Planted::default(), before, after), ["55P03", "0"]);
    }
    // The session may also learn of the end by a renewal, five seconds after it has got the lease.
    let (before, after) = ("SELECT pg_advisory_lock(1)", "INSERT INTO t VALUES (1)");
    let faulty = || commit_without_lock(Planted::new(Fault::UnfencedCommit), before, after);
    assert!((0..5).any(|_| faulty() == ["INSERT 0 1", "0 1"]));
}

#[test]
fn savepoint_does_not_save_a_transaction_that_has_lost_its_advisory_lock() {
    let (port, client) = server_with(Planted::default());
    let mut holder = Wire::connect(port, "postgres");
    holder.ask("CREATE TABLE t (id int PRIMARY KEY)");
    holder.ask("BEGIN; SELECT pg_advisory_xact_lock(1); INSERT INTO t VALUES (1); SAVEPOINT s");
    revoke(&client, queues(&client)[0][0]);
    // The next renewal finds the end of the lease.
    while holder.ask("SELECT 1 FROM pg_sleep(0.1)") == "1" {}
    assert_eq!([holder.ask("ROLLBACK TO s"), holder.ask("COMMIT")], ["ROLLBACK", "55P03"]);
    assert_eq!(holder.ask("INSERT INTO t VALUES (1)"), "INSERT 0 1");
}

#[test]
fn commit_with_an_unknown_outcome_takes_no_effect_after_its_lock_is_freed() {
    let (delays_next, delayed) = (Arc::new(AtomicBool::new(false)), Arc::new(Mutex::new(None)));
    let (is_armed, place) = (delays_next.clone(), delayed.clone());
    let (client, database) = intercepted(move |database, command| {
        if matches!(command.call.unbound(), Call::Commit { .. }) && is_armed.swap(false, SeqCst) {
            *place.lock() = Some(command);
            let (after, reason) = (Default::default(), "the link is cut");
            return Err(ClientError::Deadline { after, reason, outcome_unknown: true });
        }
        database.call(command)
    });
    let port = server_of(&client, Planted::default());
    let [mut holder, mut other] = [(); 2].map(|()| Wire::connect(port, "postgres"));
    holder.ask("CREATE TABLE t (id int PRIMARY KEY); SELECT pg_advisory_lock(1)");
    delays_next.store(true, SeqCst);
    assert_eq!(holder.ask("INSERT INTO t VALUES (1)"), "40003");
    holder.ask("SELECT pg_advisory_unlock_all()");
    assert_eq!(other.ask("SELECT pg_try_advisory_lock(1)"), "t");
    database.call(delayed.lock().take().unwrap()).unwrap();
    assert_eq!(other.ask("SELECT count(*) FROM t"), "0");
}
