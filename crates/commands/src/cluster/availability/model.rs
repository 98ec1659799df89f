//! The chance that failed nodes break a range. `docs/operating/sizing.md` has the formulas.

/// Ranges that lie on random nodes, and break once some of their replicas are down.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ranges {
    pub(super) count: u32,
    pub(super) replicas: u32,
    pub(super) fatal_failures: u32,
}

/// Nodes that fail independently.
#[derive(Clone, Copy, Debug)]
pub(super) struct Model {
    pub(super) nodes: u32,
    pub(super) failures_per_year: f64,
    pub(super) repair_years: f64,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Risk {
    /// The share of the time in which a range is broken.
    pub(super) share: f64,
    /// How often such a time begins.
    pub(super) per_year: f64,
}

fn choose(all: u32, some: u32) -> f64 {
    (0..some).map(|at| f64::from(all.saturating_sub(at)) / f64::from(at + 1)).product()
}

impl Model {
    pub(super) fn risk(self, ranges: &[Ranges]) -> Risk {
        let (odds, mut risk) = (self.failures_per_year * self.repair_years, Risk::default());
        // The logarithm of the chance that exactly `down` nodes are down.
        let mut log_chance = -f64::from(self.nodes) * odds.ln_1p();
        for down in 0..=self.nodes {
            let (chance, up) = (log_chance.exp(), f64::from(self.nodes - down));
            let [broken, next] =
                [down, self.nodes.min(down + 1)].map(|it| self.chance_of_break(ranges, it));
            risk.share += chance * broken;
            risk.per_year += chance * up * self.failures_per_year * (next - broken);
            log_chance += (odds * up / f64::from(down + 1)).ln();
        }
        risk
    }

    fn chance_of_break(self, ranges: &[Ranges], down: u32) -> f64 {
        let log_intact = ranges.iter().map(|&Ranges { count, replicas, fatal_failures }| {
            let sets = |hit| choose(down, hit) * choose(self.nodes - down, replicas - hit);
            let fatal: f64 = (fatal_failures..=replicas).map(sets).sum();
            f64::from(count) * (-(fatal / choose(self.nodes, replicas)).min(1.0)).ln_1p()
        });
        -log_intact.sum::<f64>().exp_m1()
    }
}

#[cfg(test)]
mod tests {
    use fastrand::Rng;

    use super::*;

    const CLUSTERS: u32 = 200;
    const YEARS: f64 = 200.0;

    /// Adds the history of one cluster, whose repairs all take the same time.
    fn simulate(model: Model, ranges: &[Ranges], random: &mut Rng, total: &mut Risk) {
        let mut placed = Vec::new();
        for range in ranges.iter().flat_map(|it| std::iter::repeat_n(it, it.count as usize)) {
            let mut nodes = Vec::from_iter((0..model.nodes).map(|node| 1_u32 << node));
            random.shuffle(&mut nodes);
            placed
                .push((nodes[..range.replicas as usize].iter().sum::<u32>(), range.fatal_failures));
        }
        let mut lifetime = || -(1.0 - random.f64()).ln() / model.failures_per_year;
        let mut changes = Vec::from_iter((0..model.nodes).map(|_| lifetime()));
        let (mut now, mut down, mut was_broken) = (0.0, 0, false);
        while now < YEARS {
            let (node, at) =
                changes.iter_mut().enumerate().min_by(|a, b| a.1.total_cmp(b.1)).unwrap();
            total.share += f64::from(was_broken) * (*at - now);
            (now, down) = (*at, down ^ 1 << node);
            *at += if down >> node & 1 == 1 { model.repair_years } else { lifetime() };
            let is_broken =
                placed.iter().any(|(nodes, fatal)| (nodes & down).count_ones() >= *fatal);
            total.per_year += f64::from(is_broken && !was_broken);
            was_broken = is_broken;
        }
    }

    #[test]
    fn formulas_agree_with_simulated_failures() {
        let ranges = |count, replicas, fatal_failures| Ranges { count, replicas, fatal_failures };
        for (nodes, ranges) in [
            (1, vec![ranges(1, 1, 1)]),
            (3, vec![ranges(5, 3, 2)]),
            (9, vec![ranges(4, 3, 2), ranges(1, 5, 3)]),
            (9, vec![ranges(12, 3, 3), ranges(1, 5, 3)]),
            (12, vec![ranges(10, 5, 3)]),
        ] {
            let model = Model { nodes, failures_per_year: 1.0, repair_years: 0.15 };
            let (mut random, mut total, expected) =
                (Rng::with_seed(1), Risk::default(), model.risk(&ranges));
            (0..CLUSTERS).for_each(|_| simulate(model, &ranges, &mut random, &mut total));
            for ratio in [total.share / expected.share, total.per_year / expected.per_year] {
                let ratio = ratio / YEARS / f64::from(CLUSTERS);
                assert!((0.96..1.04).contains(&ratio), "{ratio} for {nodes} nodes, {ranges:?}");
            }
        }
    }
}
