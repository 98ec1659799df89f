//! The calls of an administrator: finds the nodes that have a role, and requests changes of ranges.
//!
//! By default, a request returns once the cluster has accepted it, so that the next fault can
//! interrupt it.

use std::{
    collections::BTreeSet,
    error::Error,
    time::{Duration, Instant},
};

use palisade_client::{Bytes, Client, Mode, NodeId, PeerAddress, RangeId};
use palisade_map::{Change, Goal, RangeDescriptor, RangeMap};

use super::{
    fault::Fault,
    node::Node,
    status::{leader, survey},
    target::Target,
};

const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// The resolution with which the end of a mode switch is timed.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

type Attempt<T> = Result<T, Box<dyn Error>>;

/// Its errors say why a fault had no effect.
pub(super) struct Admin {
    client: Client,
    halves: Vec<[Bytes; 2]>,
    nodes: u16,
    patience: Duration,
    pub(super) awaits_changes: bool,
}

impl Admin {
    pub(super) fn new(
        client: &Client,
        halves: Vec<[Bytes; 2]>,
        nodes: u16,
        patience: Duration,
    ) -> Self {
        Self {
            client: client.with_timeout(patience),
            halves,
            nodes,
            patience,
            awaits_changes: false,
        }
    }

    pub(super) async fn resolve<'f>(&self, fault: &'f Fault) -> Result<Target<'f>, String> {
        let mut numbers = Vec::new();
        for name in fault.named_nodes() {
            numbers.push((name, self.find(name).await?.0));
        }
        let mut target = Target::none(fault);
        if let Some(links) = fault.links() {
            target.links = links.pairs(self.nodes, |name, node| numbers.contains(&(name, node)));
            if target.links.is_empty() {
                return Err("it selects no link between two nodes".to_owned());
            }
        } else if fault.nodes().is_some() {
            target.nodes = numbers.into_iter().map(|(_, node)| node).collect();
        }
        Ok(target)
    }

    /// Uses the client's map, because no shard may answer.
    pub(super) async fn touched_ranges(&self, target: &Target<'_>) -> BTreeSet<u16> {
        let Ok(topology) = self.client.internal().topology().await else { return BTreeSet::new() };
        let is_touched = |key: &Bytes| {
            let is_on = |node: &u16| topology.ranges.find(key).is_on(NodeId(*node));
            target.nodes.iter().any(is_on) || target.links.iter().any(|(a, b)| is_on(a) && is_on(b))
        };
        let all = (1..).take(self.halves.len());
        let touched = all.filter(|range| self.halves(*range).iter().any(is_touched));
        touched.chain(target.fault.range()).collect()
    }

    /// Requests the change for which a fault stands, if there is one.
    pub(super) async fn request(&self, target: &Target<'_>) -> Result<(), String> {
        match *target.fault {
            Fault::Drain { .. } => {
                for node in &target.nodes {
                    self.drain(*node, true).await?;
                }
                Ok(())
            }
            Fault::Move { range, from, to } => self.move_replica(range, from, to).await,
            Fault::Transfer { range } => self.transfer(range).await,
            Fault::Split { range } if self.awaits_changes => {
                let split = self.client.split_range(self.halves(range)[1].clone()).await;
                split.map(drop).map_err(|error| error.to_string())
            }
            Fault::Split { range } => self.begin(Goal::Split(self.halves(range)[1].clone())).await,
            Fault::Merge { range } => self.begin(Goal::Merge(self.halves(range)[1].clone())).await,
            Fault::SwitchMode { range } => self.switch_mode(range).await,
            _ => Ok(()),
        }
    }

    pub(super) async fn drain(&self, node: u16, is_drained: bool) -> Result<(), String> {
        let change = Change::Drain { node: NodeId(node), is_drained };
        self.retry(async || self.send(&change).await).await
    }

    async fn find(&self, name: Node) -> Result<NodeId, String> {
        let range = match name {
            Node::Number(number) => return Ok(NodeId(number)),
            Node::LeaderOf(range) | Node::FollowerOf(range) => range,
        };
        self.retry(async || {
            let known = self.descriptor(range).await?;
            let leader = leader(&survey(&self.client, &known.members).await, known.range);
            let leader = leader.ok_or_else(|| format!("r{range} has no leader"))?;
            let wants_leader = name == Node::LeaderOf(range);
            let mut nodes = known.members.iter().map(|member| member.node);
            let found = nodes.rfind(|node| (*node == leader) == wants_leader);
            Ok(found.ok_or_else(|| format!("r{range} has only one member"))?)
        })
        .await
    }

    async fn move_replica(
        &self,
        range: u16,
        from: Option<Node>,
        to: Option<Node>,
    ) -> Result<(), String> {
        let from = self.find(from.unwrap_or(Node::LeaderOf(range))).await?;
        let before = self.retry(async || self.descriptor(range).await).await?.placement;
        let mut free = (0..self.nodes).map(NodeId).filter(|it| before.nodes().all(|on| on != *it));
        let to = match to {
            Some(name) => self.find(name).await?,
            None => free.next().ok_or("all nodes have a replica")?,
        };
        let placement = before.moved(from, to).ok_or_else(|| {
            format!("r{range} has no replica on {from}, or has one on {to} already")
        })?;
        self.retry(async || {
            let RangeDescriptor { range, version, .. } = self.descriptor(range).await?;
            self.send(&Change::Place { range, version, placement: placement.clone() }).await
        })
        .await
    }

    async fn switch_mode(&self, range: u16) -> Result<(), String> {
        let look = async || self.retry(async || self.descriptor(range).await).await;
        let known = look().await?;
        self.begin(Goal::Mode(known.bounds(), known.mode.other())).await?;
        while self.awaits_changes && look().await?.mode == known.mode {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    async fn transfer(&self, range: u16) -> Result<(), String> {
        let node = self.find(Node::FollowerOf(range)).await?;
        let known = self.retry(async || self.descriptor(range).await).await?;
        if known.mode == Mode::Chain {
            return self.begin(Goal::Head(known.bounds(), node)).await;
        }
        let to = PeerAddress { node, shard: known.shard() };
        self.retry(async || Ok(self.client.transfer_leadership(known.range, to).await?)).await
    }

    /// Takes the steps towards a goal, and does not wait for the last one to complete.
    async fn begin(&self, goal: Goal) -> Result<(), String> {
        let map = self.retry(async || self.map().await).await?;
        if goal.next_step(&map).map_err(|invalid| invalid.to_string())?.is_none() {
            return Err("the range is in that state already".to_owned());
        }
        self.retry(async || {
            let map = self.map().await?;
            let Some(step) = goal.next_step(&map)? else { return Ok(()) };
            let change = step.change.ok_or("another change of the range is in progress")?;
            self.send(&change).await?;
            match change {
                Change::Place { .. } => Err("the halves are still on different nodes".into()),
                _ => Ok(()),
            }
        })
        .await
    }

    fn halves(&self, range: u16) -> &[Bytes; 2] {
        &self.halves[usize::from(range - 1)]
    }

    async fn descriptor(&self, range: u16) -> Attempt<RangeDescriptor> {
        let map = self.map().await?;
        let known = match range {
            0 => map.get(RangeId::CONTROL).expect("each map has range 0"),
            _ => map.find(&self.halves(range)[0]),
        };
        Ok(known.clone())
    }

    async fn map(&self) -> Attempt<RangeMap> {
        Ok(self.client.internal().fetch_topology().await?.ranges)
    }

    async fn send(&self, change: &Change) -> Attempt<()> {
        Ok(self.client.internal().change_ranges(change).await?)
    }

    async fn retry<T>(&self, attempt: impl AsyncFn() -> Attempt<T>) -> Result<T, String> {
        let start = Instant::now();
        loop {
            match attempt().await {
                Err(_) if start.elapsed() < self.patience => tokio::time::sleep(RETRY_PAUSE).await,
                ended => return ended.map_err(|error| error.to_string()),
            }
        }
    }
}
