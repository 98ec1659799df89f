//! The state of the clock that a shard's driver reads, and the shard's counts about it.

use palisade_clock::{BoundSource, Interval, Now, Timestamp};
use palisade_wire::{ClockProblem, ClockState, ClockStatus, Durations, Rejection};

/// The driver's report about the clock, beside its readings.
#[derive(Clone, Copy, Debug, Default)]
pub struct ClockReport {
    /// The source of the error bound.
    pub source: BoundSource,
    /// The state of the node's clock.
    pub state: ClockState,
    /// The machine's wall clock, in microseconds. `None` if the readings follow it.
    pub wall_us: Option<u64>,
}

/// Judges the readings of a shard's clock.
#[derive(Debug, Default)]
pub(crate) struct ClockHealth {
    pub(crate) report: ClockReport,
    /// Messages that were dropped for their timestamps.
    pub(crate) rejections: u64,
    max_offset_us: u64,
    bounds: Durations,
}

impl ClockHealth {
    pub(crate) fn new(max_offset_us: u64) -> Self {
        Self { max_offset_us, ..Self::default() }
    }

    /// Returns why the shard must reject requests, if it must.
    pub(crate) fn problem(&self, now: Now) -> Option<ClockProblem> {
        let is_fenced = now.wall.bound_us() > self.max_offset_us || now.wall == Interval::UNKNOWN;
        is_fenced.then(|| self.report.state.problem.unwrap_or(ClockProblem::Uncertain))
    }

    /// Checks that the clock is certain enough to serve a request.
    pub(crate) fn check(&self, now: Now) -> Result<(), Rejection> {
        match self.problem(now) {
            // The cause is a lack of peers, and no fault of a clock.
            Some(ClockProblem::Starting | ClockProblem::Isolated) => {
                Err(Rejection::NotServing { hint: None })
            }
            Some(_) => Err(Rejection::ClockUncertain),
            None => Ok(()),
        }
    }

    /// Returns the clock's reading for a client's start, or `None` while it is too uncertain.
    pub(crate) fn now_ts(&self, now: Now) -> Option<Timestamp> {
        self.problem(now).is_none().then(|| Timestamp::from_physical_us(now.wall.reading_us()))
    }

    /// Returns true if the shard must send nothing, so that its peers take over its ranges.
    pub(crate) fn is_broken(&self) -> bool {
        self.report.state.problem == Some(ClockProblem::Broken)
    }

    pub(crate) fn record_bound(&mut self, now: Now) {
        if self.problem(now).is_none() {
            self.bounds.record(now.wall.bound_us());
        }
    }

    /// Returns the time by which operators date events: that of the machine's logs.
    pub(crate) fn wall_us(&self, now: Now) -> u64 {
        self.report.wall_us.unwrap_or(now.wall.reading_us())
    }

    /// Returns the nearest source that released programs can decode.
    pub(crate) fn released_source(&self) -> BoundSource {
        match self.report.source {
            BoundSource::Cluster => BoundSource::Config,
            released => released,
        }
    }

    pub(crate) fn status(&self, now: Now) -> ClockStatus {
        let problem = self.problem(now);
        let offset_us = self.wall_us(now).wrapping_sub(now.wall.reading_us()).cast_signed();
        ClockStatus {
            source: self.report.source,
            state: ClockState { problem, ..self.report.state },
            wall_offset_us: if problem.is_some() { 0 } else { offset_us },
            bounds: self.bounds.clone(),
        }
    }
}
