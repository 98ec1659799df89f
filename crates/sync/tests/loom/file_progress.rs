//! The owner of a file sees only states that the file has had.

use loom::{sync::Arc, thread};
use palisade_sync::{Capacity, FileProgress};

use crate::{PAIR, check};

type File = FileProgress<&'static str>;

const OPENED: Capacity = Capacity { slots: 2, cannot_grow: false };

/// The result of a growth that has filled the disk.
const FILLED: Capacity = Capacity { slots: 5, cannot_grow: true };

/// Runs the writer beside the owner. Returns the file after both have ended.
fn race(file: File, writer: fn(&File), owner: impl FnOnce(&File) + 'static) -> Arc<File> {
    let file = Arc::new(file);
    let owned = file.clone();
    let owner = thread::spawn(move || owner(&owned));
    writer(&file);
    owner.join().unwrap();
    file
}

fn opened() -> File {
    File::new(OPENED.slots, 200)
}

fn fill(file: &File) {
    file.end_growth(FILLED, 500);
}

#[test]
fn partial_growth_is_seen_as_a_whole() {
    check(PAIR, || {
        race(opened(), fill, |file| {
            let capacity = file.capacity();
            assert!([OPENED, FILLED].contains(&capacity), "{capacity:?}");
        });
    });
}

#[test]
fn ended_growth_hands_the_capacity_to_the_owner() {
    check(PAIR, || {
        let file = race(opened(), fill, |file| {
            if file.ended_growths() == 1 {
                assert_eq!((file.capacity(), file.length()), (FILLED, (500, false)));
                file.begin_truncation(OPENED.slots);
            }
        });
        let (_, is_shrinking) = file.length();
        assert_eq!(file.capacity(), if is_shrinking { OPENED } else { FILLED });
    });
}

#[test]
fn ended_truncation_shows_its_length() {
    check(PAIR, || {
        let file = opened();
        file.begin_truncation(1);
        race(file, |file| file.end_truncation(100), |file| assert_ne!(file.length(), (200, false)));
    });
}

#[test]
fn ended_sync_shows_the_orders_before_it() {
    check(PAIR, || {
        let writer = |file: &File| {
            fill(file);
            file.end_sync(1);
        };
        race(opened(), writer, |it| assert!(it.durable_writes() == 0 || it.capacity() == FILLED));
    });
}

#[test]
fn failure_is_taken_once() {
    check(PAIR, || {
        let file = Arc::new(opened());
        let owner = file.clone();
        let owner = thread::spawn(move || owner.take_failure());
        file.fail("lost");
        assert_eq!(owner.join().unwrap().xor(file.take_failure()), Some("lost"));
    });
}
