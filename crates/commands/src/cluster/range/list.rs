//! `palisade range list`.

use comfy_table::{Table, presets::UTF8_FULL_CONDENSED};
use indicatif::HumanBytes;
use palisade_client::{Client, Generation, PeerAddress, RangeId};
use palisade_control::{RangeUsage, Reason};
use palisade_map::{RangeDescriptor, RangeMap, ReplicaTargets};
use serde::Serialize;

use crate::{
    Failure,
    cluster::{
        range::changes::automatic_state,
        status::{print_decisions, print_hot_keys, print_if_partial},
    },
    failed,
    output::{Output, print_line},
};

/// The length of the busiest range's bar, in characters.
const HEAT_CHARACTERS: u128 = 8;

/// A range in JSON. The measurements are `None` if no replica reports them.
#[derive(Debug, Serialize)]
struct Listed<'a> {
    #[serde(flatten)]
    descriptor: &'a RangeDescriptor,
    is_start_chosen: bool,
    wanted_replicas: usize,
    data_bytes: Option<u64>,
    requests_per_s: Option<u64>,
    work_per_s: Option<u64>,
    hot_key: Option<&'a [u8]>,
}

pub(crate) async fn list(client: &Client, output: Output) -> Result<(), Failure> {
    let (topology, nodes) = client.internal().cluster_status().await.map_err(failed)?;
    let (map, usages) =
        (&topology.ranges, RangeUsage::of(nodes.iter().flat_map(|node| &node.shards)));
    let listed = map.ranges().iter().map(|descriptor| {
        let usage = usages.get(&descriptor.range);
        Listed {
            descriptor,
            is_start_chosen: map.layout().is_chosen(&descriptor.start),
            wanted_replicas: ReplicaTargets::new(map).target(descriptor),
            data_bytes: usage.map(|it| it.data_bytes),
            requests_per_s: usage.map(|it| it.requests_per_s),
            work_per_s: usage.map(|it| it.work_per_s),
            hot_key: usage.and_then(|it| it.hot_key.as_deref()),
        }
    });
    let listed: Vec<_> = listed.collect();
    if output.json {
        let json = serde_json::to_string_pretty(&listed).expect("a range always encodes");
        return print_line(format_args!("{json}"));
    }
    print_line(format_args!(
        "{}\n{}",
        table(&listed, map),
        automatic_state(map.layout().is_automatic())
    ))?;
    print_if_partial(map)?;
    print_hot_keys(&nodes)?;
    // The later steps of each change would push out the reasons.
    let later_step = Reason::StepDone.to_string();
    print_decisions(&nodes, |reason| reason != later_step)
}

fn table(ranges: &[Listed<'_>], map: &RangeMap) -> Table {
    let mut table = Table::new();
    table.load_style(UTF8_FULL_CONDENSED);
    table.set_header([
        "range",
        "from",
        "to",
        "mode",
        "epoch",
        "replicas",
        "size",
        "requests/s",
        "load",
        "state",
    ]);
    let most_work = ranges.iter().filter_map(|listed| listed.work_per_s).fold(1, u64::max);
    for &Listed { descriptor: known, data_bytes, requests_per_s, work_per_s, .. } in ranges {
        let heat =
            (HEAT_CHARACTERS * u128::from(work_per_s.unwrap_or(0))).div_ceil(most_work.into());
        let is_control = known.range == RangeId::CONTROL;
        table.add_row([
            known.range.to_string(),
            if is_control {
                "(the range map)".to_owned()
            } else {
                known.start.escape_ascii().to_string()
            },
            known.end.as_deref().unwrap_or_default().escape_ascii().to_string(),
            known.mode.to_string(),
            Generation::number_of(known.epoch).to_string(),
            addresses(&known.members),
            data_bytes.map_or("-".to_owned(), |bytes| HumanBytes(bytes).to_string()),
            requests_per_s.map_or("-".to_owned(), |requests| requests.to_string()),
            "█".repeat(heat as usize),
            state(known, map),
        ]);
    }
    table
}

/// Describes what is still to be done until the replicas are where they should be.
fn state(range: &RangeDescriptor, map: &RangeMap) -> String {
    let wanted = &range.placement.replicas;
    let target = ReplicaTargets::new(map).target(range);
    if let Some(change) = map.pending_change(range) {
        change.to_owned()
    } else if !range.is_in_place() {
        format!("moving to {}", addresses(wanted))
    } else if range.is_tail_new {
        "the tail is catching up".to_owned()
    } else if wanted.iter().any(|at| !range.members.contains(at)) {
        "a replica is missing".to_owned()
    } else if wanted.len() != target {
        format!("has {} of {target} replicas", wanted.len())
    } else {
        "in place".to_owned()
    }
}

fn addresses(list: &[PeerAddress]) -> String {
    list.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
}
