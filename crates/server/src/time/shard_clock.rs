//! A shard's side of the node's clock.

use std::cell::{Cell, RefCell};

use palisade_clock::{BoundSource, KernelClock, Now, Oscillator, read_wall_us};
use palisade_shard::{ClockReport, Shard};
use palisade_timekeeping::{Reading, Standing};

use super::thread::ClockHandle;

/// Least time between two reports of the lease of range 0, in microseconds.
const STANDING_US: u64 = 20_000;

/// Least time between two requests for a higher ceiling, in microseconds.
const WANT_US: u64 = 1_000;

/// Reads the time for one shard, and passes that shard's needs to the node's clock.
#[derive(Debug)]
pub(crate) struct ShardClock {
    pub(crate) node: ClockHandle,
    utc: KernelClock,
    /// Only the first shard reports the node's standing.
    is_first: bool,
    /// When the standing is looked at next, on the monotonic clock.
    standing_due_us: Cell<u64>,
    /// The last standing that the clock has received.
    sent_standing: RefCell<Option<Standing>>,
    want_due_us: Cell<u64>,
}

impl ShardClock {
    pub(crate) fn new(node: ClockHandle, utc: KernelClock, is_first: bool) -> Self {
        let (standing_due_us, want_due_us) = (0.into(), 0.into());
        Self { node, utc, is_first, standing_due_us, sent_standing: None.into(), want_due_us }
    }

    /// Returns the time, and passes the ceiling and the state that belong to it to the shard.
    pub(crate) fn read_for(&self, shard: &mut Shard) -> Now {
        let ((view, utc), oscillator, monotonic_us) = Oscillator::read_after(|| {
            let view = self.node.view();
            (view, view.is_on_utc().then(|| self.utc.read()))
        });
        let Reading { era, time, ceiling_ts, state } = view.read(oscillator);
        let (now, source, wall_us) = match utc {
            Some((now, source)) => (now, source, None),
            None => {
                let wall = time.expect("the view is not on UTC");
                (Now { monotonic_us, wall }, BoundSource::Cluster, Some(read_wall_us()))
            }
        };
        shard.set_clock(ClockReport { source, state, wall_us });
        shard.set_ceiling(ceiling_ts, era.id());
        now
    }

    /// Passes on the needs and the standing of a shard, after the turn that began at `now`.
    pub(crate) fn take_from(&self, shard: &Shard, now: Now) {
        let (wanted_ts, now_us) = (shard.wanted_ts(), now.monotonic_us);
        if now_us >= self.want_due_us.get() && self.node.view().needs_ceiling_for(wanted_ts) {
            self.want_due_us.set(now_us + WANT_US);
            self.node.want(wanted_ts);
        }
        if self.is_first {
            self.report_standing(shard, now);
        }
    }

    fn report_standing(&self, shard: &Shard, now: Now) {
        let (mut sent, versions) = (self.sent_standing.borrow_mut(), shard.versions());
        // The clock must know of a raised directory before a heartbeat of this turn states it.
        let has_versions = sent.as_ref().is_some_and(|sent| sent.versions == versions);
        if has_versions && now.monotonic_us < self.standing_due_us.get() {
            return;
        }
        self.standing_due_us.set(now.monotonic_us + STANDING_US);
        // A lease that holds by the monotonic clock held when the oscillator was read before it.
        let ((), at, monotonic_us) = Oscillator::read_after(|| ());
        let lease = shard.control_lease(Now { monotonic_us, ..now });
        let (is_admitted, voters) = (shard.is_admitted(), shard.control_voters());
        let is_known = |sent: &Standing| sent.is_admitted == is_admitted && sent.voters == voters;
        if lease.is_some() || !has_versions || !sent.as_ref().is_some_and(is_known) {
            let standing = Standing { at, is_admitted, versions, voters, lease };
            if self.node.set_standing(standing.clone()) {
                *sent = Some(standing);
            }
        }
    }
}
