//! Virtual time for an embedded database.
//!
//! In real time, a slower run would count more ticks. In virtual time the database's timer never
//! wakes, and the calls carry out what is due.

use std::{thread, time::Duration};

use palisade::Client;
use palisade_shard::TICK_US;

use crate::clock;

/// Each commit reads the clock several times, which paces the ticks and the history.
const READING_US: u64 = 10;

/// More than a run takes in real time.
const LEAD_US: u64 = 1_800_000_000;

/// The real time without a reading after which the caller is taken to wait for the timer.
const STALL: Duration = Duration::from_secs(1);

/// Leaves real time for the rest of the process. Opening and compacting a database need its timer,
/// so they must come first.
pub(crate) fn enter_virtual_time(db: Client) {
    clock::advance_by_readings(LEAD_US, READING_US);
    thread::spawn(move || {
        loop {
            let before_us = clock::now_us();
            thread::sleep(STALL);
            if clock::now_us() == before_us {
                clock::advance(TICK_US);
                // Any call runs the shard. The caller reports a database that has stopped.
                let _ = palisade_client::block_on(db.internal().status());
            }
        }
    });
}
