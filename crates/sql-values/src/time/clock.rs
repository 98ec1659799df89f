//! Times as hours, minutes and seconds.

use super::calendar::{DAY_US, HOUR_US, MINUTE_US, SECOND_US};

/// The fields of a time of day, or of the time in an interval. They may lie beyond their ranges.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Clock {
    pub(crate) hours: i64,
    pub(crate) minutes: i64,
    pub(crate) seconds: i64,
    pub(crate) micros: i64,
}

impl Clock {
    /// All fields get the sign of the time.
    pub(crate) fn of(time_us: i64) -> Self {
        Self {
            hours: time_us / HOUR_US,
            minutes: time_us / MINUTE_US % 60,
            seconds: time_us / SECOND_US % 60,
            micros: time_us % SECOND_US,
        }
    }

    /// Returns the sum of the fields, each of which must fit in 32 bits.
    pub(crate) fn total_us(self) -> i64 {
        self.hours * HOUR_US + self.minutes * MINUTE_US + self.seconds * SECOND_US + self.micros
    }

    /// A leap second is valid, and so is a fraction that was rounded up to a second.
    pub(crate) fn is_valid_within_hour(self) -> bool {
        (0..60).contains(&self.minutes)
            && (0..=60).contains(&self.seconds)
            && (0..=SECOND_US).contains(&self.micros)
    }

    /// Returns the microseconds since midnight, if it is a valid time up to 24:00.
    pub(crate) fn time_of_day(self) -> Option<i64> {
        let are_fields_valid = (0..=24).contains(&self.hours) && self.is_valid_within_hour();
        are_fields_valid.then(|| self.total_us()).filter(|time_us| *time_us <= DAY_US)
    }

    /// Appends a text such as `04:05:06.78`, without a sign.
    pub(crate) fn write(self, hour_digits: usize, out: &mut String) {
        write_padded(self.hours, hour_digits, out);
        out.push(':');
        write_padded(self.minutes, 2, out);
        out.push(':');
        self.write_seconds(2, out);
    }

    /// Appends the seconds with their fraction, without a sign.
    pub(crate) fn write_seconds(self, digits: usize, out: &mut String) {
        write_padded(self.seconds, digits, out);
        if self.micros != 0 {
            out.push('.');
            write_padded(self.micros, 6, out);
            out.truncate(out.trim_end_matches('0').len());
        }
    }
}

/// Appends a number without its sign, with leading zeros up to so many digits.
pub(crate) fn write_padded(number: i64, digits: usize, out: &mut String) {
    let mut buffer = itoa::Buffer::new();
    let text = buffer.format(number.unsigned_abs());
    for _ in text.len()..digits {
        out.push('0');
    }
    out.push_str(text);
}

/// The digits of a second that a value has at most.
pub(crate) const MAX_PRECISION: i32 = 6;

/// Rounds to so many digits of a second, with halves away from zero. `None` stands for an overflow.
pub(crate) fn round(time_us: i64, precision: i32) -> Option<i64> {
    let step_us = 10_i64.pow((MAX_PRECISION - precision.clamp(0, MAX_PRECISION)) as u32);
    Some(time_us.checked_add(time_us.signum() * step_us / 2)? / step_us * step_us)
}
