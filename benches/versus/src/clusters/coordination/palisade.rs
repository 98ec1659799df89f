//! The watches and the lock recipe of Palisade.

use std::{convert::Infallible, net::SocketAddr, time::Duration};

use anyhow::Context;
use futures_util::{StreamExt, TryStreamExt, stream};
use palisade::{
    Client, ClientError, ClientOptions, DataChange, Prefix, Watch,
    recipes::{
        SharedLease,
        lock::{Lock, LockGuard},
    },
};
use palisade_cluster::CpuMeter;
use tokio::task::JoinSet;

use super::service::{Connection, Contender, Delivery, Receiver, Service, Watches};
use crate::clusters::palisade::Palisade;

/// Watches that are being opened at a time.
const OPENING_WATCHES: usize = 64;

/// The default of `palisade lock`.
const LEASE_TTL: Duration = Duration::from_secs(10);

pub(super) struct Nodes {
    addresses: Vec<SocketAddr>,
    meter: CpuMeter,
    _running: Palisade,
}

impl Nodes {
    pub(super) fn new(mut running: Palisade) -> anyhow::Result<Self> {
        let cluster = running.cluster().context("Palisade has no processes")?;
        Ok(Self { addresses: cluster.addresses(), meter: cluster.cpu_meter(), _running: running })
    }
}

impl Service for Nodes {
    type Connection = Client;

    async fn connect(&self) -> anyhow::Result<Client> {
        Ok(Client::connect_local(&self.addresses, ClientOptions::default()).await?)
    }

    fn cpu_us(&self) -> u64 {
        self.meter.cpu_us().iter().sum()
    }
}

impl Connection for Client {
    type Watches = Vec<Watch>;
    type Contender = Session;

    async fn put(&self, key: String, value: Vec<u8>) -> anyhow::Result<()> {
        Client::put(self, key, value).await?;
        Ok(())
    }

    async fn watch(&self, prefixes: Vec<String>) -> anyhow::Result<Vec<Watch>> {
        let watches = stream::iter(prefixes).map(|prefix| Client::watch(self, Prefix(prefix)));
        Ok(watches.buffered(OPENING_WATCHES).try_collect().await?)
    }

    async fn contender(&self, name: &str) -> anyhow::Result<Session> {
        Ok(Session { lock: Lock::new(self, name)?, lease: self.lease(LEASE_TTL).await?.into() })
    }
}

impl Watches for Vec<Watch> {
    /// Gives each watch a task.
    async fn follow(self, receiver: Receiver) -> anyhow::Result<Infallible> {
        let mut tasks = JoinSet::new();
        for (position, watch) in self.into_iter().enumerate() {
            tasks.spawn_local(follow_one(position, watch, receiver.clone()));
        }
        tasks.join_next().await.context("there is no watch")??
    }
}

async fn follow_one(
    position: usize,
    mut watch: Watch,
    receiver: Receiver,
) -> anyhow::Result<Infallible> {
    loop {
        let events = match watch.next_changes().await {
            Err(ClientError::Deadline { .. }) => continue,
            events => events?,
        };
        for event in &events {
            let DataChange::Put { value, .. } = &event.change else {
                anyhow::bail!("a watch delivers a delete");
            };
            receiver(Delivery { watch: position, version: event.commit_ts.to_bits(), value })?;
        }
    }
}

pub(super) struct Session {
    lock: Lock,
    lease: SharedLease,
}

impl Contender for Session {
    type Guard = LockGuard;

    async fn acquire(&mut self) -> anyhow::Result<LockGuard> {
        Ok(self.lock.acquire(&self.lease).await?)
    }

    async fn release(&mut self, guard: LockGuard) -> anyhow::Result<()> {
        Ok(guard.release().await?)
    }
}
