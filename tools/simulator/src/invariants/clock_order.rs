//! The property that commit wait needs, over all readings of all nodes: if `a` is taken before `b`,
//! then `a.earliest <= b.latest`.
//!
//! Within an era the time must also advance, because the promises of leaders rely on that. Over
//! eras, the property holds for the part of `a` below its ceiling, which is all that a reply shows.
//!
//! No false alarm: a node without a trusted reading serves nothing, and is not checked.

use palisade_clock::Interval;
use palisade_timekeeping::{Era, Reading};

#[derive(Debug, Default)]
pub(crate) struct ClockOrder {
    /// The latest era by which a node has served, and whether it is on UTC.
    era: (Era, bool),
    /// The highest `earliest` of that era, less 63/64 of the true time at which it was read.
    origin_us: u64,
    /// The highest time that a reply may have revealed.
    revealed_us: u64,
}

impl ClockOrder {
    pub(crate) const NAME: &'static str = "readings of clocks are ordered";

    /// Checks a reading at the true time `now_us`. `wall` is that of the node's source of UTC.
    pub(crate) fn check(
        &mut self,
        reading: &Reading,
        wall: Interval,
        now_us: u64,
    ) -> Result<(), String> {
        let (time, is_on_utc) = (reading.time.unwrap_or(wall), reading.time.is_none());
        if time == Interval::UNKNOWN {
            return Ok(());
        }
        if reading.era > self.era.0 {
            (self.era, self.origin_us) = ((reading.era, is_on_utc), 0);
        } else if reading.era < self.era.0 && !(is_on_utc && self.era.1) {
            return Err(format!("it serves by {:?} after {:?} has begun", reading.era, self.era.0));
        }
        let advanced_us = now_us - now_us / 64;
        // A microsecond is lost to rounding.
        let least_us = (self.origin_us + advanced_us).saturating_sub(1).max(self.revealed_us);
        if time.latest_us < least_us {
            let by_us = least_us - time.latest_us;
            return Err(format!("{time:?} ends {by_us} us below an earlier reading: {self:?}"));
        }
        self.origin_us = self.origin_us.max(time.earliest_us - advanced_us);
        let revealed_us = time.earliest_us.min(reading.ceiling_ts.physical_us());
        self.revealed_us = self.revealed_us.max(revealed_us);
        Ok(())
    }

    /// Allows a new era to begin lower, because both copies of a ceiling may be missing.
    pub(crate) fn forget_ceilings(&mut self) {
        self.revealed_us = 0;
    }
}
