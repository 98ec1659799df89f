//! The state of the whole cluster, as a web page of each node.
//!
//! The page requests `/cluster.json` once a second. The node answers through a client of its own,
//! so the page shows what clients see. Viewers share one response for 0.9 s. The client is closed
//! once the page has not been requested for 30 s.

mod records;

use std::{
    collections::BTreeMap,
    ops::Range,
    sync::Arc,
    time::{Duration, SystemTime},
};

use hyper::body::Bytes;
use palisade_client::{
    Client, ClientBuilder, ClientError, ClientOptions, TlsOptions, upgrade::versions_at,
};
use palisade_control::{ClockVerdict, RangeUsage, Reason};
use palisade_map::{Endpoint, Health, RangeDescriptor, RangeMap, ReplicaTargets, Topology};
use palisade_wire::{AccessKey, Mode, NodeId, PeerAddress, RangeId, ShardId, ShardStatus};
use serde::Serialize;
use tokio::{
    sync::Mutex,
    task::JoinSet,
    time::{Instant, sleep, timeout},
};

use crate::Config;

/// The page. It loads nothing from elsewhere.
pub(crate) const PAGE: &str = include_str!("page.html");

/// How long a response is reused.
const MAX_AGE: Duration = Duration::from_millis(900);

/// How long the client is kept after the last view.
const KEEP_CLIENT: Duration = Duration::from_secs(30);

/// Time limit for the answer of a shard.
const TIMEOUT: Duration = Duration::from_secs(1);

/// Further looks at the cluster for one response, at most, and the pause before each.
const MAX_RECHECKS: usize = 2;
const RECHECK_PAUSE: Duration = Duration::from_millis(100);

/// The keys and the bytes of the ranges that have an end and a reported size, in their order.
pub type RangeSizes = Vec<(Range<Bytes>, u64)>;

/// Returns the part of the web page about SQL at once. It may spawn local tasks.
pub type SqlOverview = Box<dyn Fn(&Client, RangeSizes) -> serde_json::Value + Send + Sync>;

/// How the client reaches the cluster.
#[derive(Clone, Debug)]
pub(crate) struct Access {
    cluster_id: u64,
    /// The node that serves the page.
    node: NodeId,
    /// Addresses for clients.
    pub(crate) addresses: Vec<Endpoint>,
    pub(crate) builder: ClientBuilder,
}

impl Access {
    /// `own` is where this process reaches the client port of its first shard.
    pub(crate) fn new(config: &Config, own: Endpoint, key: Option<AccessKey>) -> Self {
        let (cluster_id, mut addresses) = (config.cluster_id, vec![own]);
        let options = ClientOptions { key, ..ClientOptions::default() };
        let mut builder = ClientBuilder::from(options).cluster_id(cluster_id).timeout(TIMEOUT);
        if let Some(tls) = &config.tls {
            // The name applies to all first addresses, so those of other nodes would be refused.
            let host = config.own().host.to_string();
            builder = builder.tls(TlsOptions::ca_file(&tls.ca_file).server_name(host));
        } else {
            addresses.extend(config.client_addresses().into_iter().map(|it| it.client[0].clone()));
        }
        Self { cluster_id, node: config.node, addresses, builder }
    }

    /// Connects a client whose connections are tasks of this thread.
    pub(crate) async fn connect_local(&self) -> Result<Client, ClientError> {
        self.builder.connect_local_to(self.addresses.clone()).await
    }
}

/// Reads the state of the cluster for the page, and keeps the latest response.
pub(crate) struct OverviewCache {
    sql: Option<SqlOverview>,
    access: Access,
    open: Mutex<CacheState>,
}

#[derive(Debug, Default)]
struct CacheState {
    client: Option<Client>,
    viewed: Option<Instant>,
    latest: Option<(Instant, Bytes)>,
    records: records::Records,
    /// The problems of the latest response.
    problems: Vec<String>,
}

/// What the page shows.
#[derive(Debug, Default, Serialize)]
struct ClusterOverview {
    /// As text: numbers in JavaScript have 53 bits.
    cluster_id: String,
    /// The node that serves the page.
    node: NodeId,
    /// In microseconds since the Unix epoch.
    taken_us: u64,
    /// Empty if the cluster is healthy.
    problems: Vec<String>,
    nodes: Vec<NodeOverview>,
    ranges: Vec<RangeOverview>,
    /// True if ranges split, merge and move by themselves.
    is_automatic: bool,
    /// The reason of decisions that only continue a change. The page leaves them out.
    later_step_reason: String,
    /// `None` if the node serves no SQL.
    sql: Option<serde_json::Value>,
    /// Feeds, backups and expiries. `None` if they can't be read.
    records: Option<serde_json::Value>,
}

#[derive(Debug, Serialize)]
struct NodeOverview {
    node: NodeId,
    /// Where clients reach its first shard.
    address: Option<String>,
    /// The version of its program. `None` if it does not answer.
    version: Option<String>,
    is_drained: bool,
    /// Empty for none.
    zone: String,
    /// `None` if no shard answers.
    clock: Option<ClockVerdict>,
    /// `None` for a shard that does not answer.
    shards: Vec<Option<ShardStatus>>,
}

#[derive(Debug, Serialize)]
struct RangeOverview {
    range: RangeId,
    /// The first key, with escapes.
    start: String,
    /// The first key after the range, with escapes. `None` for the last range.
    end: Option<String>,
    mode: Mode,
    members: Vec<PeerAddress>,
    /// Number of replicas that the range should have.
    replicas: usize,
    serves: bool,
    is_moving: bool,
    is_switching: bool,
    /// Such as "splits".
    pending_change: Option<&'static str>,
    /// The measurements are `None` if no replica reports them.
    data_bytes: Option<u64>,
    requests_per_s: Option<u64>,
    work_per_s: Option<u64>,
}

impl OverviewCache {
    pub(crate) fn new(access: Access, sql: Option<SqlOverview>) -> Arc<Self> {
        Arc::new(Self { sql, access, open: Mutex::default() })
    }

    /// Returns the state of the cluster, at most 0.9 s old, as JSON.
    ///
    /// # Errors
    ///
    /// [`ClientError`] if no node answers.
    pub(crate) async fn latest(self: &Arc<Self>) -> Result<Bytes, ClientError> {
        // Other viewers wait, and then share the response.
        let mut open = self.open.lock().await;
        open.viewed = Some(Instant::now());
        if let Some((taken, overview)) = &open.latest
            && taken.elapsed() < MAX_AGE
        {
            return Ok(overview.clone());
        }
        let client = match &open.client {
            Some(client) => client.clone(),
            None => {
                let Access { builder, addresses, .. } = &self.access;
                let client = builder.clone().connect_to(addresses.clone()).await?;
                // A node that takes longer is shown as down.
                let _ = timeout(TIMEOUT, client.internal().wait_until_dialed()).await;
                open.client = Some(client.clone());
                tokio::task::spawn_local(self.clone().close_when_unused());
                client
            }
        };
        let CacheState { problems, records, .. } = &mut *open;
        let (overview, records) = tokio::join!(
            recheck_new_problems(problems, || self.take(&client)),
            records.latest(&client, TIMEOUT)
        );
        let overview = ClusterOverview { records, ..overview? };
        open.problems.clone_from(&overview.problems);
        let overview = Bytes::from(serde_json::to_vec(&overview).expect("it always encodes"));
        open.latest = Some((Instant::now(), overview.clone()));
        Ok(overview)
    }

    async fn close_when_unused(self: Arc<Self>) {
        loop {
            sleep(KEEP_CLIENT).await;
            let mut open = self.open.lock().await;
            if open.viewed.is_none_or(|viewed| viewed.elapsed() >= KEEP_CLIENT) {
                *open = CacheState::default();
                return;
            }
        }
    }

    async fn take(&self, client: &Client) -> Result<ClusterOverview, ClientError> {
        let topology = match client.internal().fetch_topology().await {
            Err(ClientError::Deadline { .. }) => client.internal().topology().await?,
            fetched => fetched?,
        };
        let mut asked = JoinSet::new();
        for at in shards(&topology) {
            let client = client.clone();
            asked.spawn_local(async move { (at, client.internal().shard_status(at).await.ok()) });
        }
        let versions =
            JoinSet::from_iter(shards(&topology).filter(|at| at.shard.0 == 0).map(|at| {
                let client = client.clone();
                async move { Some((at.node, versions_at(&client, at).await.ok()?.program)) }
            }));
        let versions = BTreeMap::from_iter(versions.join_all().await.into_iter().flatten());
        let mut answers = asked.join_all().await;
        let taken_us = SystemTime::UNIX_EPOCH.elapsed().map_or(0, |since| since.as_micros());
        let health =
            Health::of(&topology, answers.iter().filter_map(|(_, status)| status.as_ref()));
        let usages = RangeUsage::of(answers.iter().filter_map(|(_, status)| status.as_ref()));
        let map = &topology.ranges;
        let overview = |known: &RangeDescriptor| {
            RangeOverview::of(known, map, &health, usages.get(&known.range))
        };
        let nodes = topology.members().map(|known| {
            let mut shards: Vec<_> =
                answers.extract_if(.., |(at, _)| at.node == known.node).collect();
            shards.sort_by_key(|(at, _)| at.shard);
            let descriptor = topology.ranges.node(known.node);
            NodeOverview {
                node: known.node,
                address: known.client.first().map(ToString::to_string),
                version: versions.get(&known.node).map(ToString::to_string),
                is_drained: descriptor.is_some_and(|known| known.is_drained),
                zone: descriptor.map_or(String::new(), |known| known.zone.clone()),
                clock: shards.iter().find_map(|(_, status)| status.as_ref()).map(ClockVerdict::of),
                shards: shards.into_iter().map(|(_, status)| status).collect(),
            }
        });
        let sizes = map.ranges().iter().filter_map(|it| {
            Some((
                it.start.clone().into()..it.end.clone()?.into(),
                usages.get(&it.range)?.data_bytes,
            ))
        });
        Ok(ClusterOverview {
            cluster_id: self.access.cluster_id.to_string(),
            node: self.access.node,
            taken_us: u64::try_from(taken_us).unwrap_or(u64::MAX),
            nodes: nodes.collect(),
            ranges: map.ranges().iter().map(overview).collect(),
            is_automatic: map.layout().is_automatic(),
            later_step_reason: Reason::StepDone.to_string(),
            sql: self.sql.as_ref().map(|overview| overview(client, sizes.collect())),
            records: None,
            problems: health.problems,
        })
    }
}

/// Takes an overview, and another one if it has new problems. The map and the statuses are read at
/// different times, so a range that retires between them seems to have no replicas.
async fn recheck_new_problems<F: Future<Output = Result<ClusterOverview, ClientError>>>(
    shown: &[String],
    mut take: impl FnMut() -> F,
) -> Result<ClusterOverview, ClientError> {
    let (mut before, mut overview) = (shown.to_vec(), take().await?);
    for _ in 0..MAX_RECHECKS {
        if overview.problems.iter().all(|problem| before.contains(problem)) {
            break;
        }
        sleep(RECHECK_PAUSE).await;
        (before, overview) = (overview.problems, take().await?);
    }
    Ok(overview)
}

fn shards(topology: &Topology) -> impl Iterator<Item = PeerAddress> {
    topology.members().flat_map(|known| {
        let count = u16::try_from(known.client.len()).expect("shards are numbered by u16");
        (0..count).map(|shard| PeerAddress { node: known.node, shard: ShardId(shard) })
    })
}

impl RangeOverview {
    fn of(
        known: &RangeDescriptor,
        map: &RangeMap,
        health: &Health,
        usage: Option<&RangeUsage>,
    ) -> Self {
        Self {
            range: known.range,
            start: known.start.escape_ascii().to_string(),
            end: known.end.as_ref().map(|end| end.escape_ascii().to_string()),
            mode: known.mode,
            members: known.members.clone(),
            replicas: ReplicaTargets::new(map).target(known),
            serves: !health.unavailable.contains(&known.range),
            is_moving: known.is_moving || !known.is_in_place() && !known.is_switching,
            is_switching: known.is_switching,
            pending_change: map.pending_change(known),
            data_bytes: usage.map(|it| it.data_bytes),
            requests_per_s: usage.map(|it| it.requests_per_s),
            work_per_s: usage.map(|it| it.work_per_s),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use super::*;

    #[tokio::test]
    async fn problem_is_shown_once_two_looks_have_found_it() {
        let (healthy, outage) = (Vec::new(), vec!["1 of 2 ranges do not serve".to_owned()]);
        for (shown, looks, expected) in [
            (&healthy, vec![&outage, &healthy], &healthy),
            (&healthy, vec![&outage, &outage], &outage),
            (&outage, vec![&outage], &outage),
        ] {
            let mut looks = looks.into_iter().cloned();
            let take = || {
                ready(Ok(ClusterOverview { problems: looks.next().unwrap(), ..Default::default() }))
            };
            assert_eq!(recheck_new_problems(shown, take).await.unwrap().problems, *expected);
        }
    }
}
