//! A durable limit serves each request, and never exceeds its record.

use loom::{
    sync::{
        Arc, Notify,
        atomic::{AtomicU64, Ordering},
    },
    thread,
};
use palisade_sync::DurableLimit;

use crate::{PAIR, TRIO, check};

#[test]
fn limit_is_recorded_then_visible_then_announced() {
    check(PAIR, || {
        let shared = Arc::new((DurableLimit::new(0), AtomicU64::new(0), Notify::new()));
        let raiser = shared.clone();
        let raiser = thread::spawn(move || {
            let (limit, record, raised) = &*raiser;
            limit.raise_until_closed(|it| record.store(it, Ordering::Relaxed), || raised.notify());
        });
        let (limit, record, raised) = &*shared;
        limit.want(1);
        while limit.durable() < 1 {
            raised.wait();
        }
        assert_eq!(record.load(Ordering::Relaxed), 1);
        limit.close();
        raiser.join().unwrap();
    });
}

/// The raiser closes the limit itself, as when it drops the last handle of a database.
#[test]
fn limit_reaches_the_higher_of_two_requests() {
    check(TRIO, || {
        let limit = Arc::new(DurableLimit::new(0));
        let requesters = [1, 2].map(|value| {
            let limit = limit.clone();
            thread::spawn(move || limit.want(value))
        });
        let close_at_two = || {
            if limit.durable() == 2 {
                limit.close();
            }
        };
        limit.raise_until_closed(|value| assert!(value > limit.durable()), close_at_two);
        requesters.into_iter().for_each(|requester| requester.join().unwrap());
    });
}
