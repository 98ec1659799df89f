//! A period in which operations are recorded: the warm-up, or the measured time.

use std::{
    mem,
    ops::Range,
    sync::{
        OnceLock,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use crossbeam::utils::CachePadded;
use parking_lot::Mutex;

use super::{
    latencies::Latencies,
    measured::{Kind, Measured},
    recorder::{Recorder, Slice},
    scenario::Outcome,
};
use crate::stop::Stop;

/// Shorter gaps between writes are ignored, so that threads seldom write to shared memory.
const GAP_RESOLUTION_NS: u64 = 100_000;

/// The recorders of all threads for one period.
pub(super) struct Window {
    pub(super) begin_ns: u64,
    /// Requested once `end_ns` is set.
    pub(super) closed: Stop,
    end_ns: OnceLock<u64>,
    /// The window closes with this operation.
    max_operations: Option<u64>,
    operations: AtomicU64,
    recorders: Vec<CachePadded<Mutex<Recorder>>>,
    /// For each range, the time of the last successful write.
    last_write_ns: Vec<AtomicU64>,
    longest_gap_ns: AtomicU64,
}

impl Window {
    pub(super) fn open(
        begin_ns: u64,
        threads: u32,
        ranges: usize,
        max_operations: Option<u64>,
    ) -> Self {
        Self {
            begin_ns,
            closed: Stop::default(),
            end_ns: OnceLock::new(),
            max_operations,
            operations: AtomicU64::new(0),
            recorders: (0..threads).map(|_| Mutex::new(Recorder::new(begin_ns)).into()).collect(),
            last_write_ns: (0..ranges).map(|_| begin_ns.into()).collect(),
            longest_gap_ns: AtomicU64::new(0),
        }
    }

    /// Closes the window unless it is closed, and returns its length, which is never zero.
    pub(super) fn close(&self, now_ns: u64) -> Duration {
        let end_ns = *self.end_ns.get_or_init(|| now_ns.max(self.begin_ns + 1));
        self.closed.request();
        Duration::from_nanos(end_ns - self.begin_ns)
    }

    /// Records an operation, unless the window is closed.
    pub(super) fn record(&self, thread: u32, outcome: &Outcome, time_ns: &Range<u64>) {
        if self.end_ns.get().is_some() || !self.admit(time_ns.end) {
            return;
        }
        self.recorders[thread as usize].lock().record(outcome, time_ns);
        if let (Some(range), Ok(())) = (outcome.written_range, &outcome.result) {
            self.end_gap(&self.last_write_ns[range], time_ns.end);
        }
    }

    /// Counts an operation against the limit. Returns false beyond it.
    fn admit(&self, now_ns: u64) -> bool {
        let Some(max) = self.max_operations else { return true };
        let number = self.operations.fetch_add(1, Relaxed) + 1;
        if number >= max {
            self.close(now_ns);
        }
        number <= max
    }

    fn end_gap(&self, last_write_ns: &AtomicU64, now_ns: u64) {
        if now_ns >= last_write_ns.load(Relaxed) + GAP_RESOLUTION_NS {
            let gap_ns = now_ns.saturating_sub(last_write_ns.fetch_max(now_ns, Relaxed));
            self.longest_gap_ns.fetch_max(gap_ns, Relaxed);
        }
    }

    /// Removes the oldest slice of the time series from all threads.
    pub(super) fn take_slice(&self) -> Slice {
        let mut all = Slice::new();
        self.recorders.iter().filter_map(|it| it.lock().take_slice()).for_each(|it| all.add(&it));
        all
    }

    /// Returns the totals of a closed window. All threads must have ended.
    pub(super) fn take_totals(&self) -> Measured {
        let end_ns = *self.end_ns.get().expect("the window is closed");
        self.last_write_ns.iter().for_each(|last_ns| self.end_gap(last_ns, end_ns));
        let recorders: Vec<_> =
            self.recorders.iter().map(|it| mem::take(&mut *it.lock())).collect();
        let kinds = Kind::merge(recorders.iter().flat_map(|recorder| &recorder.kinds));
        let [reads, writes]: [Latencies; 2] = [false, true].map(|writes| {
            kinds.iter().filter(|kind| kind.writes == writes).map(|it| &it.latencies).collect()
        });
        let waits: Latencies = recorders.iter().map(|it| &it.commit_waits).collect();
        let first_error = recorders.into_iter().filter_map(|it| it.first_error).min();
        let longest_gap = Duration::from_nanos(self.longest_gap_ns.load(Relaxed));
        Measured {
            seconds: (end_ns - self.begin_ns) as f64 / 1e9,
            ops: reads.count() + writes.count(),
            errors: kinds.iter().map(|kind| kind.errors).sum(),
            first_error: first_error.map(|(_, message)| message),
            aborts: kinds.iter().map(|kind| kind.aborts).sum(),
            latency_us: Latencies::from_iter([&reads, &writes]).percentiles(),
            put_latency_us: writes.percentiles(),
            commit_wait_us: waits.percentiles(),
            get_latency_us: (reads.count() > 0).then(|| reads.percentiles()),
            longest_gap: (writes.count() > 0).then_some(longest_gap),
            kinds,
            ..Measured::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: u64 = 1_000_000;

    #[test]
    fn gaps_and_slices_count_the_successes_of_all_threads() {
        let window = Window::open(0, 2, 1, None);
        for (thread, end_ms) in [(0, 10), (1, 90), (0, 250)] {
            window.record(thread, &Outcome::write("put", Ok(())), &(0..end_ms * MS));
        }
        window.record(1, &Outcome::write("put", Err("down".into())), &(0..150 * MS));
        window.close(300 * MS);
        window.record(0, &Outcome::write("put", Ok(())), &(0..900 * MS));
        let slices = [(); 3].map(|()| window.take_slice());
        assert_eq!(slices.map(|it| (it.latencies.count(), it.errors)), [(2, 0), (0, 1), (1, 0)]);
        let totals = window.take_totals();
        assert_eq!((totals.ops, totals.longest_gap), (3, Some(Duration::from_millis(160))));
    }
}
