//! A watermark only grows, and its waiters miss no advance.

use loom::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    thread,
};
use palisade_sync::Watermark;

use crate::{NO_TIMEOUT, PAIR, TRIO, check};

#[test]
fn watermark_waiter_misses_no_advance() {
    check(PAIR, || {
        let watermark = Arc::new(Watermark::new(0));
        let publisher = {
            let watermark = watermark.clone();
            thread::spawn(move || {
                watermark.advance(1);
                watermark.advance(2);
            })
        };
        assert!(watermark.wait_for(2, NO_TIMEOUT));
        assert_eq!(watermark.get(), 2);
        publisher.join().unwrap();
    });
}

#[test]
fn watermark_two_waiters_miss_no_advance() {
    check(TRIO, || {
        let watermark = Arc::new(Watermark::new(0));
        let near = {
            let watermark = watermark.clone();
            thread::spawn(move || assert!(watermark.wait_for(1, NO_TIMEOUT)))
        };
        let far = {
            let watermark = watermark.clone();
            thread::spawn(move || assert!(watermark.wait_for(2, NO_TIMEOUT)))
        };
        watermark.advance(1);
        watermark.advance(2);
        near.join().unwrap();
        far.join().unwrap();
    });
}

#[test]
fn watermark_never_decreases() {
    check(PAIR, || {
        let watermark = Arc::new(Watermark::new(0));
        let publisher = {
            let watermark = watermark.clone();
            thread::spawn(move || {
                assert_eq!(watermark.advance(1), 0);
                assert_eq!(watermark.advance(3), 1);
                assert_eq!(watermark.advance(2), 3);
            })
        };
        let seen = [watermark.get(), watermark.get(), watermark.get()];
        assert!(seen.is_sorted(), "{seen:?}");
        publisher.join().unwrap();
        assert_eq!(watermark.get(), 3);
    });
}

#[test]
fn watermark_advance_publishes_preceding_writes() {
    check(PAIR, || {
        let watermark = Arc::new(Watermark::new(0));
        let data = Arc::new(AtomicUsize::new(0));
        let publisher = {
            let watermark = watermark.clone();
            let data = data.clone();
            thread::spawn(move || {
                data.store(7, Ordering::Relaxed);
                watermark.advance(1);
                watermark.advance(2);
            })
        };
        assert!(watermark.wait_for(1, NO_TIMEOUT));
        assert_eq!(data.load(Ordering::Relaxed), 7);
        publisher.join().unwrap();
    });
}
