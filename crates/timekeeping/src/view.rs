//! The state of a node's clock that its shards read.

use palisade_clock::{Interval, MAX_COMMIT_LEAD_US, MAX_READING_US, Oscillator, Timestamp};
use palisade_wire::{ClockProblem, ClockState};

use crate::{era::Era, estimate::Estimate, limits::CEILING_STEP_US};

/// A copy of a clock's state. It stays safe to read however old it is: it widens, and expires.
#[derive(Clone, Copy, Debug)]
pub struct View {
    pub(crate) era: Era,
    pub(crate) source: Source,
    /// The ceiling that counts, and the timestamp for which the highest one was requested.
    pub(crate) ceiling_us: u64,
    pub(crate) covered_us: u64,
    pub(crate) state: ClockState,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Source {
    Stopped(ClockProblem),
    Utc,
    Cluster(Permit),
}

/// The permission to serve by an estimate.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Permit {
    pub(crate) estimate: Estimate,
    /// When the last witness or the confirmation expires, on this node's oscillator.
    pub(crate) until_ns: u64,
    /// A reading of the oscillator. A suspension after it ends the permit.
    pub(crate) awake: Option<Oscillator>,
    pub(crate) floor_us: u64,
    pub(crate) max_offset_us: u64,
    /// True if no other node reads the time.
    pub(crate) is_alone: bool,
}

/// The time for one turn of a shard.
#[derive(Clone, Copy, Debug)]
pub struct Reading {
    /// The era of the time.
    pub era: Era,
    /// The cluster's time, or [`Interval::UNKNOWN`]. `None` if the node's source of UTC counts.
    pub time: Option<Interval>,
    /// The highest timestamp that may be handed out.
    pub ceiling_ts: Timestamp,
    /// What an operator sees.
    pub state: ClockState,
}

impl Default for View {
    /// Returns the view of a clock that has not started.
    fn default() -> Self {
        let (source, state) = (Source::Stopped(ClockProblem::Starting), ClockState::default());
        Self { era: Era::NONE, source, ceiling_us: 0, covered_us: 0, state }
    }
}

impl View {
    /// Returns the time. `now` must be read after this view, within [`MAX_READING_US`].
    pub fn read(&self, now: Oscillator) -> Reading {
        let time = match self.source {
            Source::Stopped(problem) => Some(Err(problem)),
            Source::Utc => None,
            Source::Cluster(permit) => Some(permit.read(now)),
        };
        Reading {
            era: self.era,
            time: time.map(|time| time.unwrap_or(Interval::UNKNOWN)),
            ceiling_ts: self.ceiling_ts(),
            state: ClockState { problem: time.and_then(Result::err), ..self.state },
        }
    }

    /// Returns true if the node's source of UTC counts.
    pub fn is_on_utc(&self) -> bool {
        matches!(self.source, Source::Utc)
    }

    /// Returns the highest timestamp that may be handed out.
    pub fn ceiling_ts(&self) -> Timestamp {
        if self.is_on_utc() { Timestamp::MAX } else { Timestamp::from_physical_us(self.ceiling_us) }
    }

    /// Returns true if the ceiling should rise, because a shard is about to hand out `ts`.
    pub fn needs_ceiling_for(&self, ts: Timestamp) -> bool {
        // Between two eras, a higher ceiling would only delay the next one.
        matches!(self.source, Source::Cluster(_))
            && ts.physical_us() >= self.covered_us + CEILING_STEP_US
    }
}

impl Permit {
    fn read(&self, now: Oscillator) -> Result<Interval, ClockProblem> {
        let time = self.estimate.at(now.elapsed_ns).interval();
        if self.awake.is_some_and(|awake| now.was_suspended_since(awake)) {
            Err(ClockProblem::Suspended)
        } else if time.bound_us() > self.max_offset_us {
            Err(ClockProblem::Horizon)
        } else if now.elapsed_ns >= self.until_ns {
            Err(ClockProblem::Isolated)
        } else if time.earliest_us < self.floor_us {
            Err(ClockProblem::BehindData)
        } else if self.is_alone {
            // The lower side never decreases, and nothing else must be ordered with it.
            Ok(Interval::around(time.earliest_us, 0))
        } else {
            Ok(time)
        }
    }

    /// Returns a time above all readings and promises, for a permit that was withdrawn before
    /// `now_ns`.
    pub(crate) fn end_us(&self, now_ns: u64) -> u64 {
        let last = self.estimate.at(now_ns.min(self.until_ns)).interval();
        last.latest_us + MAX_READING_US + MAX_COMMIT_LEAD_US
    }
}
