//! A time to live in an embedded database is real time, however the clocks of the machine move.

use std::{
    fs,
    path::Path,
    thread,
    time::{Duration, Instant},
};

use futures_lite::future::{block_on, poll_once};
use palisade::{BlockingClient, ClientError, Expiry, Prefix};
use palisade_cluster::FaultyMachine;

use crate::support::{text, this_test};

pub(crate) const HOUR: Duration = Duration::from_hours(1);
const HOUR_US: i64 = 3_600_000_000;

/// Runs the calling test again, in a process whose clocks it can move.
pub(crate) fn on_faulty_machine(test: impl FnOnce(&FaultyMachine, &Path)) {
    let Some(machine) = FaultyMachine::of_this_process().unwrap() else {
        let machine = FaultyMachine::new().unwrap();
        let output = this_test().envs(machine.environment()).output().unwrap();
        return assert!(output.status.success(), "{}", text(&output));
    };
    test(&machine, &tempfile::tempdir().unwrap().path().join("db"));
}

fn open(dir: &Path) -> BlockingClient {
    palisade::open_blocking(&format!("file:{}", dir.display())).unwrap().with_timeout(HOUR / 30)
}

/// Returns the time that the key has left, to the nearest hour.
fn hours_left(db: &BlockingClient) -> Option<u64> {
    let Expiry::After(left) = db.expiry("session/42").unwrap()? else { panic!("a lease") };
    Some((left + HOUR / 2).as_secs() / HOUR.as_secs())
}

fn put(db: &BlockingClient, hours: u32) {
    db.put_expiring("session/42", "Ann", hours * HOUR).unwrap();
}

pub(crate) fn wait_until(mut holds: impl FnMut() -> bool) {
    let start = Instant::now();
    while !holds() {
        assert!(start.elapsed() < HOUR / 30);
        thread::sleep(Duration::from_millis(10));
    }
}

#[test]
fn suspension_counts_at_once_and_not_again_at_the_next_open() {
    on_faulty_machine(|machine, dir| {
        let db = open(dir);
        put(&db, 47);
        let mut watch = block_on(db.inner().watch(Prefix("session/"))).unwrap();
        assert!(block_on(poll_once(watch.next_changes())).is_none());
        let (lease, snapshot, mut tx) = (db.lease(HOUR).unwrap(), db.snapshot(), db.begin());
        let before = snapshot.get("session/42").unwrap();
        tx.get_for_update("user/42").unwrap();
        machine.suspend(48 * HOUR);
        wait_until(|| db.get("session/42") == Ok(None));
        assert_eq!(block_on(watch.next_changes()).unwrap().len(), 1);
        assert!(before.is_some() && snapshot.get("session/42") == Ok(before));
        // The lock of the transaction may have ended, but its outcome is known.
        tx.put("user/42", "Ann").unwrap();
        assert!(matches!(tx.commit(), Ok(Some(_)) | Err(ClientError::Aborted)));
        db.put_expiring("workers/7", "", &lease).unwrap();
        put(&db, 1);
        db.close().unwrap();
        assert_eq!(hours_left(&open(dir)), Some(1));
        assert!(!dir.join("clock.toml").exists());
    });
}

#[test]
fn step_while_open_does_not_count_and_the_time_while_closed_does() {
    on_faulty_machine(|machine, dir| {
        let mut wall_hours = 0;
        let mut step = |hours| {
            wall_hours += hours;
            machine.set_clock_offset_us(wall_hours * HOUR_US);
        };
        put(&open(dir), 100);
        for (while_open, while_closed, left) in [(48, 0, 100), (-96, 10, 90), (0, 60, 30)] {
            let db = open(dir);
            step(while_open);
            db.close().unwrap();
            step(while_closed);
            assert_eq!(hours_left(&open(dir)), Some(left));
        }
    });
}

#[test]
fn idle_database_records_a_step_before_a_crash() {
    on_faulty_machine(|machine, dir| {
        let _db = open(dir);
        machine.set_clock_offset_us(HOUR_US);
        wait_until(|| dir.join("clock.toml").exists());
    });
}

#[test]
fn step_back_while_closed_counts_as_no_time() {
    on_faulty_machine(|machine, dir| {
        put(&open(dir), 10);
        for (wall_hours, left) in [(-48, 10), (-45, 7)] {
            machine.set_clock_offset_us(wall_hours * HOUR_US);
            assert_eq!(hours_left(&open(dir)), Some(left));
        }
    });
}

#[test]
fn start_in_1970_does_not_add_the_decades() {
    on_faulty_machine(|machine, dir| {
        put(&open(dir), 10);
        for (wall_hours, left) in [(-1_000_000, 10), (2, 8), (-1_000_000, 8), (3, 7)] {
            machine.set_clock_offset_us(wall_hours * HOUR_US);
            assert_eq!(hours_left(&open(dir)), Some(left));
        }
    });
}

#[test]
fn damaged_record_of_the_clock_is_refused_with_its_remedy() {
    let dir = tempfile::tempdir().unwrap();
    put(&open(dir.path()), 1);
    for content in ["wall_us = 1", "wall_us = 1\ndatabase_us = 9000000000000000000"] {
        fs::write(dir.path().join("clock.toml"), content).unwrap();
        let error = palisade::open_blocking(&format!("file:{}", dir.path().display())).unwrap_err();
        assert!(error.to_string().contains("may be removed"), "{error}");
    }
    fs::remove_file(dir.path().join("clock.toml")).unwrap();
    assert_eq!(hours_left(&open(dir.path())), Some(1));
}
