//! The faults of a run of clocks, and the checks that they recover.

use palisade_timekeeping::TimeKind;
use palisade_wire::ClockProblem;

use super::clocks::{Clocks, Node};
use crate::Violation;

const SECOND_US: u64 = 1_000_000;

/// Time after the faults within which all nodes serve again, with a narrow bound.
const HEAL_S: u64 = 40;

/// Time within which a majority of the voters serves after a cold start.
const COLD_START_US: u64 = 9 * SECOND_US;

/// Runs the clocks through bursts of faults.
pub(super) fn inject(clocks: &mut Clocks, random: &mut fastrand::Rng) -> Result<(), Violation> {
    (0..clocks.nodes.len()).for_each(|node| clocks.start(node));
    clocks.elect();
    for _ in 0..random.u32(10..40) {
        // The default horizon takes long to simulate, so few runs pass it.
        let passes_horizon = random.u64(0..clocks.horizon_us()) < SECOND_US / 2;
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
    match random.u8(0..17) {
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
        13 => all.filter(|_| random.u8(0..4) > 0).for_each(|node| clocks.raise_directory(node)),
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

/// Restarts a majority of the voters of a healed cluster and some other nodes, and cuts them off
/// from the rest, which runs on. They must serve soon.
pub(super) fn start_cold(clocks: &mut Clocks, random: &mut fastrand::Rng) -> Result<(), Violation> {
    // Distant nodes take longer, and a cluster that is leaving UTC needs all of them.
    if !clocks.is_finalized() || clocks.uses_utc || clocks.config.round_trip_us > 50_000 {
        return Ok(());
    }
    let majority = clocks.lease.voters.len() / 2 + 1;
    let (started, missing): (Vec<_>, Vec<_>) =
        (0..clocks.nodes.len()).partition(|node| *node < majority || random.u8(0..3) == 0);
    for node in &started {
        clocks.cuts.extend(missing.iter().flat_map(|other| [(*node, *other), (*other, *node)]));
        restart(clocks, *node, random);
    }
    clocks.elect();
    clocks.leader = Some(0);
    clocks.run_for(COLD_START_US)?;
    let waiting = started.iter().find(|node| clocks.time_of(**node).is_none());
    waiting.map_or(Ok(()), |_| Err(violation(clocks, "a majority serves after a cold start")))
}

/// Steps one oscillator of a healed cluster of three or more nodes. No other node may lose its
/// time.
pub(super) fn break_clock(
    clocks: &mut Clocks,
    random: &mut fastrand::Rng,
) -> Result<(), Violation> {
    if clocks.nodes.len() < 3 || clocks.uses_utc {
        return Ok(());
    }
    let broken = if random.bool() { clocks.leader } else { None };
    let broken = broken.unwrap_or_else(|| random.usize(0..clocks.nodes.len()));
    clocks.has_broken_oscillator = true;
    // A long step also ends the witnesses, the lease or the confirmation of its node.
    let further_us = if random.bool() { random.u64(0..6 * SECOND_US) } else { 0 };
    clocks.nodes[broken].machine.gain(2_000 + 8 * clocks.config.round_trip_us + further_us);
    for _ in 0..175 {
        clocks.run_for(SECOND_US / 25)?;
        let state = |node: usize| clocks.nodes[node].machine.read(clocks.now_us).state;
        let is_out = |node| {
            state(node).contradictions > 0 || state(node).problem == Some(ClockProblem::Horizon)
        };
        if (0..clocks.nodes.len()).any(|node| node != broken && is_out(node)) {
            return Err(violation(clocks, "a broken clock takes out its node alone"));
        }
        if clocks.leader == Some(broken) && state(broken).problem == Some(ClockProblem::Broken) {
            clocks.elect();
        }
    }
    heal(clocks)
}

/// Lets the oscillator of the timekeeper of three nodes drift beyond its limit. The nearer follower
/// notices first, and may take itself for wrong. Two nodes must never stay silent together.
pub(super) fn drift_timekeeper(
    clocks: &mut Clocks,
    random: &mut fastrand::Rng,
) -> Result<(), Violation> {
    let is_near = clocks.config.round_trip_us < 20_000;
    let Some(keeper) = clocks.leader.filter(|_| clocks.nodes.len() == 3 && is_near) else {
        return Ok(());
    };
    clocks.has_broken_oscillator = true;
    clocks.nodes[keeper].machine.set_drift(random.i64(1_300..3_000), clocks.now_us);
    let mut silent_us = 0;
    for _ in 0..100 {
        clocks.run_for(SECOND_US / 10)?;
        let problem = |node: &Node| node.machine.read(clocks.now_us).state.problem;
        let silent = clocks.nodes.iter().filter(|it| problem(it) == Some(ClockProblem::Broken));
        silent_us = if silent.count() > 1 { silent_us + SECOND_US / 10 } else { 0 };
        if silent_us > SECOND_US / 2 {
            return Err(violation(clocks, "a drifting clock leaves a majority"));
        }
    }
    Ok(())
}

/// Ends the faults. All nodes must hand out timestamps again.
pub(super) fn heal(clocks: &mut Clocks) -> Result<(), Violation> {
    clocks.cuts.clear();
    clocks.mishaps = 0;
    for node in 0..clocks.nodes.len() {
        clocks.start(node);
        let Node { is_busy, disk_hangs_until_us, .. } = &mut clocks.nodes[node];
        (*is_busy, *disk_hangs_until_us) = (true, 0);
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
    Err(violation(clocks, "healed clocks serve again"))
}

fn violation(clocks: &Clocks, invariant: &'static str) -> Violation {
    let readings = clocks.nodes.iter().map(|node| node.machine.read(clocks.now_us));
    Violation { invariant, detail: format!("{:?}", readings.collect::<Vec<_>>()) }
}
