//! The expiries, tables, recipes and mergeable data that `fixtures/9781076/writer/shop.rs` wrote.

use std::{
    cmp::Reverse,
    net::IpAddr,
    time::{Duration, SystemTime},
};

use palisade::{
    BlockingClient, ClientError, Expiry, Index, MAX_LEASE_TTL, SerdeFormat, SerdeValue, Table,
    Timestamp,
    mergeable::{Replica, Update},
    recipes::{
        election::Election,
        lock::Lock,
        membership::Membership,
        outbox::{Inbox, Outbox},
        queue::{NewMessage, Queue},
        saga::{Saga, SagaState, StepError},
    },
};
use serde::{Deserialize, Serialize};

use super::{Fixture, TIMEOUT};

/// A lease or a timeout that no test reaches.
const DAY: Duration = Duration::from_hours(24);

/// Reads all of it through the public API, and continues to use it. Blocks, so it must run outside
/// an executor.
pub(super) fn continues(db: &BlockingClient, fixture: &Fixture) {
    expiries_are_pending(db, fixture);
    indexes_find_rows(db);
    lease_holds_until_it_is_revoked(db);
    queue_delivers(db);
    outbox_delivers(db);
    sagas_finish(db);
    replicas_merge(db);
}

/// Checks the table that `fixtures/cede5b48/writer/keys.patch` has added.
pub(super) fn expiring_table_continues(db: &BlockingClient) {
    let user = Index::unique("user", |_, user: &u64| *user);
    let carts = Table::<String, u64, _>::open_expiring(db, "shop/carts", &[&user]).unwrap();
    assert_eq!(carts.rows(user.equal_to(1)).all().unwrap(), [("pending".into(), 1)]);
    assert!(matches!(db.expiry(carts.key("pending")), Ok(Some(Expiry::After(_)))));
    assert!(matches!(carts.put("other", &1), Err(ClientError::DuplicateKey { .. })));
    carts.delete("pending").unwrap();
    carts.put_expiring("other", &1, DAY).unwrap();
}

fn text(db: &BlockingClient, key: &str) -> Option<String> {
    db.get(key).unwrap().map(|row| String::from_utf8(row.value.into()).unwrap())
}

fn expiries_are_pending(db: &BlockingClient, fixture: &Fixture) {
    let Ok(Some(Expiry::After(left))) = db.expiry("shop/session") else { panic!("no expiry") };
    let since_epoch = |ts: Timestamp| Duration::from_micros(ts.physical_us());
    let deadline = since_epoch(fixture.acknowledged.readable[0]) + 80 * 365 * DAY;
    let now = since_epoch(db.put("now", "").unwrap().commit_ts);
    assert!((deadline - 2 * DAY..deadline + 2 * DAY).contains(&(now + left)));
    assert_eq!(db.expiry("shop/kept"), Ok(None));
}

#[derive(Serialize, Deserialize)]
struct User {
    email: String,
    age: u8,
}

impl SerdeValue for User {
    const NAME: &str = "User";
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Hits(u32, String);

impl SerdeValue for Hits {
    const NAME: &str = "Hits";
    const FORMAT: SerdeFormat = SerdeFormat::Postcard;
}

fn indexes_find_rows(db: &BlockingClient) {
    // This open comes first: the next one would record a schema that is lost.
    let undeclared = Table::<u64, User, _>::open(db, "shop/users");
    assert!(matches!(undeclared, Err(ClientError::SchemaMismatch { .. })));
    let email = Index::unique("email", |_, user: &User| user.email.clone());
    let adults = Index::new("adults", |_, user: &User| user.age).only_if(|_, user| user.age >= 18);
    let users = Table::<u64, User, _>::open_with(db, "shop/users", &[&email, &adults]).unwrap();
    let ids = |rows| Vec::from_iter(users.rows(rows).map(|row| row.unwrap().0));
    assert_eq!(ids(email.equal_to("bob@example.org")), [2]);
    assert_eq!(ids(adults.range(..)), [3, 1]);
    let older = User { email: "cy@example.org".into(), age: 50 };
    assert!(matches!(users.put(4, &older), Err(ClientError::DuplicateKey { .. })));
    users.put(3, &older).unwrap();
    assert_eq!(ids(adults.range(..)), [1, 3]);

    type Visit = (char, Duration, Reverse<SystemTime>, IpAddr);
    let hits = Table::<Visit, Hits, _>::open(db, "shop/hits").unwrap();
    let age = Duration::new(7, 8);
    let visit = ('é', age, Reverse(SystemTime::UNIX_EPOCH + age), IpAddr::from([192, 0, 2, 1]));
    assert_eq!(hits.rows(..).all().unwrap(), [(visit, Hits(300, "/".into()))]);
    assert!(hits.get(visit).unwrap().is_some());
}

/// A lease has its whole time to live again after each start.
fn lease_holds_until_it_is_revoked(db: &BlockingClient) {
    let Ok(Some(Expiry::Lease(old))) = db.expiry("shop/worker") else { panic!("no lease") };
    assert_eq!(old.ttl(), MAX_LEASE_TTL);
    db.renew_lease(old).unwrap();
    let token = |key| text(db, key).unwrap().parse::<u64>().unwrap();
    let lock = Lock::new(db, "shop/lock").unwrap();
    let election = Election::new(db, "shop/election").unwrap();
    let group = Membership::new(db, "shop/group").unwrap();
    assert!(lock.try_acquire(db.lease(DAY).unwrap()).unwrap().is_none());
    let leader = election.leader().unwrap().unwrap();
    assert_eq!((leader.value, leader.token), ("ann".into(), token("shop/noted/leader")));
    let members = group.members().unwrap().into_iter().map(|member| (member.id, member.value));
    assert_eq!(Vec::from_iter(members), [("ann".into(), "east".into())]);

    db.revoke_lease(old).unwrap();
    assert_eq!(text(db, "shop/worker"), None);
    assert_eq!((election.leader(), group.members()), (Ok(None), Ok(vec![])));
    let guard = lock.acquire_within(db.lease(DAY).unwrap(), TIMEOUT).unwrap().unwrap();
    assert!(guard.fence().token() > token("shop/noted/lock"));
}

fn queue_delivers(db: &BlockingClient) {
    let jobs = Queue::new(db, "shop/jobs").unwrap();
    let counts = jobs.counts().unwrap();
    assert_eq!((counts.visible, counts.hidden, counts.dead), (2, 2, 1));
    assert_eq!(jobs.send(NewMessage::new("again").idempotency_key("once")), Ok(false));
    let deliver = || {
        let job = jobs.receive_waiting(DAY, TIMEOUT).unwrap().unwrap();
        jobs.acknowledge(job.receipt).unwrap();
        (job.payload, job.deliveries)
    };
    // A consumer that meets a lock may take the later message first.
    let mut found = [deliver(), deliver()];
    found.sort();
    assert_eq!(found, [("pending".into(), 1), ("timed out".into(), 2)]);
    assert_eq!(jobs.retry_dead_letter(jobs.dead_letters(None, 1).unwrap()[0].id), Ok(true));
    assert_eq!(deliver().0, "dead");
    assert_eq!(jobs.receive(DAY), Ok(None));
}

fn outbox_delivers(db: &BlockingClient) {
    let outbox = Outbox::new(db, "shop/outbox").unwrap().with_lease(DAY).unwrap();
    let inbox = Inbox::new(db, "shop/inbox").unwrap();
    let status = outbox.status().unwrap();
    assert_eq!((status.pending, status.last_error.as_deref()), (2, Some("no answer")));
    assert_eq!(db.run(|tx| outbox.add_in(tx, "second", "again")), Ok(false));
    let mut found = Vec::new();
    let delivered = outbox.deliver(TIMEOUT, |event| {
        let is_new = db.run(|tx| inbox.accept_in(tx, event.key.clone()));
        is_new.map(|is_new| found.push((event.payload, event.failures, is_new)))
    });
    assert_eq!(delivered, Ok(2));
    assert_eq!(found, [("1".into(), 1, false), ("2".into(), 0, true)]);
}

fn sagas_finish(db: &BlockingClient) {
    let [ann, bob] = ["ann", "bob"].map(|id| text(db, &format!("shop/noted/card/{id}")).unwrap());
    let trips = Saga::builder(db, "shop/trips")
        .lease(DAY)
        .transaction_step("seat", |_, _| Err::<&str, _>(StepError::permanent("it runs again")))
        .transaction_compensation(|tx, step| Ok(tx.delete(format!("shop/seat/{}", step.id()))?))
        .external_step("card", move |step| {
            assert_eq!((step.idempotency_key(), step.attempt()), (&ann[..], 2));
            Ok("paid")
        })
        .external_compensation(move |step| {
            assert_eq!(step.action_key(), bob);
            Ok(())
        })
        .external_step("hotel", |step| Ok(step.input().clone()))
        .build()
        .unwrap();
    let states = || Vec::from_iter(trips.list(None, 3).unwrap().iter().map(|trip| trip.state));
    assert_eq!(states(), [SagaState::Running, SagaState::Compensating]);
    for _ in 0..2 {
        trips.run_next(TIMEOUT).unwrap().unwrap();
    }
    assert_eq!(states(), [SagaState::Completed, SagaState::Compensated]);
    let outputs = trips.status("ann").unwrap().unwrap().outputs.into_iter().map(|it| it.1);
    assert_eq!(Vec::from_iter(outputs), ["seat 2", "paid", "Lisbon"]);
    assert_eq!(trips.status("bob").unwrap().unwrap().failure.unwrap(), "hotel: full");
    assert_eq!(text(db, "shop/seat/bob"), None);
}

fn replicas_merge(db: &BlockingClient) {
    let [server, phone] = ["shop/server", "shop/phone"].map(|it| Replica::new(db, it).unwrap());
    assert_eq!(Some(phone.id().unwrap().to_string()), text(db, "shop/noted/phone"));
    // The stored trees show that only one of the two keys differs.
    let report = phone.sync(&server).unwrap();
    assert_eq!((report.sent.keys, report.received.keys), (1, 1));
    phone.update("cart", Update::increment(8)).unwrap();
    phone.sync(&server).unwrap();
    for replica in [server, phone] {
        let cart = replica.get("cart").unwrap();
        assert_eq!((cart.counter(), cart.elements()), (15, vec!["jam".into()]));
        assert_eq!(cart.field("town").values(), ["Bath", "York"]);
        assert_eq!(replica.get("name").unwrap().register().unwrap(), "Ann");
    }
}
