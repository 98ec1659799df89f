//! The commands that split and merge ranges, and choose their shards, heads and modes.

use palisade_client::{
    Bytes, Client, ClientError, Mode, NodeId, RangeId, Rejection, ShardId, Span,
};
use palisade_map::{Goal, RangeMap};
use serde_json::json;

use crate::{Failure, cluster::moves::find_range, escape::escape, failed, output::Output};

/// The advice of `init` and `dev` for a cluster whose ranges do not change by themselves.
pub(crate) const AUTOMATIC_IS_OFF: &str =
    "Automatic splits, merges and moves by load are off: `palisade range auto on` enables them.";

pub(crate) async fn split(client: &Client, key: Bytes, output: Output) -> Result<(), Failure> {
    client.split_range(key.clone()).await.map_err(failed)?;
    let map = fetch_map(client).await?;
    let (lower, upper) = (map.find_before(Some(&key)).range, map.find(&key).range);
    output.result(
        format_args!("{lower} ends and {upper} begins at \"{}\"", key.escape_ascii()),
        &json!({ "key": escape(&key), "ranges": [lower, upper] }),
    )
}

pub(crate) async fn merge(client: &Client, key: Bytes, output: Output) -> Result<(), Failure> {
    let text = key.escape_ascii();
    if confirm_map(client).await?.find(&key).start != key {
        return Err(Failure::Usage(format!(
            "no range begins at \"{text}\": `palisade range list` shows the first keys, as \
             --escaped reads them"
        )));
    }
    client.merge_ranges(key.clone()).await.map_err(failed)?;
    let range = fetch_map(client).await?.find(&key).range;
    output.result(
        format_args!("{range} holds the keys on both sides of \"{text}\""),
        &json!({ "key": escape(&key), "ranges": [range] }),
    )
}

pub(crate) async fn set_shard(
    client: &Client,
    range: RangeId,
    shard: ShardId,
    output: Output,
) -> Result<(), Failure> {
    let span = bounds_of(client, range).await?;
    client.internal().reach(&Goal::Shard(span.clone(), shard)).await.map_err(failed)?;
    let (ranges, names) = ranges_of(client, &span).await?;
    let json = json!({ "ranges": ranges, "shard": shard });
    output.result(format_args!("{names}: on shard {}", shard.0), &json)
}

pub(crate) async fn set_head(
    client: &Client,
    range: RangeId,
    head: NodeId,
    output: Output,
) -> Result<(), Failure> {
    let span = bounds_of(client, range).await?;
    client.internal().reach(&Goal::Head(span.clone(), head)).await.map_err(failed)?;
    let (ranges, names) = ranges_of(client, &span).await?;
    let json = json!({ "ranges": ranges, "head": head });
    output.result(format_args!("{names}: {head} is the head"), &json)
}

pub(crate) async fn set_span_mode(
    client: &Client,
    span: Span,
    mode: Mode,
    output: Output,
) -> Result<(), Failure> {
    client.set_span_mode(span.bounds(), mode).await.map_err(failed)?;
    let (ranges, names) = ranges_of(client, &span).await?;
    output.result(format_args!("{names}: {mode} mode"), &json!({ "ranges": ranges, "mode": mode }))
}

/// Switches automatic changes on or off, or only prints their state.
pub(crate) async fn set_automatic(
    client: &Client,
    is_on: Option<bool>,
    output: Output,
) -> Result<(), Failure> {
    let is_on = match is_on {
        Some(is_on) => client.set_automatic_ranges(is_on).await.map(|()| is_on).map_err(failed)?,
        None => fetch_map(client).await?.layout().is_automatic(),
    };
    output.result(automatic_state(is_on), &json!({ "automatic": is_on }))
}

pub(crate) fn automatic_state(is_on: bool) -> String {
    let state = if is_on { "on" } else { "off" };
    format!("automatic splits, merges and moves by load are {state}")
}

/// Returns the present map. Without the key of an administrator, returns that of any shard.
async fn confirm_map(client: &Client) -> Result<RangeMap, Failure> {
    match client.internal().confirm_topology().await {
        Err(ClientError::Rejected(Rejection::NotPermitted)) => fetch_map(client).await,
        confirmed => Ok(confirmed.map_err(failed)?.ranges),
    }
}

async fn fetch_map(client: &Client) -> Result<RangeMap, Failure> {
    Ok(client.internal().fetch_topology().await.map_err(failed)?.ranges)
}

async fn bounds_of(client: &Client, range: RangeId) -> Result<Span, Failure> {
    if range == RangeId::CONTROL {
        let rule = "holds the range map, and stays in Raft mode on shard 0";
        return Err(Failure::Usage(format!("{range} {rule}")));
    }
    Ok(find_range(&confirm_map(client).await?, range)?.bounds())
}

/// Returns the ids of the ranges with keys of a span, also as text.
async fn ranges_of(client: &Client, span: &Span) -> Result<(Vec<RangeId>, String), Failure> {
    let map = fetch_map(client).await?;
    let ids = map.overlapping(&span.begin, span.end.as_deref()).iter().map(|known| known.range);
    let names: Vec<_> = ids.clone().map(|range| range.to_string()).collect();
    Ok((ids.collect(), names.join(" ")))
}
