//! The five lines with which `palisade status` begins.

use indicatif::HumanBytes;
use palisade_map::Health;
use palisade_wire::{Mode, StorageStatus};

use crate::cluster::{survey::Survey, upgrade::Versions};

pub(crate) fn summary(survey: &Survey, versions: &Versions) -> String {
    let health = match &survey.problems[..] {
        [] => "healthy".to_owned(),
        problems => format!("NOT HEALTHY: {}", problems.join("; ")),
    };
    format!(
        "cluster  {health}\nnodes    {}\nranges   {}\ndata     {}\nversion  {}",
        nodes(survey),
        ranges(survey),
        data(survey),
        versions.summary()
    )
}

fn nodes(Survey { topology, nodes, .. }: &Survey) -> String {
    let live = topology.members().filter(|member| nodes.iter().any(|it| it.node == member.node));
    format!("{} of {} answer", live.count(), topology.members().count())
}

fn ranges(Survey { topology, nodes, .. }: &Survey) -> String {
    let ranges = topology.ranges.ranges();
    let health = Health::of(topology, nodes.iter().flat_map(|node| &node.shards));
    let chains = ranges.iter().filter(|range| range.mode == Mode::Chain).count();
    let moving = ranges.iter().filter(|range| !range.is_in_place()).count();
    let all = ranges.len();
    let (serving, raft) = (all - health.unavailable.len(), all - chains);
    format!("{serving} of {all} serve: {raft} Raft, {chains} chain, {moving} moving")
}

fn data(survey: &Survey) -> String {
    let sum = |bytes: fn(&StorageStatus) -> u64| {
        let shards = survey.nodes.iter().flat_map(|node| &node.shards);
        HumanBytes(shards.map(|shard| bytes(&shard.storage)).fold(0, u64::saturating_add))
    };
    format!(
        "{} in all replicas; {} of {} of memory",
        sum(|storage| storage.data_bytes),
        sum(|storage| storage.memory_bytes),
        sum(|storage| storage.memory_limit_bytes)
    )
}
