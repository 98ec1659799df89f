//! Measures how much is written, in periods of 5 s with the default settings.

use crate::config::EngineConfig;

/// A period is this part of the idle time.
const IDLE_PERIODS: u32 = 6;

/// A calm period has at most this part of the writes between two flushes: 256 KiB by default.
const CALM_PART: u64 = 32;
const CALM_PERIODS: u32 = 2;

/// How much was written in the last periods.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pace {
    /// Much, or it is not known yet.
    Busy,
    /// Little, for a third of the idle time.
    Calm,
    /// Nothing, for the idle time.
    Idle,
}

/// The recent writes of an engine, or of all engines of a disk.
#[derive(Debug, Default)]
pub struct Activity {
    /// When the present period began, on the monotonic clock.
    since_us: Option<u64>,
    written_bytes: u64,
    /// Numbers of consecutive periods before the present one.
    calm_periods: u32,
    idle_periods: u32,
}

impl Activity {
    /// Counts bytes that were written.
    #[inline]
    pub fn wrote(&mut self, bytes: u64) {
        self.written_bytes += bytes;
    }

    /// Ends the present period if it is over. Returns true if it was.
    pub fn end_period(&mut self, now_us: u64, config: &EngineConfig) -> bool {
        if now_us - *self.since_us.get_or_insert(now_us) < config.idle_us / u64::from(IDLE_PERIODS)
        {
            return false;
        }
        let count = |periods: u32, holds| if holds { periods.saturating_add(1) } else { 0 };
        let is_calm = self.written_bytes <= config.flush_bytes / CALM_PART;
        *self = Self {
            since_us: Some(now_us),
            written_bytes: 0,
            calm_periods: count(self.calm_periods, is_calm),
            idle_periods: count(self.idle_periods, !self.has_writes()),
        };
        true
    }

    /// Returns the pace of the periods that have ended.
    pub fn pace(&self) -> Pace {
        match (self.calm_periods, self.idle_periods) {
            (_, IDLE_PERIODS..) => Pace::Idle,
            (CALM_PERIODS.., _) => Pace::Calm,
            _ => Pace::Busy,
        }
    }

    /// Lets the present period begin now, after a time without ticks.
    pub(super) fn begin_period(&mut self, now_us: u64) {
        self.since_us = Some(now_us);
    }

    /// Returns true if something was written in the present period.
    pub(super) fn has_writes(&self) -> bool {
        self.written_bytes > 0
    }
}
