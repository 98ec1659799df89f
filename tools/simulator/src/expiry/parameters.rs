//! The parameters of a run with expiry.

use palisade_wire::ClusterVersion;

use crate::{FaultKind, Parameters, parameters::stream};

/// The faults that a lease must survive. Those that cut off only its holder are not among them.
const FAILOVERS: [FaultKind; 11] = [
    FaultKind::Crash,
    FaultKind::PlannedStop,
    FaultKind::PowerLoss,
    FaultKind::Pause,
    FaultKind::Partition,
    FaultKind::OneWay,
    FaultKind::Bridge,
    FaultKind::Silence,
    FaultKind::FailedSync,
    FaultKind::ClockJump,
    FaultKind::Operator,
];

impl Parameters {
    /// Draws a run in which keys and leases expire. Its faults may last longer than the leases,
    /// whose time to live is one or two seconds. In half of the runs, ranges split and merge. A
    /// fifth of the runs begin at cluster version 20.
    pub fn draw_expiry(seed: u64) -> Self {
        let mut random = stream(seed, "expiry parameters");
        let (nodes, shards) = (if random.u8(0..4) == 0 { 5 } else { 3 }, random.u16(1..=2));
        let faults = FAILOVERS.into_iter().filter(|_| random.bool()).collect();
        let is_upgraded = stream(seed, "version").u8(0..5) == 0;
        Self {
            first_version: match is_upgraded {
                true => ClusterVersion::RECORDED_VERSIONS,
                false => ClusterVersion::NEWEST,
            },
            expires: true,
            faults,
            fault_us: random.u64(6..12) * 1_000_000,
            fault_interval_us: random.u64(700..3_000) * 1_000,
            fault_length_us: random.u64(200..2_000) * 1_000,
            splits: random.bool(),
            keeps_time: random.u8(0..4) == 0,
            // The watch that checks the run must lose no change.
            history_us: 600_000_000,
            clients: 1 + u32::from(nodes),
            callers: 0,
            ..Self::quiet(seed, nodes, shards, 1, None)
        }
    }
}
