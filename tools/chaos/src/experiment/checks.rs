//! Refuses an experiment that could not be carried out, or that would show nothing.

use std::{fmt::Display, ops::RangeInclusive};

use palisade_client::MAX_VALUE_BYTES;
use palisade_cluster::nemesis::{Fault, Node, Time, TimedFault};

use super::sections::{ClusterSection, Definition};

/// The time at each end of a run that has no faults, and shows the steady state.
const MARGIN: Time = Time::from_ms(1_000);

const UP_TO_AN_HOUR: RangeInclusive<Time> = Time::from_ms(1)..=Time::from_ms(3_600_000);

/// With fewer operations a second, the outage of a range could pass unnoticed.
const MIN_RATE_PER_RANGE: u64 = 10;

/// Limit on the histories, which stay in memory, and about what their items take, in bytes.
const MAX_HISTORY_BYTES: u64 = 4_000_000_000;
const OPERATION_BYTES: u64 = 150;
const TRANSACTION_BYTES: u64 = 2_000;

type Checked = Result<(), String>;

pub(super) fn check(definition: &Definition) -> Checked {
    let Definition { name, hypothesis, faults, .. } = definition;
    let has_words = |text: &str| text.contains(char::is_alphanumeric);
    require(
        has_words(hypothesis),
        "it has no hypothesis: state what you expect, as in hypothesis = \"Writes continue.\"",
    )?;
    require(has_words(name), "it has no name: add one, as in name = \"kill-leader\"")?;
    within("the length of name", name.chars().count(), 1..=60)?;
    require(!name.contains(char::is_control), "name has a control character")?;
    require(!hypothesis.contains(char::is_control), "hypothesis has a control character")?;
    check_sections(definition)?;
    require(!faults.is_empty(), "it has no fault: add a section [[faults]]")?;
    faults.iter().zip(1..).try_for_each(|(timed, number)| {
        check_times(timed, definition)
            .and_then(|()| check_targets(&timed.fault, &definition.cluster))
            .and_then(|()| check_amount(&timed.fault))
            .map_err(|problem| format!("fault {number}: {problem}"))
    })
}

fn check_sections(definition: &Definition) -> Checked {
    let Definition { duration, cluster, load, steady_state, expect, .. } = definition;
    within("duration", *duration, Time::from_ms(2_000)..=Time::from_ms(86_400_000))?;
    within("cluster.nodes", cluster.nodes, 1..=9)?;
    within("cluster.shards", cluster.shards, 1..=8)?;
    within("cluster.ranges", cluster.ranges, 1..=64)?;
    within("cluster.rebuild_after_s", cluster.rebuild_after_s, 0..=86_400)?;
    within("cluster.peer_round_trip_ms", cluster.peer_round_trip_ms, 0..=500)?;
    within("load.rate", load.rate, MIN_RATE_PER_RANGE * u64::from(cluster.ranges)..=100_000)?;
    within("load.read_percent", load.read_percent, 0..=99)?;
    if load.transaction_rate > 0 {
        within("load.transaction_rate", load.transaction_rate, MIN_RATE_PER_RANGE..=10_000)?;
    }
    within("load.keys", load.keys, 2 * u32::from(cluster.ranges)..=1_000_000)?;
    within("load.value_bytes", load.value_bytes as usize, 8..=MAX_VALUE_BYTES)?;
    within("load.timeout", load.timeout, Time::from_ms(100)..=Time::from_ms(60_000))?;
    within("steady_state.latency", steady_state.latency, UP_TO_AN_HOUR)?;
    require(steady_state.latency <= load.timeout, "steady_state.latency is above load.timeout")?;
    within("steady_state.percent", steady_state.percent, 1.0..=100.0)?;
    within("expect.repair_within", expect.repair_within, UP_TO_AN_HOUR)?;
    let bytes_per_s = load.rate * OPERATION_BYTES + load.transaction_rate * TRANSACTION_BYTES;
    require(
        bytes_per_s * duration.0.as_secs() <= MAX_HISTORY_BYTES,
        "the histories would take more than 4 GB of memory: shorten the run, or lower the rates",
    )
}

fn check_times(timed: &TimedFault, definition: &Definition) -> Checked {
    let (at, last) = (timed.at, Time(definition.duration.0 - MARGIN.0));
    let fits = |key, time| {
        within(key, time, MARGIN..=last).map_err(|problem| {
            format!("{problem}: the first and the last second of duration show the steady state")
        })
    };
    fits("at", at)?;
    let Some(until) = timed.until else {
        return require(!timed.fault.lasts(), "it has no rollback: set until, or at in [rollback]");
    };
    require(timed.fault.lasts(), "the change of a range has no rollback: remove until")?;
    require(at < until, &format!("it begins at {at}, but its rollback is at {until}"))?;
    let rollback = definition.rollback.as_ref();
    require(rollback.is_none_or(|all| until <= all.at), "until is later than at in [rollback]")?;
    fits("the time of its rollback", until)
}

fn check_targets(fault: &Fault, cluster: &ClusterSection) -> Checked {
    let named = fault.named_nodes();
    named.iter().try_for_each(|node| match *node {
        Node::Number(number) => within("a node", number, 0..=cluster.nodes - 1),
        Node::LeaderOf(range) | Node::FollowerOf(range) => {
            within("a range", range, 0..=cluster.ranges)
        }
    })?;
    require(fault.nodes().is_none_or(|nodes| !nodes.is_empty()), "nodes is empty")?;
    // The nodes that have roles are known only at the time of the fault.
    if let Some(links) = fault.links()
        && named.iter().all(|node| matches!(node, Node::Number(_)))
    {
        let pairs = links.pairs(cluster.nodes, |name, number| name == Node::Number(number));
        require(!pairs.is_empty(), "it selects no link between two nodes")?;
    }
    let is_move = matches!(fault, Fault::Move { .. });
    require(!is_move || cluster.nodes > 3, "a move needs a free node: set cluster.nodes to 4")?;
    // Range 0 has no keys, and stays in Raft mode.
    let first = u16::from(!is_move && !matches!(fault, Fault::Transfer { .. }));
    fault.range().map_or(Ok(()), |range| within("range", range, first..=cluster.ranges))
}

fn check_amount(fault: &Fault) -> Checked {
    match *fault {
        Fault::Delay { by, .. } | Fault::SlowDisk { by, .. } => within("by", by, UP_TO_AN_HOUR),
        Fault::Loss { percent, .. } => within("percent", percent, 0.01..=90.0),
        Fault::Bandwidth { bytes_per_s, .. } => {
            within("bytes_per_s", bytes_per_s, 10_000..=10_000_000_000)
        }
        Fault::StepClock { by, .. } => require(by.us != 0, "by is zero"),
        _ => Ok(()),
    }
}

fn require(holds: bool, problem: &str) -> Checked {
    if holds { Ok(()) } else { Err(problem.to_owned()) }
}

fn within<T: Copy + Display + PartialOrd>(
    key: &str,
    value: T,
    limits: RangeInclusive<T>,
) -> Checked {
    let (low, high) = limits.into_inner();
    let problem = format!("{key} is {value}, but must be from {low} to {high}");
    require(low <= value && value <= high, &problem)
}
