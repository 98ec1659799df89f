//! `palisade status`.

mod advice;
pub(crate) mod json;
pub(crate) mod summary;

use std::collections::{BTreeMap, BTreeSet};

use clap::Args;
use comfy_table::{Table, presets::UTF8_FULL_CONDENSED};
use palisade_control::{ClockVerdict, RangeUsage};
use palisade_map::RangeMap;
use palisade_wire::{
    Admission, Durations, Generation, NodeProblem, NodeStatus, PeerStatus, ShardStatus, Stage,
};

use crate::{
    Failure,
    cluster::{
        node_list,
        survey::{Survey, check_health},
        upgrade::Versions,
    },
    connection::Connection,
    output::print_line,
};
use advice::print_advice;
use json::to_json;
use summary::summary;

/// Changes of the range map that are printed, at most.
const MAX_DECISIONS: usize = 10;

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    #[command(flatten)]
    connection: Connection,
    /// Print JSON
    #[arg(long)]
    json: bool,
    /// Also print replicas, latencies, storage, clocks, versions and the latest decisions
    #[arg(long, short)]
    verbose: bool,
}

pub(crate) async fn run(arguments: Arguments) -> Result<(), Failure> {
    let client = arguments.connection.open().await?;
    let survey = Survey::take(&client).await?;
    let versions = Versions::ask(&survey.topology, &client).await;
    if arguments.json {
        print_line(format_args!("{}", to_json(&survey, &versions)))?;
    } else {
        print_line(format_args!("{}\n", summary(&survey, &versions)))?;
        let nodes = node_list::list(&survey.topology, &survey.nodes, &versions);
        print_line(format_args!("{}", node_list::table(&nodes)))?;
        if arguments.verbose {
            print_details(&survey, &versions)?;
        }
        print_clocks(&survey.nodes, arguments.verbose)?;
        print_if_partial(&survey.topology.ranges)?;
        print_warnings(&survey)?;
        print_advice(&client, &survey.nodes).await?;
    }
    check_health(&survey.problems)
}

fn print_details(
    Survey { topology: known, nodes, .. }: &Survey,
    versions: &Versions,
) -> Result<(), Failure> {
    let mut table = Table::new();
    table.load_style(UTF8_FULL_CONDENSED);
    table.set_header([
        "range",
        "from",
        "mode",
        "replica",
        "role",
        "term",
        "epoch",
        "last",
        "committed",
        "ready",
    ]);
    let shards: Vec<_> = nodes.iter().flat_map(|node| &node.shards).collect();
    for descriptor in known.ranges.ranges() {
        for shard in &shards {
            let replicas = shard.ranges.iter().filter(|r| r.range == descriptor.range);
            for replica in replicas {
                table.add_row([
                    replica.range.to_string(),
                    descriptor.start.escape_ascii().to_string(),
                    replica.mode.to_string(),
                    shard.at.to_string(),
                    format!("{:?}", replica.role).to_lowercase(),
                    Generation::number_of(replica.term).to_string(),
                    Generation::number_of(replica.epoch).to_string(),
                    replica.last_index.to_string(),
                    replica.commit_index.to_string(),
                    if replica.ready { "yes" } else { "no" }.to_owned(),
                ]);
            }
        }
    }
    print_line(format_args!("{table}"))?;

    print_line(format_args!("{}", stages(nodes)))?;
    for shard in &shards {
        print_line(format_args!("{}: {}", shard.at, shard.storage))?;
        print_line(format_args!("{}", of_log(shard)))?;
        for peer in shard.peers.iter().filter(|peer| is_notable(peer)) {
            print_line(format_args!("{}", of_link(shard, peer)))?;
        }
    }
    for node in nodes {
        if let Some(shard) = node.shards.first() {
            print_line(format_args!("{}: its executor is {}", node.node, shard.executor))?;
        }
    }
    versions.lines().iter().try_for_each(|line| print_line(format_args!("{line}")))?;
    print_decisions(nodes, |_| true)
}

fn print_clocks(nodes: &[NodeStatus], includes_good: bool) -> Result<(), Failure> {
    for shard in nodes.iter().filter_map(|node| node.shards.first()) {
        let clock = ClockVerdict::of(shard);
        if includes_good || clock.advice.is_some() {
            print_line(format_args!("node {}: its clock is {clock}", shard.at.node.0))?;
        }
    }
    Ok(())
}

fn print_warnings(Survey { topology: known, nodes, .. }: &Survey) -> Result<(), Failure> {
    for shard in nodes.iter().flat_map(|node| &node.shards) {
        match shard.admission {
            Admission::Admitted => {}
            Admission::Joining => {
                print_line(format_args!("{} has not met enough of its peers yet", shard.at))?;
            }
            Admission::Refused => {
                print_line(format_args!(
                    "{} is refused by its peers: the data directory of its node was lost, or is an \
                     older copy. Replace it with `palisade node token --replace`",
                    shard.at
                ))?;
            }
        }
    }
    for shard in nodes.iter().flat_map(|node| &node.shards) {
        if let Some(problem) = shard.slowness {
            let (what, fastest_us) = match problem {
                NodeProblem::SlowNetwork => ("round trip to a peer", shard.fastest_round_trip_us),
                _ => ("sync", shard.fastest_sync_us),
            };
            let fastest = match fastest_us {
                0 => format!("no {what} completed recently"),
                us => format!("its fastest recent {what} took {us} µs"),
            };
            print_line(format_args!("{} {problem}: {fastest}", shard.at))?;
        }
        for node in &shard.slow_links {
            print_line(format_args!("{}: its link to {node} is slow", shard.at))?;
        }
        for range in &shard.storage.damaged_ranges {
            print_line(format_args!(
                "{}: a table or an entry of {range} can't be read; another replica's data \
                 replaces it",
                shard.at
            ))?;
        }
        for lost in &shard.lost_nodes {
            let at = shard.at;
            if *lost == at.node {
                print_line(format_args!("{at}: its disk hangs: no write completes"))?;
            } else {
                print_line(format_args!("{at}: most nodes receive no heartbeats from {lost}"))?;
            }
        }
    }
    print_hot_keys(nodes)?;

    for node in known.members() {
        if !nodes.iter().any(|answered| answered.node == node.node) {
            print_line(format_args!("node {} does not answer", node.node.0))?;
        }
    }
    Ok(())
}

/// States that a map lacks the ranges which the user may not see, if it does.
pub(crate) fn print_if_partial(map: &RangeMap) -> Result<(), Failure> {
    if !map.is_view() {
        return Ok(());
    }
    print_line(format_args!("only the ranges with keys of this user are shown, cut to its grants"))
}

pub(crate) fn print_hot_keys(nodes: &[NodeStatus]) -> Result<(), Failure> {
    for (range, usage) in RangeUsage::of(nodes.iter().flat_map(|node| &node.shards)) {
        if let Some(key) = usage.hot_key.as_deref().map(<[u8]>::escape_ascii) {
            print_line(format_args!(
                "{range}: the hot key \"{key}\" has half of its requests or more, which no split \
                 can spread"
            ))?;
        }
    }
    Ok(())
}

/// Prints the latest changes of the range map for whose reason `is_shown` returns true.
pub(crate) fn print_decisions(
    nodes: &[NodeStatus],
    is_shown: impl Fn(&str) -> bool,
) -> Result<(), Failure> {
    for (proposed_us, change, reason) in decisions(nodes, is_shown) {
        let ago_s = now_us().saturating_sub(proposed_us) / 1_000_000;
        print_line(format_args!("{ago_s} s ago: {change}, because {reason}"))?;
    }
    Ok(())
}

/// Returns the latest changes of the range map, oldest first. Several nodes may report the same.
fn decisions(nodes: &[NodeStatus], is_shown: impl Fn(&str) -> bool) -> Vec<(u64, &str, &str)> {
    let shards = nodes.iter().flat_map(|node| &node.shards);
    let all = shards.flat_map(|shard| &shard.decisions).filter(|known| is_shown(&known.reason));
    let all: BTreeSet<_> =
        all.map(|known| (known.proposed_us, &*known.change, &*known.reason)).collect();
    let surplus = all.len().saturating_sub(MAX_DECISIONS);
    all.into_iter().skip(surplus).collect()
}

fn now_us() -> u64 {
    let since = std::time::SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    u64::try_from(since.as_micros()).unwrap_or(u64::MAX)
}

/// Returns how long each stage takes on each node.
fn stages(nodes: &[NodeStatus]) -> Table {
    let mut table = Table::new();
    table.load_style(UTF8_FULL_CONDENSED);
    table.set_header(["node", "stage", "times", "mean", "half below", "99% below"]);
    for node in nodes {
        let mut of_node: BTreeMap<Stage, Durations> = BTreeMap::new();
        for (stage, durations) in node.shards.iter().flat_map(|shard| &shard.stages) {
            of_node.entry(*stage).or_default().add(durations);
        }
        for (stage, durations) in of_node {
            let bound = |per_mille| durations.quantile_us(per_mille).map_or_else(none, micros);
            let mean_us = durations.sum_us.checked_div(durations.count());
            table.add_row([
                node.node.to_string(),
                stage.name().replace('_', " "),
                durations.count().to_string(),
                mean_us.map_or_else(none, micros),
                bound(500),
                bound(990),
            ]);
        }
    }
    table
}

fn none() -> String {
    "-".to_owned()
}

fn micros(us: u64) -> String {
    format!("{us} µs")
}

/// Describes the log, the backlog and the rejections of a shard.
fn of_log(shard: &ShardStatus) -> String {
    let mut line = format!(
        "{}: {} MiB of log left, {} entries not applied, oldest commit {} ms",
        shard.at,
        shard.log_left_bytes >> 20,
        shard.unapplied_entries,
        shard.oldest_commit_us / 1_000
    );
    if shard.prepared_transactions > 0 {
        let (count, oldest_us) = (shard.prepared_transactions, shard.oldest_prepared_us);
        line +=
            &format!(", {count} transactions without a decision, oldest {} ms", oldest_us / 1_000);
    }
    for (at, (reason, count)) in shard.rejections.iter().enumerate() {
        let start = if at == 0 { "; rejected: " } else { ", " };
        line += &format!("{start}{reason} {count}");
    }
    line
}

/// Returns true if a link is silent, or its peer lacks entries.
fn is_notable(peer: &PeerStatus) -> bool {
    peer.silent_us.is_none_or(|us| us >= 1_000_000) || peer.lag_entries > 0
}

fn of_link(shard: &ShardStatus, peer: &PeerStatus) -> String {
    let silent = match peer.silent_us {
        None => "has not answered".to_owned(),
        Some(us) => format!("answered {} ms ago", us / 1_000),
    };
    let (entries, kib) = (peer.lag_entries, peer.lag_bytes >> 10);
    format!("{}: {} {silent} and lacks {entries} entries, {kib} KiB", shard.at, peer.at)
}
