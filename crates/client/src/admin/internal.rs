//! The calls for the program, the backups and the tools, which are no part of the public API.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::future::try_join_all;
use palisade_clock::Timestamp;
use palisade_map::{Change, Goal, NodeAddress, Topology};
use palisade_router::Call;
use palisade_wire::{ClusterVersion, NodeStatus, Outcome, PeerAddress, ShardId, ShardStatus};

use crate::{
    Client, ClientError, FirstRenewal, ReadLease, Simulation, admin::goals, error::unexpected,
};

/// The administrative calls of a [`Client`], with the types of `palisade-wire` and
/// `palisade-map`. Those change with each release, so this is no part of the public API.
///
/// Each call has the results and errors of the client's call of the same name.
#[derive(Clone, Copy, Debug)]
pub struct InternalClient<'a>(pub(crate) &'a Client);

impl Client {
    /// Returns the administrative calls with internal types. No part of the public API.
    #[doc(hidden)]
    pub fn internal(&self) -> InternalClient<'_> {
        InternalClient(self)
    }
}

#[expect(clippy::missing_errors_doc, reason = "as for `Client`")]
impl InternalClient<'_> {
    /// Waits until the first try to connect to each shard has ended. Before that, a live shard may
    /// count as down. With a silent node, that takes some seconds.
    pub async fn wait_until_dialed(self) {
        #[cfg(feature = "remote")]
        if let Some(remote) = self.0.transport.remote() {
            // Nothing is sent: the channel closes.
            let _ = remote.dialed.clone().changed().await;
        }
    }

    /// Returns a client whose small commits a full database takes, also if they write values. Use
    /// it only for the steps of a call that removes data.
    pub fn making_room(self) -> Client {
        Client { makes_room: true, ..self.0.clone() }
    }

    /// Returns a client whose reads and commits fail with [`ClientError::Restored`] once a restore
    /// has ended after a timestamp, at which the caller has read or written. Before cluster version
    /// 22, they go on.
    pub fn bound_to(self, bound_ts: Timestamp) -> Client {
        let earliest_ts = self.0.bound_ts.map_or(bound_ts, |own_ts| own_ts.min(bound_ts));
        Client { bound_ts: Some(earliest_ts), ..self.0.clone() }
    }

    /// Returns true if the database runs in this process, and so has no users.
    pub fn is_embedded(self) -> bool {
        self.0.transport.is_in_process()
    }

    /// Returns the state that the clones share. It does not keep the client open.
    pub fn state(self) -> Arc<crate::ClientState> {
        self.0.state.clone()
    }

    /// Returns the simulation in which the client runs, or `None` on a real machine.
    pub fn simulation(self) -> Option<Arc<dyn Simulation>> {
        self.0.state.environment.simulation().cloned()
    }

    /// Waits by the client's clock, which in a simulation is not the machine's.
    pub async fn sleep(self, duration: Duration) {
        self.0.state.environment.sleep(duration).await;
    }

    /// Counts a use of a key, and returns the client's read lease on it.
    pub async fn read_lease(self, key: &Bytes) -> Option<ReadLease> {
        self.0.read_lease(key, None).await
    }

    /// Returns the same client, which gives a read lease back when a writer waits for it. While it
    /// has leases, a thread awaits their recalls. Its calls must not block their thread.
    #[must_use]
    pub fn giving_leases_back(self) -> Client {
        Client { gives_leases_back: true, ..self.0.clone() }
    }

    /// Returns the version of the cluster. One below 21 is requested again in each call.
    pub async fn cluster_version(self) -> Result<ClusterVersion, ClientError> {
        self.0.learn_version().await?;
        Ok(self.0.known_version())
    }

    /// Returns true if the cluster has reached a version. Until it has, each call asks for that.
    pub async fn has_version(self, version: ClusterVersion) -> Result<bool, ClientError> {
        if self.0.known_version() < version {
            self.0.request_version().await?;
        }
        Ok(self.0.known_version() >= version)
    }

    /// Keeps the read lease in the answer to a request that the caller has made itself.
    pub fn add_read_lease(self, key: &[u8], answer: &Outcome) {
        let (cache, now) = (&self.0.state.read_leases, self.0.now());
        cache.count_use(key, now);
        cache.insert(key, answer, now, None);
    }

    /// Returns true if the connections use TLS.
    #[cfg(feature = "remote")]
    pub fn uses_tls(self) -> bool {
        self.0.transport.remote().is_some_and(|remote| remote.dialer.access.tls.is_some())
    }

    /// Keeps an open snapshot at `at_ts` readable beyond `max_snapshot_age_s`, until the returned
    /// guard is dropped. Nodes with a program of version 19 keep their limit.
    #[must_use]
    pub fn protect_backup(self, at_ts: Timestamp) -> impl Send + Sync + use<> {
        let open = self.0.state.backups.open(at_ts);
        self.0.transport.snapshot_opened(FirstRenewal::AtOnce);
        open
    }

    /// Returns a topology in its released type, which has IP addresses instead of names.
    pub(crate) fn released(self, topology: Topology) -> crate::Topology {
        #[cfg(feature = "remote")]
        if let Some(remote) = self.0.transport.remote() {
            let mut topology = topology;
            topology.replace_names(|host| remote.dialer.resolver.last_ip(host));
            return crate::Topology::of(topology);
        }
        crate::Topology::of(topology)
    }

    /// See [`Client::topology`].
    pub async fn topology(self) -> Result<Topology, ClientError> {
        self.topology_of(Call::Topology).await
    }

    /// See [`Client::fetch_topology`].
    pub async fn fetch_topology(self) -> Result<Topology, ClientError> {
        self.topology_of(Call::FetchTopology).await
    }

    /// Returns a topology with every change that was committed before the call. The client's later
    /// topologies have them too. Fails like [`Client::change_ranges`], and changes nothing.
    pub async fn confirm_topology(self) -> Result<Topology, ClientError> {
        // An embedded database replays range 0 before it serves.
        let is_current = self.0.transport.is_in_process();
        self.topology_of(if is_current { Call::FetchTopology } else { Call::ConfirmTopology }).await
    }

    async fn topology_of(self, call: Call) -> Result<Topology, ClientError> {
        match self.0.call(call).await? {
            Outcome::RangeMap(bytes) => Topology::from_bytes(&bytes)
                .map_err(|error| ClientError::Protocol(error.to_string())),
            other => Err(unexpected(&other)),
        }
    }

    /// See [`Client::shard_status`].
    pub async fn shard_status(self, at: PeerAddress) -> Result<ShardStatus, ClientError> {
        match self.0.call(Call::Status(at)).await? {
            Outcome::Status(bytes) => ShardStatus::from_bytes(&bytes)
                .map_err(|error| ClientError::Protocol(error.to_string())),
            other => Err(unexpected(&other)),
        }
    }

    /// See [`Client::status`].
    pub async fn status(self) -> Result<Vec<NodeStatus>, ClientError> {
        Ok(self.cluster_status().await?.1)
    }

    /// See [`Client::cluster_status`].
    pub async fn cluster_status(self) -> Result<(Topology, Vec<NodeStatus>), ClientError> {
        // Nodes may have been added. If no shard answers, none of those below will.
        let topology = match self.fetch_topology().await {
            Err(ClientError::Deadline { .. }) => self.topology().await?,
            fetched => fetched?,
        };
        // All at once, so that the waits for silent nodes do not add up.
        let nodes = try_join_all(topology.nodes.iter().map(|node| self.node_status(node))).await?;
        Ok((topology, nodes.into_iter().flatten().collect()))
    }

    /// Returns the status of a node, or `None` if one of its shards does not answer.
    async fn node_status(self, address: &NodeAddress) -> Result<Option<NodeStatus>, ClientError> {
        let node = address.node;
        let count = u16::try_from(address.client.len()).expect("shards are numbered by u16");
        let ask = |shard| self.shard_status(PeerAddress { node, shard: ShardId(shard) });
        match try_join_all((0..count).map(ask)).await {
            Ok(shards) => Ok(Some(NodeStatus { node, shards })),
            Err(ClientError::NodeDown | ClientError::Deadline { .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Changes the range map until it has reached a goal, like [`Client::split_range`].
    pub async fn reach(self, goal: &Goal) -> Result<(), ClientError> {
        goals::reach(self.0, goal).await
    }

    /// See [`Client::change_ranges`].
    pub async fn change_ranges(self, change: &Change) -> Result<(), ClientError> {
        match self.0.call(Call::Control(change.to_bytes())).await? {
            Outcome::ControlDone => Ok(()),
            other => Err(unexpected(&other)),
        }
    }
}
