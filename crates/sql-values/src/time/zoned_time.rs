//! A time of day with an offset from UTC.

use super::{calendar::SECOND_US, output::format_time, zone::format_offset};

/// The low bits of a packed time, which hold the offset.
const OFFSET_BITS: u32 = 18;

/// Makes each offset a positive number of that size.
const OFFSET_BIAS_S: i64 = 1 << (OFFSET_BITS - 1);

/// A value of `timetz`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ZonedTime {
    /// From 00:00 up to 24:00.
    pub(crate) local_us: i64,
    /// Less than a day and a half, in either direction.
    pub(crate) east_s: i64,
}

impl ZonedTime {
    /// Each offset is smaller.
    pub(crate) const OFFSET_LIMIT_S: i64 = OFFSET_BIAS_S;

    /// Returns the time since midnight in UTC. It may lie on the day before or after.
    pub(crate) fn utc_us(self) -> i64 {
        self.local_us - self.east_s * SECOND_US
    }

    /// Returns a number that has the order of SQL: by the time in UTC, and then from east to west.
    /// Rows and keys store it.
    pub(crate) fn pack(self) -> i64 {
        assert!(self.east_s.abs() < OFFSET_BIAS_S, "the offset fits into its bits");
        self.utc_us() << OFFSET_BITS | (OFFSET_BIAS_S - self.east_s)
    }

    /// Returns the time for which a value stands.
    pub fn unpack(packed: i64) -> Self {
        let east_s = OFFSET_BIAS_S - (packed & ((1 << OFFSET_BITS) - 1));
        Self { local_us: (packed >> OFFSET_BITS) + east_s * SECOND_US, east_s }
    }

    pub(crate) fn text(self) -> String {
        format_time(self.local_us) + &format_offset(self.east_s)
    }
}
