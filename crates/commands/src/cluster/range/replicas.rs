//! `palisade range replicas`.

use clap::Args;
use palisade_client::Span;
use palisade_map::{RangeMap, ReplicaCount, ReplicaSetting, ReplicaTargets};
use serde_json::json;

use crate::{
    Failure,
    connection::Connection,
    escape::escape,
    failed,
    key_arguments::{Selection, Spelling},
    output::{Output, print_error},
};

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// 1, 3, 5 or 7. Without it, print the present settings
    count: Option<ReplicaCount>,
    /// Return the selected keys to the setting of the cluster
    #[arg(long, conflicts_with = "count", requires = "selection")]
    reset: bool,
    #[command(flatten)]
    selection: Selection,
    #[command(flatten)]
    spelling: Spelling,
    #[command(flatten)]
    connection: Connection,
}

pub(crate) async fn run(arguments: Arguments, output: Output) -> Result<(), Failure> {
    let Arguments { count, reset, selection, spelling, connection } = arguments;
    // An unset variable of a script must not take replicas from all keys.
    if let Some(flag) = selection.empty_flag().filter(|_| count.is_some() || reset) {
        return Err(Failure::Usage(format!("{flag} is empty: omit it, or name a key")));
    }
    let span = selection.span(spelling)?;
    let is_cluster = span.begin.is_empty() && span.end.is_none();
    let client = connection.open().await?;
    warn_of_single_replicas(count);
    let changed = match count.map(u8::from) {
        Some(count) if is_cluster => client.set_replicas(count).await,
        Some(count) => client.set_span_replicas(span.bounds(), count).await,
        None if reset => client.reset_span_replicas(span.bounds()).await,
        None => Ok(()),
    };
    changed.map_err(failed)?;
    print(&client.internal().fetch_topology().await.map_err(failed)?.ranges, &span, output)
}

/// Says on standard error what a setting of 1 means.
pub(crate) fn warn_of_single_replicas(count: Option<ReplicaCount>) {
    if count.is_some_and(|count| count.get() == 1) {
        print_error(format_args!(
            "warning: a range with one replica does not serve while its node is down, and loses \
             its rows with that node's disk"
        ));
    }
}

/// Prints the setting of the cluster, and those of the spans with some of the `selected` keys.
fn print(map: &RangeMap, selected: &Span, output: Output) -> Result<(), Failure> {
    let settings = map.layout().replicas().cloned().unwrap_or_default();
    let is_set = settings.cluster().is_some();
    let of_cluster = settings.cluster().unwrap_or(ReplicaCount::DEFAULT);
    let note = if is_set { "" } else { " (not set)" };
    let mut lines = vec![format!("{}{note}", ReplicaSetting::Cluster(of_cluster))];
    let mut spans = Vec::new();
    let overlaps = |span: &Span| span.holds(&selected.begin) || selected.holds(&span.begin);
    for (span, count) in settings.spans().filter(|(span, _)| overlaps(span)) {
        lines.push(ReplicaSetting::of_span(&span, Some(count)).to_string());
        let (from, to) = (escape(&span.begin), span.end.as_deref().map(escape));
        spans.push(json!({ "from": from, "to": to, "replicas": count }));
    }
    let (targets, ranges) = (ReplicaTargets::new(map), map.ranges());
    let control = targets.target(&ranges[0]);
    let pending = ranges.iter().filter(|it| !targets.is_reached(it) || targets.lacks_nodes(it));
    let (pending, all) = (pending.count(), ranges.len());
    lines.push(format!("replicas of the range map: {control}"));
    lines.push(format!("{} of {all} ranges have their replicas", all - pending));
    let json = json!({
        "replicas": of_cluster,
        "is_set": is_set,
        "spans": spans,
        "range_map_replicas": control,
        "pending_ranges": pending,
    });
    output.result(lines.join("\n"), &json)
}
