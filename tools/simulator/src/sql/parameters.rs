//! The parameters of a run with SQL.

use palisade_wire::Mode;

use crate::{ALL_FAULTS, FaultKind, Parameters, parameters::stream};

impl Parameters {
    /// Draws a run in which sessions of SQL work under all faults but the loss of a node. In three
    /// runs of four, ranges split and merge. One run in six lasts longer than an advisory lock's
    /// lease. Each fourth run has only planned changes.
    pub fn draw_sql(seed: u64) -> Self {
        if seed % 4 == 3 { Self::draw_planned_sql(seed) } else { Self::draw_faulty_sql(seed) }
    }

    /// Draws a run in which an operator splits, merges and moves ranges, and transfers leaderships.
    pub(crate) fn draw_planned_sql(seed: u64) -> Self {
        let drawn = Self::draw_faulty_sql(seed);
        Self {
            faults: vec![FaultKind::Operator],
            fault_us: drawn.fault_us.min(9_000_000),
            splits: true,
            loss: 0,
            duplication: 0,
            stale: 0,
            ..drawn
        }
    }

    /// Returns true if it runs SQL without any fault.
    pub(crate) fn is_planned_sql(&self) -> bool {
        self.runs_sql && self.faults == [FaultKind::Operator] && self.loss == 0
    }

    fn draw_faulty_sql(seed: u64) -> Self {
        let (small, mut random) = (Self::draw_small(seed), stream(seed, "sql parameters"));
        let nodes = if random.u8(0..8) == 0 { 5 } else { 3 };
        let only = if random.bool() { Mode::Raft } else { Mode::Chain };
        let loses_node = |kind: &FaultKind| matches!(kind, FaultKind::Wipe | FaultKind::BitFlip);
        let survivable = ALL_FAULTS.into_iter().filter(|kind| !loses_node(kind));
        let is_long = random.u8(0..6) == 0;
        let fault_s = if is_long { random.u64(22..28) } else { random.u64(5..10) };
        Self {
            runs_sql: true,
            faults: survivable.filter(|_| random.bool()).collect(),
            fault_us: fault_s * 1_000_000,
            // A holder that is cut off must often outlive its lease without a crash.
            fault_interval_us: random.u64(700..4_000) * if is_long { 3_000 } else { 1_000 },
            fault_length_us: random.u64(50..1_200) * 1_000,
            splits: random.u8(0..4) > 0,
            keeps_time: random.u8(0..4) == 0,
            // The busiest sessions use their tables often enough to get read leases.
            think_us: (4 << random.u32(0..5)) * fault_s * 200,
            // One client for the operator, and on each node one for the reaper and one for SQL.
            clients: 1 + 2 * u32::from(nodes),
            callers: 0,
            loss: small.loss / 32,
            duplication: small.duplication / 8,
            stale: small.stale,
            sync_us: small.sync_us.min(2_000),
            tables: small.tables,
            memory_bytes: small.memory_bytes,
            checkpoint_bytes: 4 * small.checkpoint_bytes,
            ..Self::quiet(seed, nodes, random.u16(1..=2), 1, Some(only))
        }
    }
}
