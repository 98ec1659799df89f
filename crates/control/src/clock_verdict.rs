//! Judges the error bound of a clock: for the log, `status`, `doctor`, `bench` and the web page.

use std::fmt;

use palisade_clock::BoundSource;
use palisade_wire::{ClockState, ShardStatus};
use serde::Serialize;

/// Commit wait with a larger bound is slower than the replication of a commit. In microseconds.
const SLOW_BOUND_US: u64 = 2_000;

/// A wall clock that is further from the cluster's time is reported. In microseconds.
const NOTABLE_OFFSET_US: u64 = 2_000_000;

/// What a clock costs, and what to do about it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct ClockVerdict {
    /// The bound, its source, and the cost of a commit; or why the node serves nothing.
    pub found: String,
    /// What an operator should do. `None` if all is well.
    pub advice: Option<&'static str>,
}

impl ClockVerdict {
    /// Judges a bound.
    pub fn of_bound(source: BoundSource, bound_us: u64) -> Self {
        let by = match source {
            BoundSource::Cluster => "by the cluster's own time",
            BoundSource::Config => "as its config says",
            BoundSource::Kernel => "as its kernel says",
            BoundSource::ClockBound => "as ClockBound says",
            BoundSource::Unknown => "by assumption: no clock source knows its error",
        };
        let cost = match bound_us.saturating_mul(2) {
            0 => "commits wait for nothing".to_owned(),
            wait_us @ ..10_000 => format!("a commit takes at least {wait_us} µs"),
            wait_us => format!("a commit takes at least {} ms", wait_us / 1_000),
        };
        let advice = match source {
            BoundSource::Unknown => Some(
                "set clock.source = \"cluster\" on all nodes, or run chrony with `rtcsync`: \
                 systemd-timesyncd gives no bound",
            ),
            _ if bound_us <= SLOW_BOUND_US => None,
            BoundSource::Cluster => Some(
                "if this lasts, check that range 0 has a leader, and the round trip to it. Distant \
                 nodes are faster with precise clocks and clock.source = \"clockbound\"",
            ),
            _ => Some("set clock.source = \"cluster\" on all nodes, and restart one at a time"),
        };
        Self { found: format!("right to within {bound_us} µs, {by}; {cost}"), advice }
    }

    /// Judges the clock of a shard.
    pub fn of(shard: &ShardStatus) -> Self {
        let mut verdict = Self::of_bound(shard.clock_source(), shard.clock_bound_us);
        let Some(clock) = &shard.clock else { return verdict };
        let ClockState { problem, timekeeper, is_source_pending, contradictions } = clock.state;
        if let Some(problem) = problem {
            let found = format!("not trusted, so the node serves nothing: {problem}");
            return Self { found, advice: Some("see docs/operating/time.md if this lasts") };
        }
        if clock.source == BoundSource::Cluster {
            let keeper = timekeeper.map_or("no node".to_owned(), |node| node.to_string());
            verdict.found += &format!("; {keeper} keeps the time");
        }
        if clock.wall_offset_us.unsigned_abs() > NOTABLE_OFFSET_US {
            let offset_s = clock.wall_offset_us / 1_000_000;
            verdict.found += &format!("; its wall clock differs by {offset_s:+} s");
        }
        if contradictions > 0 {
            verdict.found += &format!("; it has contradicted peers {contradictions} times");
            verdict.advice = Some("check for frozen machines, and for a faulty clocksource");
        }
        if is_source_pending {
            verdict.advice = Some(match clock.source {
                BoundSource::Cluster => {
                    "clock.source takes effect once all nodes run with a source of UTC that gives \
                     a bound, and UTC has reached the cluster's time"
                }
                _ => {
                    "clock.source takes effect once all nodes run with \"cluster\", and the \
                     upgrade is finalized"
                }
            });
        }
        verdict
    }
}

impl fmt::Display for ClockVerdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.found)?;
        self.advice.map_or(Ok(()), |advice| write!(f, ". WARNING: {advice}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slow_or_assumed_bound_gets_its_cost_and_advice() {
        let text = |source, bound_us| ClockVerdict::of_bound(source, bound_us).to_string();
        assert!(text(BoundSource::Cluster, 0).ends_with("commits wait for nothing"));
        assert!(text(BoundSource::Cluster, 80).ends_with("at least 160 µs"));
        assert!(text(BoundSource::Cluster, 9_000).contains("18 ms. WARNING: if this lasts"));
        assert!(text(BoundSource::Kernel, 16_000).contains("32 ms. WARNING: set clock.source"));
        assert!(text(BoundSource::Unknown, 50).contains("WARNING"));
    }
}
