//! The faults of a run of clocks, and the check that they recover.

use palisade_timekeeping::TimeKind;

use super::clocks::Clocks;
use crate::Violation;

const SECOND_US: u64 = 1_000_000;

/// Time after the faults within which all nodes serve again, with a narrow bound.
const HEAL_S: u64 = 40;

/// Runs the clocks through bursts of faults.
pub(super) fn inject(clocks: &mut Clocks, random: &mut fastrand::Rng) -> Result<(), Violation> {
    (0..clocks.nodes.len()).for_each(|node| clocks.start(node));
    clocks.elect();
    for _ in 0..random.u32(10..40) {
        // The default horizon takes long to simulate, so few runs pass it.
        let passes_horizon = random.u64(0..clocks.horizon_us()) < SECOND_US / 4;
        let usual_us = random.u64(0..4 * SECOND_US) >> (4 * random.u32(0..4).saturating_sub(1));
        clocks.run_for(usual_us + if passes_horizon { 3 * clocks.horizon_us() / 2 } else { 0 })?;
        (0..random.u32(1..4)).for_each(|_| inject_one(clocks, random));
        if clocks.leader.is_none() && random.bool() {
            clocks.elect();
        }
    }
    Ok(())
}

fn inject_one(clocks: &mut Clocks, random: &mut fastrand::Rng) {
    let (all, now_us) = (0..clocks.nodes.len(), clocks.now_us);
    let (node, until_us) = (random.usize(all.clone()), now_us + random.u64(3_000..3 * SECOND_US));
    let at = &mut clocks.nodes[node];
    match random.u8(0..16) {
        0 => at.machine.draw_drift(now_us, random),
        1 => at.is_busy = !at.is_busy,
        2 => at.disk_hangs_until_us = until_us,
        3 if at.machine.is_running() => {
            at.paused_until_us = at.paused_until_us.max(until_us);
            if random.bool() {
                at.machine.suspend(now_us, until_us);
            }
        }
        4 if clocks.uses_utc => {
            let wanted = if random.bool() { TimeKind::Utc } else { TimeKind::Cluster };
            clocks.nodes.iter_mut().for_each(|node| node.wanted = wanted);
        }
        4 => clocks.nodes.iter_mut().for_each(|node| node.machine.draw_wall_error(random)),
        5 => clocks.stop(node),
        6 => all.for_each(|node| restart(clocks, node, random)),
        7 => drop(clocks.cuts.insert((node, random.usize(all)))),
        8 | 9 => {
            let (inside, outside): (Vec<_>, Vec<_>) =
                all.partition(|other| *other == node || random.u8(0..4) == 0);
            let restarts = random.bool();
            for other in outside {
                clocks.cuts.extend(inside.iter().flat_map(|one| [(*one, other), (other, *one)]));
                if restarts {
                    restart(clocks, other, random);
                }
            }
        }
        10 => clocks.leader = None,
        11 | 12 => clocks.elect(),
        _ => {
            clocks.cuts.clear();
            all.for_each(|node| clocks.start(node));
        }
    }
}

fn restart(clocks: &mut Clocks, node: usize, random: &mut fastrand::Rng) {
    clocks.stop(node);
    if !clocks.uses_utc {
        clocks.nodes[node].machine.draw_wall_error(random);
    }
    clocks.start(node);
}

/// Ends the faults. All nodes must hand out timestamps again.
pub(super) fn heal(clocks: &mut Clocks) -> Result<(), Violation> {
    clocks.cuts.clear();
    clocks.mishaps = 0;
    for node in 0..clocks.nodes.len() {
        clocks.start(node);
        clocks.nodes[node].is_busy = true;
    }
    if clocks.leader.is_none() {
        clocks.elect();
    }
    let serves = |clocks: &Clocks, node: usize| {
        let view = &clocks.nodes[node].machine.view;
        clocks.time_of(node).is_some_and(|time| {
            let is_narrow = time.bound_us() <= 200 + clocks.config.round_trip_us;
            view.is_on_utc() || is_narrow && time.latest_us < view.ceiling_ts().physical_us()
        })
    };
    for _ in 0..HEAL_S {
        clocks.run_for(SECOND_US)?;
        if (0..clocks.nodes.len()).all(|node| serves(clocks, node)) {
            return Ok(());
        }
    }
    let readings = clocks.nodes.iter().map(|node| node.machine.read(clocks.now_us));
    let detail = format!("{:?}", readings.collect::<Vec<_>>());
    Err(Violation { invariant: "healed clocks serve again", detail })
}
