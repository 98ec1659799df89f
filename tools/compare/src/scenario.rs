//! The conditions of each phase, and the figures by which it is judged.

use std::time::Duration;

use crate::{metric::Metric, results::Phase};

/// The limit on the bytes that a node sends: 100 Mbit/s. It is low, so that the link is the
/// bottleneck even where all nodes share two cores and one disk.
pub(crate) const BANDWIDTH_BYTES_PER_S: u64 = 12_500_000;

/// The one-way delay between a slow member and the other nodes.
pub(crate) const SLOW_MEMBER_DELAY: Duration = Duration::from_millis(10);

/// The links between the nodes. All but the loopback pass the proxy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Links {
    Loopback,
    /// Each link has this one-way delay.
    Delayed(Duration),
    /// The links of the last member of the range have [`SLOW_MEMBER_DELAY`].
    SlowMember,
    /// Each node sends at most [`BANDWIDTH_BYTES_PER_S`], and the puts have values of this size.
    Limited {
        value_bytes: usize,
    },
}

/// The conditions under which the modes are compared.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Scenario {
    pub(crate) phase: Phase,
    pub(crate) links: Links,
    pub(crate) replicas: u8,
}

impl Scenario {
    pub(crate) fn of(phase: Phase) -> Self {
        let delayed = |ms| Links::Delayed(Duration::from_millis(ms));
        let limited = |kib: usize| Links::Limited { value_bytes: kib << 10 };
        let (links, replicas) = match phase {
            Phase::Delay0Ms => (delayed(0), 3),
            Phase::Delay1Ms => (delayed(1), 3),
            Phase::Delay20Ms => (delayed(20), 3),
            Phase::SlowMember => (Links::SlowMember, 3),
            Phase::Bandwidth4Kib => (limited(4), 3),
            Phase::Bandwidth16Kib | Phase::BandwidthSpread => (limited(16), 3),
            Phase::Bandwidth64Kib => (limited(64), 3),
            Phase::FiveDelay0Ms => (delayed(0), 5),
            Phase::FiveDelay1Ms => (delayed(1), 5),
            Phase::FiveDelay20Ms => (delayed(20), 5),
            Phase::FiveBandwidth => (limited(16), 5),
            _ => (Links::Loopback, 3),
        };
        Self { phase, links, replicas }
    }

    /// Returns true if all keys are in one range, so that one node leads all writes.
    pub(crate) fn has_one_range(self) -> bool {
        match self.links {
            Links::Loopback => self.phase.read_percent().is_some(),
            _ => self.phase != Phase::BandwidthSpread,
        }
    }

    /// Returns the phase that measures the same load without this scenario's delay.
    pub(crate) fn baseline(self) -> Option<Phase> {
        match self.phase {
            Phase::Delay1Ms | Phase::Delay20Ms | Phase::SlowMember => Some(Phase::Delay0Ms),
            Phase::FiveDelay1Ms | Phase::FiveDelay20Ms => Some(Phase::FiveDelay0Ms),
            _ => None,
        }
    }

    /// Returns the figures that are compared. The answer rests on the first, which is chosen here
    /// and not after the runs: of many figures, one would differ by chance.
    pub(crate) fn metrics(self) -> &'static [Metric] {
        use Metric::{BusiestCpu, Cpu, Gap, P50, P99, SentBytes, Throughput};
        match (self.links, self.phase) {
            (Links::Delayed(_) | Links::SlowMember, _) => &[P50],
            (Links::Limited { .. }, _) => &[Throughput, SentBytes],
            (_, Phase::Kill | Phase::Pause | Phase::ModeSwitch | Phase::Split) => &[Gap],
            (_, Phase::SlowDisk) => &[Throughput],
            (_, phase) if phase.is_open_loop() => &[P50, P99],
            _ if self.has_one_range() => &[Throughput, BusiestCpu],
            _ => &[Throughput, P99, Cpu],
        }
    }

    /// Returns the conditions as the beginning of a sentence.
    pub(crate) fn situation(self, is_running: bool) -> String {
        let ranges = if self.has_one_range() { "one range" } else { "many ranges" };
        let situation = match self.links {
            Links::Loopback if is_running => {
                self.situation_on_loopback().replace(" on a fast network", "")
            }
            Links::Delayed(_) if is_running => "For a few puts".to_owned(),
            Links::Limited { value_bytes } if is_running => {
                format!("For {} KiB puts to {ranges}", value_bytes >> 10)
            }
            Links::Loopback => self.situation_on_loopback(),
            Links::Delayed(Duration::ZERO) => "For a few puts between nearby nodes".to_owned(),
            Links::Delayed(delay) => format!("With {} ms between nodes", delay.as_millis()),
            Links::SlowMember => {
                format!("With one member {} ms from the others", SLOW_MEMBER_DELAY.as_millis())
            }
            Links::Limited { value_bytes } => format!(
                "When {} KiB puts to {ranges} fill links of {} Mbit/s",
                value_bytes >> 10,
                BANDWIDTH_BYTES_PER_S * 8 / 1_000_000
            ),
        };
        match self.replicas {
            3 => situation,
            replicas => format!("{situation} ({replicas} replicas)"),
        }
    }

    fn situation_on_loopback(self) -> String {
        if let Some(percent) = self.phase.read_percent() {
            return format!("With {percent}% gets in one range");
        }
        if let Some(us) = self.phase.clock_bound_us() {
            return format!("With a clock error bound of {} ms", us / 1_000);
        }
        match self.phase {
            Phase::OpenLoop => "At a fixed rate on a fast network",
            Phase::Kill => "When a node is killed",
            Phase::Pause => "When a node hangs with its connections open",
            Phase::SlowDisk => "When the disk of a node becomes slow",
            Phase::ModeSwitch => "When Raft ranges become chains, and change back",
            Phase::Split => "When a range splits under load",
            Phase::Transfers => "For transactions over two ranges",
            _ => "At full load on a fast network",
        }
        .to_owned()
    }
}
