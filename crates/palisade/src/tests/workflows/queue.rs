//! The queue.

use std::{iter, thread, time::Duration};

use futures_lite::future::{block_on, poll_once};

use super::{
    LONG, SHORT, assert_invalid, database,
    faults::{at_each_boundary, with_lost_locks},
    number,
};
use crate::{
    BlockingClient, Bytes, ClientError, MAX_VALUE_BYTES,
    recipes::{
        RecipeError,
        queue::{Message, NewMessage, Queue},
    },
};

const NOW: Duration = Duration::ZERO;

fn queue() -> (BlockingClient, Queue<BlockingClient>) {
    let db = database();
    (db.clone(), Queue::new(&db, "a").unwrap())
}

fn next(queue: &Queue<BlockingClient>, timeout: Duration) -> Message {
    queue.receive_waiting(timeout, LONG).unwrap().expect("a message")
}

fn drain(queue: &Queue<BlockingClient>) -> Vec<Bytes> {
    iter::from_fn(|| queue.receive(LONG).unwrap()).map(|message| message.payload).collect()
}

fn counts(queue: &Queue<BlockingClient>) -> [u64; 3] {
    let counts = queue.counts().unwrap();
    [counts.visible, counts.hidden, counts.dead]
}

#[test]
fn one_consumer_receives_in_the_order_of_sending() {
    let (db, queue) = queue();
    let sent: Vec<Bytes> = (0..100).map(|number| number.to_string().into()).collect();
    sent[..20].iter().for_each(|payload| assert!(queue.send(payload.clone()).unwrap()));
    db.run(|tx| sent[20..].iter().try_for_each(|it| queue.send_in(tx, it.clone()).map(drop)))
        .unwrap();
    queue.send_in(&mut db.begin(), "rolled back").unwrap();
    assert_eq!(drain(&queue), sent);
    assert_eq!(counts(&queue), [0, 100, 0]);
}

#[test]
fn receipt_outlasts_its_timeout_and_ends_with_the_next_delivery() {
    let (db, queue) = queue();
    queue.send("job").unwrap();
    let first = next(&queue, NOW);
    queue.extend(first.receipt, LONG).unwrap();
    assert_eq!(queue.receive_waiting(LONG, SHORT), Ok(None));
    queue.extend(first.receipt, SHORT).unwrap();

    let second = next(&queue, LONG);
    assert_eq!((second.id, first.deliveries, second.deliveries), (first.id, 1, 2));
    let stale = Err(RecipeError::StaleReceipt);
    assert_eq!(queue.acknowledge(first.receipt), stale);
    assert_eq!(queue.extend(first.receipt, LONG), stale);
    assert_eq!(queue.release(first.receipt, NOW), stale);

    queue.release(second.receipt, NOW).unwrap();
    assert_eq!(queue.acknowledge(second.receipt), stale);
    let third = next(&queue, LONG);
    queue.acknowledge(third.receipt).unwrap();
    assert_eq!(queue.acknowledge(third.receipt), stale);
    assert_eq!(db.scan(..).all().unwrap(), []);
}

#[test]
fn delayed_message_is_hidden_until_its_time_in_the_database() {
    let (db, queue) = queue();
    let delay = Duration::from_millis(30);
    queue.send(NewMessage::new("never").delay(Duration::MAX)).unwrap();
    queue.send(NewMessage::new("soon").delay(delay)).unwrap();
    let message = next(&queue, LONG);
    let waited_us = db.inner().session_token().physical_us() - message.id.sent_ts().physical_us();
    assert!(message.payload == "soon" && waited_us >= 30_000, "{message:?} after {waited_us} us");
    queue.release(message.receipt, LONG).unwrap();
    assert_eq!((queue.receive(LONG), counts(&queue)), (Ok(None), [0, 2, 0]));
}

#[test]
fn send_wakes_a_waiting_consumer() {
    let db = crate::open_blocking("mem:").unwrap();
    let queue = Queue::new(db.inner(), "a").unwrap();
    let mut waiting = queue.receive_waiting(LONG, Duration::MAX);
    assert_eq!(block_on(poll_once(&mut waiting)), None);
    block_on(queue.send("job")).unwrap();
    assert_eq!(block_on(waiting).unwrap().unwrap().payload, "job");
}

#[test]
fn consumer_passes_over_locked_messages_and_returns_after_the_rollback() {
    let (db, queue) = queue();
    (0..70).for_each(|_| assert!(queue.send("locked").unwrap()));
    let received: Vec<_> = (0..70).map(|_| next(&queue, LONG).receipt).collect();
    let mut tx = db.begin();
    for receipt in received {
        queue.extend(receipt, NOW).unwrap();
        queue.acknowledge_in(&mut tx, receipt).unwrap();
    }
    queue.send("free").unwrap();
    assert_eq!(drain(&queue), ["free"]);
    thread::scope(|scope| {
        let waiting = scope.spawn(|| next(&queue, LONG));
        tx.rollback();
        assert_eq!(waiting.join().unwrap().payload, "locked");
    });
}

#[test]
fn message_becomes_a_dead_letter_after_its_last_delivery() {
    let (db, queue) = queue();
    let queue = queue.with_max_deliveries(2).unwrap();
    queue.send("timed out").unwrap();
    let [_, last] = [NOW; 2].map(|timeout| next(&queue, timeout));
    queue.send("released").unwrap();
    (0..2).for_each(|_| queue.release(next(&queue, LONG).receipt, NOW).unwrap());
    assert_eq!(counts(&queue), [0, 0, 2]);
    assert_eq!(queue.acknowledge(last.receipt), Err(RecipeError::StaleReceipt));

    let [first] = &queue.dead_letters(None, 1).unwrap()[..] else { panic!("one letter") };
    let [second] = &queue.dead_letters(Some(first.id), 9).unwrap()[..] else { panic!("one more") };
    assert_eq!((first.id, first.deliveries), (last.id, 2));
    assert_eq!([&first.payload, &second.payload], ["timed out", "released"]);
    assert_eq!([(); 2].map(|()| queue.retry_dead_letter(first.id).unwrap()), [true, false]);
    assert_eq!(queue.remove_dead_letter(first.id), Ok(false));
    assert_eq!([(); 2].map(|()| queue.remove_dead_letter(second.id).unwrap()), [true, false]);

    let again = next(&queue, LONG);
    assert_eq!((again.id, again.deliveries), (first.id, 1));
    queue.acknowledge(again.receipt).unwrap();
    assert_eq!(db.scan(..).all().unwrap(), []);
}

#[test]
fn dead_letters_at_the_head_keep_the_order_of_one_consumer() {
    let queue = queue().1.with_max_deliveries(1).unwrap();
    (0..6).for_each(|_| assert!(queue.send("dead").unwrap()));
    for message in [LONG; 6].map(|timeout| next(&queue, timeout)) {
        queue.extend(message.receipt, NOW).unwrap();
    }
    let sent: Vec<Bytes> = (0..50).map(|number| number.to_string().into()).collect();
    sent.iter().for_each(|payload| assert!(queue.send(payload.clone()).unwrap()));
    assert_eq!(drain(&queue), sent);
}

#[test]
fn lost_locks_keep_the_order_of_one_consumer() {
    const SENT: [&str; 3] = ["1", "2", "3"];
    let runs = with_lost_locks(|faults, healthy, name| {
        let producer = Queue::new(healthy, name).unwrap();
        SENT.iter().for_each(|payload| assert!(block_on(producer.send(*payload)).unwrap()));
        let consumer = Queue::new(&faults.client(), name).unwrap();
        let received = iter::from_fn(|| block_on(consumer.receive(LONG)).unwrap());
        assert_eq!(Vec::from_iter(received.map(|message| message.payload)), SENT, "{name}");
    });
    assert_eq!(runs, 3);
}

#[test]
fn invalid_message_holds_back_no_other() {
    let (db, queue) = queue();
    let sent: Vec<Bytes> = (0..20).map(|number| number.to_string().into()).collect();
    sent.iter().for_each(|payload| assert!(queue.send(payload.clone()).unwrap()));
    let key = |prefix: &str, index: usize| db.scan_prefix(prefix).all().unwrap()[index].key.clone();
    let state = key("a\0qs", 0);
    db.put(state.clone(), "\x02 of a later release").unwrap();
    db.delete(key("a\0qp", 1)).unwrap();
    sent[2..].iter().for_each(|payload| assert_eq!(next(&queue, LONG).payload, payload));
    assert_eq!(queue.receive(LONG), Err(RecipeError::InvalidRow { key: state }));
}

#[test]
fn concurrent_consumers_acknowledge_each_message_exactly_once() {
    const MESSAGES: i64 = 120;
    let (db, queue) = queue();
    let queue = queue.with_max_deliveries(u64::MAX).unwrap();
    let consume = |seed| {
        let mut random = fastrand::Rng::with_seed(seed);
        while number(&db, "total") < MESSAGES {
            // Without a timeout, other consumers receive the same message meanwhile.
            let timeout = if random.bool() { NOW } else { LONG };
            let Some(message) = queue.receive_waiting(timeout, SHORT).unwrap() else { continue };
            let result = db.run(|tx| {
                tx.add([b"done/", &message.payload[..]].concat(), 1)?;
                tx.add("total", 1)?;
                queue.acknowledge_in(tx, message.receipt)
            });
            assert!(matches!(result, Ok(()) | Err(RecipeError::StaleReceipt)), "{result:?}");
        }
    };
    thread::scope(|scope| {
        (0..6).for_each(|seed| drop(scope.spawn(move || consume(seed))));
        (0..MESSAGES).for_each(|job| assert!(queue.send(job.to_string()).unwrap()));
    });
    assert!((0..MESSAGES).all(|job| number(&db, format!("done/{job}")) == 1));
    assert_eq!(counts(&queue), [0, 0, 0]);
}

#[test]
fn fault_at_any_boundary_neither_loses_nor_repeats_a_job() {
    async fn work(db: &crate::Client, name: &str) -> Result<(), RecipeError> {
        let queue = Queue::new(db, name)?;
        queue.send(NewMessage::new("job").idempotency_key("once")).await?;
        while queue.counts().await?.visible > 0 {
            let Some(message) = queue.receive(NOW).await? else { continue };
            queue.extend(message.receipt, NOW).await?;
            if message.deliveries == 1 {
                queue.release(message.receipt, NOW).await?;
                continue;
            }
            let mut tx = db.begin();
            tx.add(name, 1)?;
            queue.acknowledge_in(&mut tx, message.receipt).await?;
            tx.commit().await?;
        }
        Ok(())
    }
    let runs = at_each_boundary(|faults, healthy, name| {
        let result = faults.run(work(&faults.client(), name));
        assert!(matches!(
            result,
            None | Some(Ok(()) | Err(RecipeError::Client(ClientError::Closed)))
        ));
        block_on(work(healthy, name)).unwrap();
        let db = BlockingClient::from(healthy.clone());
        assert_eq!(number(&db, name), 1, "{name}");
        assert_eq!(counts(&Queue::new(&db, name).unwrap()), [0, 0, 0], "{name}");
    });
    assert!(runs > 60, "{runs}");
}

#[test]
fn rows_of_a_queue_keep_their_bytes() {
    let (db, queue) = queue();
    let queue = queue.with_max_deliveries(1).unwrap();
    let rows = || Vec::from_iter(db.scan(..).map(|row| row.map(|it| (it.key, it.value)).unwrap()));
    let row = |key: &[&[u8]], value: &[&[u8]]| (key.concat().into(), value.concat().into());
    queue.send(NewMessage::new("job").idempotency_key("key")).unwrap();
    let (sent, message) = (rows(), next(&queue, LONG));
    let (id, sent_ts) = (message.id.as_bytes(), &message.id.sent_ts().to_bits().to_be_bytes());
    let (key, payload) = (row(&[b"a\0qkkey"], &[]), row(&[b"a\0qp", id], &[b"job"]));
    let state = row(&[b"a\0qs", id], &[&[1], sent_ts, &[0; 16]]);
    assert_eq!(sent, [key.clone(), payload.clone(), state, row(&[b"a\0qv", sent_ts, id], &[])]);
    queue.release(message.receipt, NOW).unwrap();
    assert_eq!(rows(), [row(&[b"a\0qd", id], &[&[1], &1_u64.to_be_bytes()]), key, payload]);
}

#[test]
fn invalid_input_of_a_queue_is_refused_without_a_write() {
    let (db, queue) = queue();
    assert_invalid(queue.clone().with_max_deliveries(0), "limit of deliveries");
    assert_invalid(queue.clone().with_key_window(Duration::ZERO), "at least 1ms");
    assert_invalid(queue.clone().with_key_window(Duration::MAX), "ten years");
    let mut tx = db.begin();
    let large = NewMessage::new(vec![0; MAX_VALUE_BYTES + 1]).idempotency_key("key");
    assert_invalid(queue.send_in(&mut tx, large), "the payload");
    assert_invalid(queue.send_in(&mut tx, NewMessage::new("").idempotency_key("")), "0 bytes");
    tx.commit().unwrap();
    assert_eq!(db.scan(..).all().unwrap(), []);

    db.put("a\0qvshort", "").unwrap();
    assert!(matches!(queue.receive(LONG), Err(RecipeError::InvalidRow { .. })));
}
