//! The source and the error bounds of the nodes' clocks during a run.

use std::fmt;

use palisade_clock::BoundSource;
use palisade_control::ClockVerdict;
use palisade_wire::{Durations, ShardStatus};
use serde::{Deserialize, Serialize};

/// The error bounds at the ticks of all shards that lived through a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClockSeen {
    /// The source of the bounds; `config` is a fixed one.
    pub source: BoundSource,
    /// The mean bound, in microseconds.
    pub mean_bound_us: u64,
    /// 99% of the bounds were below this power of two, in microseconds.
    pub p99_bound_below_us: u64,
    /// All bounds were below this power of two, in microseconds.
    pub max_bound_below_us: u64,
}

impl ClockSeen {
    /// Returns the bounds between two reports of each shard, or `None` without any.
    pub(crate) fn between<'a>(
        shards: impl Iterator<Item = (&'a ShardStatus, &'a ShardStatus)>,
    ) -> Option<Self> {
        let (mut bounds, mut source) = (Durations::default(), None);
        for (then, now) in shards {
            source = Some(now.clock_source());
            match then.clock.as_ref().zip(now.clock.as_ref()) {
                Some((then, now)) => bounds.add(&added(&then.bounds, &now.bounds)),
                // A program of version 19 reports only its present bound.
                None => bounds.record(now.clock_bound_us),
            }
        }
        Some(Self {
            source: source?,
            mean_bound_us: bounds.sum_us.checked_div(bounds.count())?,
            p99_bound_below_us: bounds.quantile_us(990)?,
            max_bound_below_us: bounds.quantile_us(1_000)?,
        })
    }
}

/// Returns the durations that were counted since `then`: all of them, if the node has restarted.
fn added(then: &Durations, now: &Durations) -> Durations {
    let difference = || {
        let mut counts = now.counts;
        for (count, earlier) in counts.iter_mut().zip(then.counts) {
            *count = count.checked_sub(earlier)?;
        }
        Some(Durations { counts, sum_us: now.sum_us.checked_sub(then.sum_us)? })
    };
    difference().unwrap_or_else(|| now.clone())
}

impl fmt::Display for ClockSeen {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { source, mean_bound_us, p99_bound_below_us, max_bound_below_us } = *self;
        write!(f, "source {}, ", source.name())?;
        if source != BoundSource::Config {
            write!(f, "99% of the bounds below {p99_bound_below_us} µs, ")?;
            write!(f, "all below {max_bound_below_us} µs; on average ")?;
        }
        ClockVerdict::of_bound(source, mean_bound_us).fmt(f)
    }
}
