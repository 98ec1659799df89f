//! Each feature keeps its data through a full database, a restore, a reopen and a jump of the
//! clock, and can remove it afterwards.

use std::{convert::Infallible, path::Path, time::Duration};

use futures_lite::future::block_on;
use palisade::{
    Arithmetic, BlockingClient, ChangeFeedOptions, ChangeFeedState, ClientError, Commit, Expiry,
    Index, Prefix, Rejection, StorageOptions, Table,
    mergeable::{Replica, Update},
    recipes::{
        election::Election,
        lock::Lock,
        membership::Membership,
        outbox::{Inbox, Outbox},
        queue::Queue,
        saga::{Saga, SagaState},
    },
};
use palisade_cluster::{Cluster, ClusterOptions, LogConfig, ModeConfig};

use crate::{
    embedded_time::{HOUR, on_faulty_machine, wait_until},
    support::{options, palisade, run, text},
};

const MIB: u64 = 1 << 20;
const FULL: ClientError = ClientError::Rejected(Rejection::StateTooLarge);

/// Checks the data that a feature has written, and removes it. It gets the database after the
/// event.
type Finish = Box<dyn FnOnce(&BlockingClient, Event)>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Event {
    Full,
    Restore,
    Reopen,
    ClockJump,
}

const FEATURES: [fn(&BlockingClient) -> Finish; 10] =
    [expiry, expiring_rows, lease, index, queue, outbox, saga, groups, mergeable, feed];

fn expiry(db: &BlockingClient) -> Finish {
    db.put_expiring("session/42", "Ann", HOUR).unwrap();
    Box::new(|db, event| {
        let Some(Expiry::After(left)) = db.expiry("session/42").unwrap() else {
            panic!("it is gone")
        };
        let most = if event == Event::ClockJump { HOUR / 2 } else { HOUR };
        assert!((most - HOUR / 6..=most).contains(&left), "{left:?}");
        db.expire("session/42", Duration::from_millis(1)).unwrap();
        wait_until(|| db.get("session/42") == Ok(None));
    })
}

/// A counter that keeps its first expiry, and a row of a table with an index.
fn expiring_rows(db: &BlockingClient) -> Finish {
    const USER: Index<u8, u64, u8> = Index::new("user", |_, user| *user);
    let open = |db: &BlockingClient| Table::open_expiring(db, "logins", &[&USER]).unwrap();
    open(db).put_expiring(7, &42, HOUR).unwrap();
    for ttl in [HOUR, 9 * HOUR] {
        db.commit(
            Commit::new().compute("rate/42", Arithmetic::Add(1)).expire_if_unset("rate/42", ttl),
        )
        .unwrap();
    }
    Box::new(move |db, _| {
        assert!(matches!(db.expiry("rate/42"), Ok(Some(Expiry::After(left))) if left <= HOUR));
        assert_eq!(db.get("rate/42").unwrap().unwrap().value[..], 2_i64.to_be_bytes());
        assert_eq!(open(db).rows(USER.range(42..)).all().unwrap(), [(7, 42)]);
        db.delete("rate/42").unwrap();
        open(db).delete(7).unwrap();
        assert_eq!(open(db).rows(USER.range(42..)).all().unwrap(), []);
    })
}

fn lease(db: &BlockingClient) -> Finish {
    let lease = db.grant_lease(HOUR).unwrap();
    db.put_expiring("workers/7", "", lease).unwrap();
    Box::new(move |db, _| {
        assert_eq!(db.expiry("workers/7"), Ok(Some(Expiry::Lease(lease))));
        db.renew_lease(lease).unwrap();
        db.revoke_lease(lease).unwrap();
        assert_eq!(db.get("workers/7"), Ok(None));
    })
}

fn feed(db: &BlockingClient) -> Finish {
    db.create_change_feed("search", Prefix("user/"), ChangeFeedOptions::new()).unwrap();
    db.put("user/42", "Ann").unwrap();
    Box::new(|db, event| {
        if event == Event::Restore {
            return assert_eq!(feed_states(db), []);
        }
        match db.open_change_feed("search").and_then(|mut feed| feed.next_transactions()) {
            Ok(read) => assert!(read.len() == 1 || event == Event::Full && !read.is_empty()),
            // A full database drops its history, but may still have the versions in memory.
            Err(_) => {
                assert_eq!((event, feed_states(db)), (Event::Full, vec![ChangeFeedState::Lost]));
            }
        }
        db.delete_change_feed("search").unwrap();
    })
}

fn feed_states(db: &BlockingClient) -> Vec<ChangeFeedState> {
    db.change_feeds().unwrap().iter().map(|feed| feed.state).collect()
}

fn index(db: &BlockingClient) -> Finish {
    const AGE: Index<u8, u64, u8> = Index::new("age", |_, age| *age);
    let open = |db: &BlockingClient| Table::open_with(db, "users", &[&AGE]).unwrap();
    for id in [7, 8] {
        open(db).put(id, &34).unwrap();
    }
    Box::new(move |db, _| {
        open(db).delete(7).unwrap();
        assert_eq!(open(db).rows(AGE.range(30..40)).all().unwrap(), [(8, 34)]);
        assert_eq!(open(db).drop_index("age"), Ok(true));
        Table::<u64, u8, _>::unchecked(db, "users").drop_table().unwrap();
    })
}

fn queue(db: &BlockingClient) -> Finish {
    Queue::new(db, "jobs").unwrap().send("pack").unwrap();
    Box::new(|db, _| {
        let jobs = Queue::new(db, "jobs").unwrap();
        jobs.release(jobs.receive(HOUR).unwrap().unwrap().receipt, Duration::ZERO).unwrap();
        let job = jobs.receive_waiting(HOUR, HOUR).unwrap().unwrap();
        assert_eq!((&job.payload[..], job.deliveries), (&b"pack"[..], 2));
        jobs.extend(job.receipt, HOUR).unwrap();
        jobs.acknowledge(job.receipt).unwrap();
    })
}

fn outbox(db: &BlockingClient) -> Finish {
    let (outbox, inbox) = (Outbox::new(db, "events").unwrap(), Inbox::new(db, "inbox").unwrap());
    assert_eq!(db.run(|tx| outbox.add_in(tx, "order/7", "paid")), Ok(true));
    assert_eq!(db.run(|tx| inbox.accept_in(tx, "payment/7")), Ok(true));
    Box::new(|db, _| {
        let (outbox, inbox) =
            (Outbox::new(db, "events").unwrap(), Inbox::new(db, "inbox").unwrap());
        assert_eq!(db.run(|tx| inbox.accept_in(tx, "payment/7")), Ok(false));
        let mut keys = Vec::new();
        let sink = |event: palisade::recipes::outbox::Event| {
            keys.push(event.key);
            Ok::<_, Infallible>(())
        };
        outbox.deliver(Duration::ZERO, sink).unwrap();
        assert_eq!((keys, outbox.status().unwrap().pending), (vec!["order/7".into()], 0));
    })
}

fn saga(db: &BlockingClient) -> Finish {
    let trips = |db: &BlockingClient| {
        Saga::builder(db, "trips").external_step("seat", |_| Ok("seat/2")).build().unwrap()
    };
    trips(db).start("trip/7", "Ann").unwrap();
    trips(db).run("trip/7").unwrap();
    Box::new(move |db, _| {
        assert_eq!(trips(db).status("trip/7").unwrap().unwrap().state, SagaState::Completed);
        assert_eq!(trips(db).remove("trip/7"), Ok(true));
    })
}

/// A lock, an election and a membership.
fn groups(db: &BlockingClient) -> Finish {
    let leases = [(); 3].map(|()| db.lease(HOUR).unwrap());
    let ids = leases.each_ref().map(|lease| lease.id());
    let [first, second, third] = leases;
    let guard = Lock::new(db, "reports").unwrap().acquire(first).unwrap();
    let leadership = Election::new(db, "scheduler").unwrap().campaign("me", second).unwrap();
    let registration = Membership::new(db, "crew").unwrap().join("me", "", third).unwrap();
    Box::new(move |db, event| {
        let (election, crew) =
            (Election::new(db, "scheduler").unwrap(), Membership::new(db, "crew").unwrap());
        assert_eq!(election.leader().unwrap().unwrap().value, "me");
        assert_eq!(crew.members().unwrap().len(), 1);
        if event == Event::Full {
            guard.release().and(leadership.resign()).and(registration.leave()).unwrap();
        } else {
            let lock = Lock::new(db, "reports").unwrap();
            assert!(lock.try_acquire(db.lease(HOUR).unwrap()).unwrap().is_none());
            ids.into_iter().for_each(|lease| db.revoke_lease(lease).unwrap());
            lock.acquire(db.lease(HOUR).unwrap()).unwrap().release().unwrap();
        }
        assert_eq!((election.leader().unwrap(), crew.members().unwrap()), (None, Vec::new()));
    })
}

fn mergeable(db: &BlockingClient) -> Finish {
    Replica::new(db, "carts").unwrap().update("user/42", Update::insert("tea")).unwrap();
    Box::new(|db, _| {
        let other = Replica::new(&palisade::open_blocking("mem:").unwrap(), "carts").unwrap();
        other.sync(&Replica::new(db, "carts").unwrap()).unwrap();
        assert_eq!(other.get("user/42").unwrap().elements(), ["tea"]);
    })
}

/// Lets all features write, and finishes them in the database that `happen` returns.
fn check(db: &BlockingClient, event: Event, happen: impl FnOnce() -> BlockingClient) {
    let finishes = FEATURES.map(|feature| feature(db));
    let after = happen();
    finishes.into_iter().for_each(|finish| finish(&after, event));
}

fn open(dir: &Path) -> BlockingClient {
    let (log_limit_bytes, data_limit_bytes) = (0, 16 * MIB);
    let storage = StorageOptions { log_limit_bytes, data_limit_bytes, ..StorageOptions::default() };
    let db = palisade::DatabaseBuilder::new().storage(storage).open_directory(dir).unwrap();
    BlockingClient::from(db).with_timeout(HOUR / 30)
}

/// Writes rows until values are refused, and still are once the checkpoints have ended.
fn fill(db: &BlockingClient) -> BlockingClient {
    let mut refusals = 0;
    for row in 0.. {
        match db.put(format!("user/{row}/photo"), vec![7; 200_000]) {
            Ok(_) => refusals = 0,
            Err(FULL) if refusals == 20 => break,
            Err(FULL) => refusals += 1,
            Err(error) => panic!("row {row}: {error}"),
        }
        std::thread::sleep(Duration::from_millis(if refusals > 0 { 50 } else { 0 }));
    }
    db.clone()
}

fn empty(db: &BlockingClient) {
    assert!(db.scan(Prefix("user/")).limit(1).all().unwrap().len() == 1);
    db.delete("user/0/photo").unwrap();
    db.clear_span(Prefix("user/")).unwrap();
    wait_until(|| db.put("user/42", "Ann").is_ok());
}

#[test]
fn features_remove_their_data_from_a_full_directory() {
    let dir = tempfile::tempdir().unwrap();
    let db = open(dir.path());
    check(&db, Event::Full, || fill(&db));
    empty(&db);
}

fn start_small_cluster(nodes: u16, mode: ModeConfig) -> (Cluster, BlockingClient) {
    let (limit_bytes, data_limit_bytes) = (128 * MIB, Some(16 * MIB));
    let log = LogConfig { limit_bytes, data_limit_bytes, ..LogConfig::default() };
    let options = ClusterOptions { nodes, mode, shards: 1, ranges_per_mode: 1, log, ..options() };
    let mut cluster = Cluster::start(options).unwrap();
    let db = BlockingClient::from(run(cluster.wait_until_serving()).unwrap());
    (cluster, db.with_timeout(HOUR / 30))
}

fn fails_with(cluster: &Cluster, command: &[&str], expected: &str) -> bool {
    let output = run(palisade(cluster, command));
    !output.status.success() && text(&output).contains(expected)
}

fn check_full_cluster(nodes: u16, mode: ModeConfig) {
    let (cluster, db) = start_small_cluster(nodes, mode);
    check(&db, Event::Full, || {
        // A compaction may make room again.
        wait_until(|| {
            fill(&db);
            fails_with(&cluster, &["status"], "takes no values: its data has reached its limit")
        });
        db.clone()
    });
    empty(&db);
}

#[test]
fn feed_whose_changes_fit_no_file_is_stated_as_lost() {
    let (mut cluster, db) = start_small_cluster(1, ModeConfig::Raft);
    db.create_change_feed("search", Prefix("user/"), ChangeFeedOptions::new()).unwrap();
    for _ in 0..160 {
        db.put("user/42/photo", vec![7; 1_000_000]).unwrap();
    }
    // The versions in memory end with the process.
    cluster.stop(0).and_then(|_| cluster.start_node(0)).unwrap();
    assert_eq!(feed_states(&db), [ChangeFeedState::Lost]);
    assert!(db.open_change_feed("search").and_then(|mut feed| feed.next_transactions()).is_err());
    assert!(fails_with(&cluster, &["feed", "list"], "search has lost changes"));
    db.delete_change_feed("search").unwrap();
}

#[test]
fn features_remove_their_data_from_a_full_node() {
    check_full_cluster(1, ModeConfig::Raft);
}

#[test]
#[ignore = "nightly"]
fn features_remove_their_data_from_full_clusters() {
    check_full_cluster(3, ModeConfig::Raft);
    check_full_cluster(3, ModeConfig::Chain);
}

#[test]
fn features_outlast_a_restore() {
    let [dir, other] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let (db, backup) = (open(&dir.path().join("db")), dir.path().join("backup"));
    check(&db, Event::Restore, || {
        let restored = open(other.path());
        block_on(palisade_backup::create(db.inner(), &[], &backup, &[])).unwrap();
        block_on(palisade_backup::restore(restored.inner(), &[backup], &[], false)).unwrap();
        restored
    });
}

#[test]
fn features_outlast_a_reopen() {
    let dir = tempfile::tempdir().unwrap();
    let db = open(dir.path());
    check(&db, Event::Reopen, || {
        db.clone().close().unwrap();
        open(dir.path())
    });
}

/// Only the suspension counts.
#[test]
fn features_outlast_a_jump_of_the_clock() {
    on_faulty_machine(|machine, dir| {
        let db = open(dir);
        check(&db, Event::ClockJump, || {
            machine.set_clock_offset_us(48 * HOUR.as_secs().cast_signed() * 1_000_000);
            machine.suspend(HOUR / 2);
            db.clone().close().unwrap();
            open(dir)
        });
    });
}
