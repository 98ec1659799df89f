//! The figures that one thread gathers.

use std::{collections::VecDeque, ops::Range, time::Duration};

use super::{latencies::Latencies, measured::Kind, scenario::Outcome, schedule::nanos};

/// Length of a slice of the time series.
pub(super) const SLICE: Duration = Duration::from_millis(100);

/// The operations that ended within some time.
pub(super) struct Slice {
    pub(super) latencies: Latencies,
    pub(super) errors: u64,
}

impl Slice {
    pub(super) fn new() -> Self {
        Self { latencies: Latencies::with_digits(2), errors: 0 }
    }

    pub(super) fn add(&mut self, other: &Self) {
        self.latencies.add(&other.latencies);
        self.errors += other.errors;
    }
}

/// Records the operations of one thread.
#[derive(Default)]
pub(super) struct Recorder {
    pub(super) kinds: Vec<Kind>,
    pub(super) commit_waits: Latencies,
    /// When the first error occurred, and its message.
    pub(super) first_error: Option<(u64, String)>,
    /// The slices that were not taken yet. The first one begins at `slices_from_ns`.
    slices: VecDeque<Slice>,
    slices_from_ns: u64,
}

impl Recorder {
    pub(super) fn new(begin_ns: u64) -> Self {
        Self { slices_from_ns: begin_ns, ..Self::default() }
    }

    pub(super) fn record(&mut self, outcome: &Outcome, time_ns: &Range<u64>) {
        let at = (time_ns.end.saturating_sub(self.slices_from_ns) / nanos(SLICE)) as usize;
        if at >= self.slices.len() {
            self.slices.resize_with(at + 1, Slice::new);
        }
        let (slice, kind) = (&mut self.slices[at], Kind::find(&mut self.kinds, outcome.kind));
        kind.writes |= outcome.written_range.is_some();
        kind.aborts += u64::from(outcome.aborts);
        if let Err(cause) = &outcome.result {
            kind.errors += 1;
            slice.errors += 1;
            self.first_error
                .get_or_insert_with(|| (time_ns.end, format!("{}: {cause}", kind.name)));
            return;
        }
        kind.latencies.record(time_ns.end - time_ns.start);
        slice.latencies.record(time_ns.end - time_ns.start);
        if let Some(wait) = outcome.commit_wait {
            self.commit_waits.record(nanos(wait));
        }
    }

    /// Removes the oldest slice. An operation that is recorded too late counts in the next one.
    pub(super) fn take_slice(&mut self) -> Option<Slice> {
        self.slices_from_ns += nanos(SLICE);
        self.slices.pop_front()
    }
}
