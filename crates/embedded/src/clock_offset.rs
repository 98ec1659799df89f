//! The difference between the time of a database and the wall clock, and the file that records it.
//!
//! An open database ignores steps of the wall clock. The next open must not make up for them, or a
//! time to live would be cut short. So it adds the wall clock's advance to the database's time:
//!
//! ```text
//!             open     the wall clock is stepped     close    open
//! wall        10:00    10:05 ──▶ 15:05               15:10    15:30
//! database    10:00    10:05                         10:10    10:30
//! ```
//!
//! A directory has no such file until the two differ.

use std::path::Path;

use palisade_clock::{Oscillator, Timestamp, read_wall_us};
use palisade_wal::{DataDir, DataDirError};
use serde::{Deserialize, Serialize};

use crate::{clock::Clock, toml_file::read_toml};

/// The file in the directory of the database.
const FILE: &str = "clock.toml";

/// A smaller change of the difference is not recorded, in microseconds.
const TOLERANCE_US: u64 = 10_000;

/// A wall clock that is further behind the database may not have been set yet, in microseconds.
const UNSET_US: u64 = 7 * 24 * 3_600_000_000;

/// Readings of both clocks at one moment, in microseconds since the Unix epoch. The default is that
/// of clocks that agree.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct ClockOffset {
    wall_us: u64,
    database_us: u64,
}

impl ClockOffset {
    pub(crate) fn measure(clock: Clock) -> Self {
        let read = || Self { wall_us: read_wall_us(), database_us: clock.time_us() };
        Oscillator::read_after(read).0
    }

    /// Returns the offset that a directory records.
    ///
    /// # Errors
    ///
    /// [`DataDirError::Damaged`] if the file is invalid (not retryable), or [`DataDirError::Io`].
    pub(crate) fn read(directory: &Path) -> Result<Self, DataDirError> {
        let (path, remedy) =
            (directory.join(FILE), "It may be removed: the wall clock then gives the time");
        let offset: Self = read_toml(path.clone(), remedy)?.unwrap_or_default();
        if offset.time_at(read_wall_us()) >= Timestamp::MAX_COMMIT.physical_us() {
            let reason = format!("its time is beyond the last timestamp. {remedy}");
            return Err(DataDirError::Damaged { path, reason });
        }
        Ok(offset)
    }

    pub(crate) fn write(&self, lock: &DataDir) -> Result<(), DataDirError> {
        lock.write_file(FILE, &toml::to_string(self).expect("numbers always encode"))
    }

    /// Returns how far the database is ahead of the wall clock.
    pub(crate) fn ahead_us(&self) -> i64 {
        self.database_us.wrapping_sub(self.wall_us).cast_signed()
    }

    /// Returns true if [`ClockOffset::ahead_us`] differs from an earlier value by a step.
    pub(crate) fn differs_from(&self, ahead_us: i64) -> bool {
        self.ahead_us().abs_diff(ahead_us) > TOLERANCE_US
    }

    /// Returns the time of the database for another reading of the wall clock.
    pub(crate) fn time_at(&self, wall_us: u64) -> u64 {
        let behind_us = self.database_us.saturating_sub(self.wall_us);
        // A machine without a real-time clock starts in 1970. If it sets its clock while the
        // database is closed, those decades have not passed.
        if behind_us > UNSET_US && wall_us.saturating_sub(self.wall_us) > behind_us / 2 {
            return wall_us;
        }
        wall_us.saturating_add_signed(self.ahead_us())
    }
}
