//! The durable ceiling of the timestamps that a database in a directory hands out.
//!
//! The log holds the timestamps of commits, and not those of snapshots and watches. If the wall
//! clock is set back over a restart, a commit could otherwise land below one of them. A thread
//! keeps the ceiling up to a second ahead while timestamps are handed out. A close lowers it to
//! the present. After a crash, the next open pauses until the wall clock has reached it.
//!
//! The same thread records the [offset](crate::clock_offset) of the clock whenever that changes.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering::Relaxed},
    },
    thread::{self, JoinHandle},
    time::Duration,
};

use palisade_clock::Timestamp;
use palisade_sync::DurableLimit;
use palisade_timekeeping::CEILING_LEAD_US;
use palisade_wal::{ClockMark, DataDir};

use crate::{
    clock::Clock,
    clock_offset::ClockOffset,
    messages::{Message, Neighbours},
};

/// How far the first ceiling after an open is set ahead, in microseconds.
const FIRST_LEAD_US: u64 = 50_000;

/// The ceiling of all shards. Dropping it records the last one.
pub(crate) struct Ceiling {
    shared: Arc<Shared>,
    opened_us: u64,
    /// `None` only during drop.
    thread: Option<JoinHandle<()>>,
}

struct Shared {
    directory: Arc<DataDir>,
    limit_us: DurableLimit,
    clock: Clock,
    /// [`ClockOffset::ahead_us`] of the directory.
    recorded_ahead_us: AtomicI64,
}

impl Ceiling {
    /// Takes the clock beyond the recorded ceiling. Starts the thread, which wakes the `shards`
    /// whenever the ceiling has risen.
    pub(crate) fn start(
        directory: Arc<DataDir>,
        clock: &mut Clock,
        recorded: ClockOffset,
        shards: Neighbours,
    ) -> io::Result<Self> {
        let ceiling_us = directory.clock().ceiling_us;
        let ahead_us = ceiling_us.saturating_sub(clock.time_us());
        if ahead_us <= CEILING_LEAD_US {
            // Otherwise each crash would move the time further ahead of the wall clock.
            thread::sleep(Duration::from_micros(ahead_us));
        }
        clock.move_beyond(Timestamp::from_physical_us(ceiling_us));
        let (limit_us, recorded_ahead_us) =
            (DurableLimit::new(ceiling_us), recorded.ahead_us().into());
        let shared = Arc::new(Shared { directory, limit_us, clock: *clock, recorded_ahead_us });
        shared.record_offset();
        let raising = shared.clone();
        let thread = thread::Builder::new().name("palisade-clock".to_owned());
        let thread = Some(thread.spawn(move || raising.raise_until_closed(&shards))?);
        Ok(Self { shared, opened_us: clock.time_us(), thread })
    }

    /// Returns the highest timestamp that may be handed out.
    pub(crate) fn durable_ts(&self) -> Timestamp {
        Timestamp::from_physical_us(self.shared.limit_us.durable())
    }

    /// Asks for a higher ceiling if `ts`, which is about to be handed out, comes near it.
    pub(crate) fn want(&self, ts: Timestamp) {
        // The lead grows with the time since the open, so a short run leaves a short pause.
        let (limit_us, us) = (&self.shared.limit_us, ts.physical_us());
        let lead_us = us.saturating_sub(self.opened_us).clamp(FIRST_LEAD_US, CEILING_LEAD_US);
        if ts > Timestamp::ZERO && us + lead_us / 2 > limit_us.wanted() {
            // One write then covers all reads of the past.
            limit_us.want(us.max(self.shared.clock.time_us()) + lead_us);
        }
    }

    /// Has the thread record a step of the wall clock, although no timestamp is handed out.
    pub(crate) fn check_wall_clock(&self) {
        if self.shared.unrecorded_offset().is_some() {
            self.shared.limit_us.want(self.shared.limit_us.wanted() + 1);
        }
    }
}

impl Shared {
    fn raise_until_closed(&self, shards: &Neighbours) {
        let wake = || shards.all().for_each(|shard| shards.send(shard, Message::CeilingRaised));
        let record = |ceiling_us| {
            self.record_offset();
            self.record(ceiling_us);
        };
        self.limit_us.raise_until_closed(record, wake);
    }

    fn unrecorded_offset(&self) -> Option<ClockOffset> {
        let offset = ClockOffset::measure(self.clock);
        offset.differs_from(self.recorded_ahead_us.load(Relaxed)).then_some(offset)
    }

    /// A full disk must still serve, so a failed write is left to the next check.
    fn record_offset(&self) {
        if let Some(offset) = self.unrecorded_offset()
            && offset.write(&self.directory).is_ok()
        {
            self.recorded_ahead_us.store(offset.ahead_us(), Relaxed);
        }
    }

    fn record(&self, ceiling_us: u64) {
        // A full disk that refuses even this overwrite must still serve reads and deletes. The
        // directory's monitor repeats the write, and the log reports a disk that has failed.
        let _ = self.directory.record_clock(ClockMark { ceiling_us, ..ClockMark::default() });
    }
}

impl Drop for Ceiling {
    fn drop(&mut self) {
        self.shared.limit_us.close();
        // The thread holds the shards while it wakes them, so it may be the one that drops them.
        if let Some(thread) = self.thread.take_if(|it| it.thread().id() != thread::current().id()) {
            // Fails only after a panic of the thread, which has reported itself.
            let _ = thread.join();
        }
        self.shared.record_offset();
        let now_us = self.shared.clock.time_us();
        if now_us < self.shared.limit_us.durable() {
            self.shared.record(now_us);
        }
    }
}
