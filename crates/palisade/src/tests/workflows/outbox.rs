//! The outbox and the inbox.

use std::{cell::RefCell, future::ready, thread, time::Duration};

use futures_lite::future::block_on;

use super::{
    LONG, SHORT, assert_invalid, await_rewrites, database, faults::at_each_boundary, number,
};
use crate::{
    BlockingClient, Bytes, ClientError, Prefix,
    recipes::{
        RecipeClient, RecipeError,
        outbox::{Event, Inbox, Outbox},
    },
};

type Blocking = Outbox<BlockingClient>;

fn outbox() -> (BlockingClient, Blocking) {
    let db = database();
    (db.clone(), Outbox::new(&db, "a").unwrap().with_lease(LONG).unwrap())
}

fn add(db: &BlockingClient, outbox: &Blocking, key: &str) -> bool {
    db.run(|tx| outbox.add_in(tx, key, "payload")).unwrap()
}

fn drain(outbox: &Blocking) -> Vec<Event> {
    let mut events = Vec::new();
    while outbox.status().unwrap().pending > 0 {
        let sink = |event| {
            events.push(event);
            Ok::<_, String>(())
        };
        outbox.deliver(LONG, sink).unwrap();
    }
    events
}

fn keys(events: Vec<Event>) -> Vec<Bytes> {
    events.into_iter().map(|event| event.key).collect()
}

#[test]
fn events_arrive_in_the_order_of_their_commits() {
    let (db, outbox) = outbox();
    // More events than a batch or a page holds, which commit in another order than they are added.
    let begin = |number| {
        let (mut tx, keys) = (db.begin(), ["z", "m", "a"].map(|key| format!("{number}/{key}")));
        keys.iter().for_each(|key| assert!(outbox.add_in(&mut tx, key.as_str(), "").unwrap()));
        (tx, keys)
    };
    let mut open: Vec<_> = (0..70).map(begin).collect();
    fastrand::Rng::with_seed(1).shuffle(&mut open);
    open.pop().unwrap().0.rollback();
    let mut committed = Vec::new();
    for (tx, keys) in open {
        let commit_ts = tx.commit().unwrap().unwrap().commit_ts;
        committed.extend(keys.map(|key| (Bytes::from(key), commit_ts)));
    }
    let delivered = drain(&outbox).into_iter().map(|event| (event.key, event.commit_ts));
    assert_eq!(Vec::from_iter(delivered), committed);
}

#[test]
fn repeated_key_adds_nothing_even_after_its_delivery() {
    let (db, outbox) = outbox();
    assert_eq!(["one", "one", "two"].map(|key| add(&db, &outbox, key)), [true, false, true]);
    assert_eq!(keys(drain(&outbox)), ["one", "two"]);
    assert!(!add(&db, &outbox, "one"));
    assert_eq!(outbox.deliver(SHORT, |_| Err("no event is pending")), Ok(0));
}

#[test]
fn keys_are_forgotten_after_their_window() {
    let (db, outbox) = outbox();
    let outbox = outbox.with_key_window(SHORT).unwrap();
    let inbox = Inbox::new(&db, "a").unwrap().with_key_window(SHORT).unwrap();
    let use_key = || {
        let both = |tx: &mut _| Ok([outbox.add_in(tx, "one", "")?, inbox.accept_in(tx, "one")?]);
        assert_eq!(db.run(both), Ok::<_, RecipeError>([true; 2]));
    };
    use_key();
    let stored = || db.get_many(["a\0ione", "a\0okone"]).unwrap().iter().flatten().count();
    let mut watch = db.watch(Prefix("a")).unwrap();
    while stored() > 0 {
        watch.next_changes().unwrap();
    }
    use_key();
}

#[test]
fn failing_event_is_visible_and_retried_before_later_ones() {
    let (db, outbox) = outbox();
    let outbox = outbox.with_backoff(SHORT, SHORT).unwrap();
    assert!(["one", "two", "three"].iter().all(|key| add(&db, &outbox, key)));
    let mut calls = Vec::new();
    let mut sink = |event: Event| {
        calls.push(format!("{}:{}", str::from_utf8(&event.key).unwrap(), event.failures));
        if event.key == "two" && event.failures < 2 { Err("down") } else { Ok(()) }
    };
    assert_eq!(outbox.deliver(LONG, &mut sink), Ok(1));
    let status = outbox.status().unwrap();
    assert_eq!((status.pending, status.failures, status.last_error), (2, 1, Some("down".into())));
    assert_eq!(outbox.deliver(LONG, &mut sink), Ok(2));
    assert_eq!(calls, ["one:0", "two:0", "two:1", "two:2", "three:0"]);
    let status = outbox.status().unwrap();
    assert_eq!((status.pending, status.failures, status.last_error), (0, 0, None));
}

#[test]
fn all_relays_keep_the_pause_after_a_failure() {
    let (db, outbox) = outbox();
    add(&db, &outbox, "one");
    let patient = outbox.clone().with_backoff(LONG, LONG).unwrap();
    assert_eq!(patient.deliver(Duration::ZERO, |_| Err("down")), Ok(0));
    assert_eq!(outbox.deliver(SHORT, |_| Ok::<_, String>(())), Ok(0));
}

#[test]
fn rows_of_an_outbox_keep_their_bytes() {
    let (db, outbox) = outbox();
    add(&db, &outbox, "one");
    assert_eq!(outbox.deliver(Duration::ZERO, |_| Err("down")), Ok(0));
    db.run(|tx| Inbox::new(&db, "b")?.accept_in(tx, "two")).unwrap();
    let rows = Vec::from_iter(db.scan(..).map(|row| row.map(|it| (it.key, it.value)).unwrap()));
    let row = |key: &[&[u8]], value: &[&[u8]]| (key.concat().into(), value.concat().into());
    let (id, n) = (&rows[0].0[4..], u64::to_be_bytes);
    let expected = [
        row(&[b"a\0oe", id], &[&[1], &n(3), b"one"]),
        row(&[b"a\0okone"], &[]),
        row(&[b"a\0op", id], &[b"payload"]),
        row(&[b"a\0or"], &[&[1], &n(100_000), &[1], &n(24), id, &n(1), &n(4), b"down"]),
        row(&[b"b\0itwo"], &[]),
    ];
    assert_eq!(rows, expected);
}

#[test]
fn concurrent_relays_deliver_each_event_once_within_their_leases() {
    const EVENTS: i64 = 60;
    let (db, outbox) = outbox();
    let sink = |event: Event| {
        db.run(|tx| {
            let log = tx.get_for_update("log")?.unwrap_or_default();
            tx.put("log", [log, event.key.clone()].concat())?;
            tx.add("delivered", 1)
        })
    };
    let sent: Vec<_> = (0..EVENTS).map(|number| format!("{number},")).collect();
    thread::scope(|scope| {
        for _ in 0..3 {
            scope.spawn(|| {
                while number(&db, "delivered") < EVENTS {
                    outbox.deliver(SHORT, sink).unwrap();
                }
            });
        }
        assert!(sent.iter().all(|key| add(&db, &outbox, key)));
    });
    assert_eq!(db.get("log").unwrap().unwrap().value, sent.concat());
}

/// Returns a relay whose lease ends at once, as if it were cut off.
fn unrenewed<C: RecipeClient>(outbox: &Outbox<C>) -> Outbox<C> {
    outbox.clone().with_lease(SHORT).unwrap().with_max_renewal(Duration::ZERO)
}

#[test]
fn relay_renews_its_lease_while_the_sink_blocks_and_then_ends_its_turn() {
    let (db, outbox) = outbox();
    add(&db, &outbox, "one");
    let slow = outbox.with_lease(SHORT).unwrap().with_backoff(LONG, LONG).unwrap();
    let delivered =
        slow.deliver(Duration::ZERO, |_| await_rewrites(&db, "a\0or").then_some(()).ok_or(""));
    assert_eq!(delivered, Ok(1));
    assert_eq!(db.get("a\0or").unwrap().unwrap().value[1..], [0; 9]);
}

#[test]
fn relay_that_outlasts_its_lease_still_removes_its_event() {
    let (db, outbox) = outbox();
    add(&db, &outbox, "one");
    let slow = unrenewed(&outbox);
    let delivered = slow.deliver(LONG, |_| {
        let other = outbox.clone().with_backoff(SHORT, SHORT)?;
        while other.status()?.failures == 0 {
            other.deliver(Duration::ZERO, |_| Err("down"))?;
        }
        Ok::<_, RecipeError>(())
    });
    let status = outbox.status().unwrap();
    assert_eq!((delivered, status.pending, status.failures), (Ok(1), 0, 0));
    add(&db, &outbox, "two");
    assert_eq!(drain(&outbox)[0].failures, 0);
}

#[test]
fn relay_that_outlasts_its_lease_still_counts_its_failure() {
    let (db, outbox) = outbox();
    add(&db, &outbox, "one");
    let slow = unrenewed(&outbox).with_backoff(SHORT, SHORT).unwrap();
    let other = outbox.clone().with_backoff(LONG, LONG).unwrap();
    let delivered = slow.deliver(Duration::ZERO, |_| {
        while other.status().unwrap().failures == 0 {
            other.deliver(Duration::ZERO, |_| Err("down")).unwrap();
        }
        Err("timeout")
    });
    let status = outbox.status().unwrap();
    assert_eq!((delivered, status.failures, status.last_error), (Ok(0), 2, Some("timeout".into())));
    // The pause of the other relay still holds.
    assert_eq!(outbox.deliver(50 * SHORT, |_| Ok::<_, String>(())), Ok(0));
}

#[test]
fn relay_ends_with_an_error_that_is_not_retryable() {
    let (db, outbox) = outbox();
    add(&db, &outbox, "one");
    assert_eq!(outbox.relay(|_| db.clone().close()), ClientError::Closed.into());
}

#[test]
fn fault_at_any_boundary_applies_each_event_once_and_in_order() {
    const KEYS: [&str; 3] = ["1", "2", "3"];
    let runs = at_each_boundary(|faults, healthy, name| {
        let receiver = BlockingClient::from(healthy.clone());
        let (inbox, applied) = (Inbox::new(&receiver, name).unwrap(), RefCell::new(Vec::new()));
        let apply = |event: Event| {
            faults.boundary()?;
            // The receiver is another process, which the fault does not reach.
            if receiver.run(|tx| inbox.accept_in(tx, event.key.clone())).unwrap() {
                applied.borrow_mut().push(event.key);
            }
            faults.boundary()
        };
        let work = async |db: &crate::Client| {
            let outbox = unrenewed(&Outbox::new(db, name)?).with_backoff(SHORT, SHORT)?;
            for key in KEYS {
                let mut tx = db.begin();
                if outbox.add_in(&mut tx, key, "").await? {
                    tx.add(name, 1)?;
                }
                tx.commit().await?;
            }
            while outbox.status().await?.pending > 0 {
                outbox.deliver(LONG, |event| ready(apply(event))).await?;
            }
            Ok::<_, RecipeError>(())
        };
        if faults.run(work(&faults.client())) != Some(Ok(())) {
            block_on(work(healthy)).unwrap();
        }
        assert_eq!(*applied.borrow(), KEYS, "{name}");
        assert_eq!(number(&receiver, name), 3, "{name}");
    });
    assert!(runs > 60, "{runs}");
}

#[test]
fn invalid_input_of_an_outbox_is_refused() {
    let (db, outbox) = outbox();
    assert_invalid(outbox.clone().with_lease(Duration::ZERO), "the lease");
    assert_invalid(outbox.clone().with_backoff(LONG, SHORT), "the longest pause");
    assert_invalid(outbox.add_in(&mut db.begin(), vec![0; 1025], ""), "1025 bytes");
    assert_invalid(Inbox::new(&db, "a").unwrap().accept_in(&mut db.begin(), ""), "0 bytes");
}
