//! The production clock of a node on a simulated machine: its oscillator, wall clock and disk.

use bytes::BytesMut;
use palisade_clock::{Interval, Oscillator, Timestamp};
use palisade_timekeeping::{
    MAX_DRIFT_PPM, MachineTime, NodeClock, Reading, TimeConfig, TimeEffects, TimeInput,
    TimeMessage, TimeRecord, View,
};
use palisade_wire::{ClockProblem, Encode};

use crate::{
    Violation,
    invariants::{ClockOrder, named},
};

const HOUR_US: i64 = 3_600_000_000;

/// Times named `now_us` are true time. `utc` is the reading of a wall clock within its bound.
#[derive(Debug, Default)]
pub(crate) struct ClockMachine {
    /// `None` while the node is down.
    clock: Option<NodeClock>,
    pub(crate) view: View,
    pub(crate) on_disk: TimeRecord,
    writing: Option<TimeRecord>,
    pub(crate) writes: u64,
    /// The oscillator showed `elapsed_ns` at the true time `since_us`, and stands still until then.
    since_us: u64,
    elapsed_ns: u64,
    drift_ppm: i64,
    suspended_us: i64,
    pub(crate) wall_error_us: i64,
}

impl ClockMachine {
    pub(crate) fn is_running(&self) -> bool {
        self.clock.is_some()
    }

    pub(crate) fn is_suspended(&self, now_us: u64) -> bool {
        now_us < self.since_us
    }

    pub(crate) fn oscillator(&self, now_us: u64) -> Oscillator {
        let run_us = now_us.saturating_sub(self.since_us);
        let drift_ns = run_us.cast_signed() * self.drift_ppm / 1_000;
        let elapsed_ns = (self.elapsed_ns + run_us * 1_000).saturating_add_signed(drift_ns);
        Oscillator { elapsed_ns, suspended_us: self.suspended_us }
    }

    fn time(&self, now_us: u64, utc: Interval) -> MachineTime {
        let wall_us = utc.reading_us().saturating_add_signed(self.wall_error_us);
        let wall = Interval::around(wall_us, utc.bound_us());
        MachineTime { oscillator: self.oscillator(now_us), wall }
    }

    pub(crate) fn set_drift(&mut self, drift_ppm: i64, now_us: u64) {
        self.elapsed_ns = self.oscillator(now_us).elapsed_ns;
        (self.since_us, self.drift_ppm) = (self.since_us.max(now_us), drift_ppm);
    }

    /// Gives the oscillator another rate, most often one at the limit.
    pub(crate) fn draw_drift(&mut self, now_us: u64, random: &mut fastrand::Rng) {
        let most = MAX_DRIFT_PPM.cast_signed();
        self.set_drift(random.i64(-3 * most..=3 * most).clamp(-most, most), now_us);
    }

    /// Steps the wall clock: to the right time, or off by up to seconds or hours.
    pub(crate) fn draw_wall_error(&mut self, random: &mut fastrand::Rng) {
        let most_us = [0, 3_000_000, 12 * HOUR_US][random.usize(0..3)];
        self.wall_error_us = random.i64(-most_us..=most_us);
    }

    /// Steps the oscillator forward, which breaks the limit on its drift.
    pub(crate) fn gain(&mut self, gained_us: u64) {
        self.elapsed_ns += gained_us * 1_000;
    }

    /// Stops the oscillator until `until_us`. The kernel counts that time as suspended.
    pub(crate) fn suspend(&mut self, now_us: u64, until_us: u64) {
        self.set_drift(self.drift_ppm, now_us);
        self.suspended_us += until_us.saturating_sub(self.since_us).cast_signed();
        self.since_us = self.since_us.max(until_us);
    }

    pub(crate) fn start(&mut self, config: TimeConfig, logged_ts: Timestamp, now: (u64, Interval)) {
        let record = TimeRecord::from_parts(self.on_disk.ceiling_us, &self.on_disk.era_bytes());
        let clock = NodeClock::new(config, record, logged_ts, self.time(now.0, now.1));
        (self.view, self.clock) = (clock.view(), Some(clock));
    }

    /// Ends the process and reboots the machine. A pending write may have reached the disk.
    pub(crate) fn crash(&mut self, now_us: u64, random: &mut fastrand::Rng) {
        self.on_disk = self.writing.take().filter(|_| random.bool()).unwrap_or(self.on_disk);
        (self.clock, self.view) = (None, View::default());
        (self.since_us, self.elapsed_ns) = (now_us, random.u64(0..5_000_000_000));
    }

    /// Writes what a planned stop writes. [`ClockMachine::crash`] follows.
    pub(crate) fn close(&mut self, now_us: u64, utc: Interval) {
        let last = self.clock.take().and_then(|clock| clock.close(self.time(now_us, utc)));
        self.on_disk = last.or(self.writing.take()).unwrap_or(self.on_disk);
    }

    pub(crate) fn step(&mut self, input: TimeInput, now_us: u64, utc: Interval) -> TimeEffects {
        if matches!(input, TimeInput::Written) {
            self.on_disk = self.writing.take().expect("a write was pending");
            self.writes += 1;
        }
        let now = self.time(now_us, utc);
        let clock = self.clock.as_mut().expect("the node runs");
        let effects = clock.step(input, now);
        (self.view, self.writing) = (clock.view(), effects.write.or(self.writing));
        effects
    }

    pub(crate) fn next_tick_us(&self) -> u64 {
        self.clock.as_ref().expect("the node runs").next_tick_us()
    }

    pub(crate) fn read(&self, now_us: u64) -> Reading {
        self.view.read(self.oscillator(now_us))
    }

    /// Checks the present reading of the clock of `node`.
    pub(crate) fn check(
        &self,
        node: usize,
        order: &mut ClockOrder,
        (now_us, utc): (u64, Interval),
    ) -> Result<(), Violation> {
        let reading = self.read(now_us);
        let checked = order.check(&reading, utc, now_us);
        named(ClockOrder::NAME, checked.map_err(|detail| format!("n{node}: {detail}")))?;
        if reading.state.contradictions > 0
            || reading.state.problem == Some(ClockProblem::Contradicted)
        {
            let invariant = "clocks within their limits never contradict each other";
            return Err(Violation { invariant, detail: format!("n{node}: {reading:?}") });
        }
        Ok(())
    }
}

/// Encodes and decodes a message.
pub(crate) fn through_codec(message: &TimeMessage) -> TimeMessage {
    let mut bytes = BytesMut::with_capacity(256);
    message.encode(&mut bytes);
    TimeMessage::from_bytes(&bytes).expect("what is sent can be read")
}
