//! How much the work of the whole cluster swings.
//!
//! One stalled range holds up the clients of all others, and a cluster that spreads serves more
//! with each report. Then the loads of two shards differ merely because they are averages over
//! different times.

/// The usual work is an average over about so many intervals, and a swing fades as fast.
const REMEMBERED_REPORTS: f64 = 4.0;

/// The recent work of all shards together.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Swing {
    usual_work_per_s: f64,
    part: f64,
    recorded_us: u64,
}

impl Swing {
    /// Takes in the sum of the latest reports, which come in intervals of `report_us`.
    pub(super) fn record(&mut self, work_per_s: f64, report_us: u64, now_us: u64) {
        let reports = (now_us - self.recorded_us) as f64 / report_us.max(1) as f64;
        let kept = (1.0 - reports / REMEMBERED_REPORTS).max(0.0);
        let usual = self.usual_work_per_s;
        let latest = (work_per_s - usual).abs() / work_per_s.max(usual).max(1.0);
        self.part = latest.max(kept * self.part);
        self.usual_work_per_s = kept * usual + (1.0 - kept) * work_per_s;
        self.recorded_us = now_us;
    }

    /// Returns the part by which one report may differ from the usual work of its shard, up to 1.
    pub(super) fn part(&self) -> f64 {
        self.part
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stall_shows_at_once_and_fades_under_a_steady_load() {
        let (mut swing, mut now_us) = (Swing::default(), 0);
        let mut after = |work_per_s, seconds| {
            for _ in 0..4 * seconds {
                now_us += 250_000;
                swing.record(work_per_s, 2_000_000, now_us);
            }
            swing.part()
        };
        assert!(after(1_000.0, 40) < 0.02);
        assert!(after(200.0, 1) > 0.7);
        assert!(after(1_000.0, 2) > 0.5);
        assert!(after(1_000.0, 40) < 0.02);
    }
}
