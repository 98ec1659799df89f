//! One node with one shard, under a physical schedule.

use palisade_clock::{Now, Timestamp};
use palisade_replication::Planted;
use palisade_shard::{
    Compression, ConnectionId, Input, Runtime, TICK_US, TURN_WORK, TableFormat, TestFault,
};
use palisade_wire::{Mode, NodeId, Operation, Outcome, RangeId, Rejection, Request};

use crate::{
    Parameters, Violation,
    invariants::{LOG_ROOM, WHOLE_LOG},
    node::Node,
    parameters::stream,
    simulated_log::SimulatedLog,
    simulated_tables::SimulatedTables,
};

/// The range of all keys.
pub(super) const RANGE: RangeId = RangeId(1);

/// How long a call may take, and how long its commit may be repeated, in microseconds.
const CALL_US: u64 = 120_000_000;

/// Bytes of tables for each unit of a turn's work, at most: half of the units copy 128 bytes each,
/// and small blocks take as much again for their index.
const TABLE_BYTES_PER_WORK: u64 = 128;

#[derive(Debug)]
pub(super) struct Machine {
    node: Node,
    parameters: Parameters,
    random: fastrand::Rng,
    now_us: u64,
    tick_due_us: u64,
    next_request: u64,
    /// One in this many turns that write tables or a checkpoint ends with a power loss.
    crash_odds: u32,
    /// No power loss comes after this time, so that a long call can end.
    calm_from_us: u64,
    /// True if the disk is full now and then.
    fills_disk: bool,
    pub(super) crashes: u64,
    pub(super) table_bytes: u64,
}

impl Machine {
    pub(super) fn start(seed: u64, planted: Planted<TestFault>) -> Result<Self, Violation> {
        let mut random = stream(seed, "schedule");
        let parameters = Parameters {
            tables: TableFormat {
                table_bytes: random.usize(1_500..8_000),
                block_bytes: random.usize(64..700),
                inline_bytes: if random.bool() { 0 } else { random.u64(0..4_000) },
                compression: if random.u8(0..4) == 0 {
                    Compression::Lz4
                } else {
                    Compression::None
                },
                merged_runs: random.usize(2..5),
            },
            checkpoint_bytes: 500 << random.u32(0..6),
            segment_bytes: random.u64(8_000..40_000),
            snapshot_part_bytes: 1 << random.u32(7..14),
            memory_bytes: if random.u8(0..4) == 0 { u64::MAX } else { random.u64(0..40_000) },
            memory_retention_us: 1_000 << random.u32(0..11),
            history_us: if random.u8(0..3) == 0 { 0 } else { 2_000_000 << random.u32(0..8) },
            turn_work: if random.bool() { TURN_WORK } else { 32 << random.u32(0..6) },
            slow_tables: random.u8(0..8) == 0,
            scrub_us: 4_000_000,
            idle_us: 200_000 << random.u32(0..6),
            clock_bound_us: 50,
            max_offset_us: 1_000,
            planted,
            ..Parameters::quiet(seed, 1, 1, 1, Some(Mode::Raft))
        };
        let mut machine = Self {
            node: Node::new(NodeId(0), &parameters, &mut random),
            parameters,
            now_us: 0,
            tick_due_us: 0,
            next_request: 0,
            crash_odds: 16 << random.u32(0..6),
            calm_from_us: 0,
            fills_disk: random.u8(0..6) == 0,
            crashes: 0,
            table_bytes: 0,
            random,
        };
        machine.restart()?;
        Ok(machine)
    }

    fn restart(&mut self) -> Result<(), Violation> {
        let started = self.node.start(&self.parameters, &self.parameters.shape(), self.now_us);
        started.map_err(|detail| Violation { invariant: WHOLE_LOG, detail })?;
        self.node.shards[0].check_tables()
    }

    fn now(&self) -> Now {
        self.node.now(self.now_us)
    }

    /// Returns when a commit expires that is sent now.
    pub(super) fn expiry_ts(&self) -> Timestamp {
        Timestamp::from_physical_us(self.now().wall.latest_us + 2 * CALL_US)
    }

    /// Returns true if a read at a timestamp must be answered.
    pub(super) fn must_keep(&self, at_ts: Timestamp) -> bool {
        let now_ts = Timestamp::from_physical_us(self.now().wall.latest_us);
        let is_within = at_ts >= now_ts.saturating_sub_us(self.parameters.history_us);
        self.parameters.history_us > 0 && is_within && !self.node.has_shortened_history()
    }

    /// Lets time pass before a call. Most calls follow at once, while a checkpoint is in progress.
    pub(super) fn think(&mut self) -> Result<(), Violation> {
        let think_us = if self.random.u8(0..16) == 0 { self.random.u64(..3_000_000) } else { 0 };
        if self.fills_disk && self.random.u8(0..64) == 0 {
            self.node.full_disk_until_us = self.now_us + self.random.u64(..10_000_000);
        }
        if self.random.u8(0..64) == 0 {
            // Only its ticket is awaited, so it runs beside the next calls.
            self.request(&Operation::Compact { ticket: 0 })?;
        }
        let until_us = self.now_us + think_us;
        while self.now_us < until_us {
            self.turn(TICK_US)?;
        }
        Ok(())
    }

    /// Sends a request until it is answered, as a client does.
    pub(super) fn request(&mut self, operation: &Operation) -> Result<Outcome, Violation> {
        let (deadline_us, mut sent_in, mut last) = (self.now_us + CALL_US, None, None);
        self.calm_from_us = self.now_us + CALL_US / 16;
        while self.now_us < deadline_us {
            if sent_in.replace(self.node.life) != Some(self.node.life) {
                self.next_request += 1;
                let request = Request::new(self.next_request, operation.clone());
                self.node.shards[0]
                    .inbox
                    .push(Input::Request { connection: ConnectionId(1), request });
            }
            let after_us = self.random.u64(..TICK_US / 8);
            match self.turn(after_us)? {
                Some(Outcome::Rejected(rejection)) if is_passing(rejection) => {
                    (sent_in, last) = (None, Some(rejection));
                    self.now_us += TICK_US;
                }
                Some(outcome) => return Ok(outcome),
                None => {}
            }
        }
        let detail = format!("it is refused with {last:?}");
        Err(Violation { invariant: "a call is answered", detail })
    }

    /// Runs a turn some time after the last one. Returns the answer to the request, if it has one.
    fn turn(&mut self, after_us: u64) -> Result<Option<Outcome>, Violation> {
        self.now_us += after_us;
        let (now, is_full) = (self.now(), self.now_us < self.node.full_disk_until_us);
        let slot = &mut self.node.shards[0];
        let runtime: &mut Runtime<SimulatedLog, SimulatedTables> =
            slot.runtime.as_mut().expect("it restarts at once");
        runtime.tables_mut().set_disk_full(is_full);
        if self.now_us >= self.tick_due_us {
            self.tick_due_us = self.now_us + TICK_US;
            slot.inbox.push(Input::Tick);
        }
        if let Some(sync) = runtime.sync_plan().filter(|_| self.random.bool()) {
            slot.inbox.push(runtime.synced(&sync));
        }
        let before_bytes = runtime.tables().written_bytes;
        let mut effects = runtime.turn(&mut slot.inbox, now);
        let written_bytes = runtime.tables().written_bytes - before_bytes;
        let written = runtime.write(std::mem::take(&mut effects.appends));
        written.map_err(|error| Violation { invariant: LOG_ROOM, detail: error.to_string() })?;
        runtime.maintain(now.monotonic_us);
        self.table_bytes += written_bytes;
        self.check_bound(written_bytes)?;
        let odds = if effects.has_storage_work { self.crash_odds } else { 64 * self.crash_odds };
        if self.random.u32(..odds) == 0 && self.now_us < self.calm_from_us {
            self.crashes += 1;
            self.node.crash(&mut self.random);
            return self.restart().map(|()| None);
        }
        Ok(effects.replies.pop().map(|(_, response)| response.outcome))
    }

    /// Checks what a turn has written to tables. Earlier turns may have filled one of them.
    fn check_bound(&self, written_bytes: u64) -> Result<(), Violation> {
        let Parameters { turn_work, tables, .. } = self.parameters;
        let max_bytes = u64::from(turn_work) * TABLE_BYTES_PER_WORK + 2 * tables.table_bytes as u64;
        if written_bytes <= max_bytes {
            return Ok(());
        }
        let detail = format!("{written_bytes} bytes are more than {max_bytes}");
        Err(Violation { invariant: "a turn writes few tables", detail })
    }
}

/// Returns true if a rejection ends by itself, or once the disk has room.
fn is_passing(rejection: Rejection) -> bool {
    matches!(
        rejection,
        Rejection::NotServing { .. }
            | Rejection::LogFull
            | Rejection::StateTooLarge
            | Rejection::Overloaded
    )
}
