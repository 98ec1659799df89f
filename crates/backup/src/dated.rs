//! Timestamps in messages.

use std::{
    fmt,
    time::{Duration, SystemTime},
};

use palisade_client::Timestamp;

/// Shows a timestamp as a date in UTC, and then exactly. No part of the stable interface.
#[derive(Clone, Copy, Debug)]
pub struct Dated(pub Timestamp);

impl fmt::Display for Dated {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time = SystemTime::UNIX_EPOCH + Duration::from_micros(self.0.physical_us());
        write!(f, "{} ({})", humantime::format_rfc3339_micros(time), self.0)
    }
}
