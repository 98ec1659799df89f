//! The watches and the Lock service of etcd.
//!
//! All clients connect to the leader, which saves them a hop. The watches of a connection share
//! one stream, as in etcd's own client.

use std::convert::Infallible;

use anyhow::Context;
use etcd_client::{
    Client, KvClient, LockClient, LockOptions, WatchOptions, WatchResponse, WatchStream,
};

use super::service::{Connection, Contender, Delivery, Receiver, Service, Watches};
use crate::clusters::etcd::Etcd;

/// A lease outlasts any run, so etcd is spared the renewals.
const LEASE_TTL_S: i64 = 24 * 3_600;

impl Service for Etcd {
    type Connection = Link;

    async fn connect(&self) -> anyhow::Result<Link> {
        let client = Client::connect([self.leader_url()], None).await?;
        Ok(Link { keys: client.kv_client(), client })
    }

    fn cpu_us(&self) -> u64 {
        self.cpu_meter().cpu_us().iter().sum()
    }
}

pub(super) struct Link {
    client: Client,
    keys: KvClient,
}

impl Connection for Link {
    type Watches = Stream;
    type Contender = Session;

    async fn put(&self, key: String, value: Vec<u8>) -> anyhow::Result<()> {
        self.keys.clone().put(key, value, None).await?;
        Ok(())
    }

    async fn watch(&self, prefixes: Vec<String>) -> anyhow::Result<Stream> {
        // A watcher that lags receives up to 1,000 revisions in one message.
        let mut client = self.client.watch_client().max_decoding_message_size(usize::MAX);
        let options = || Some(WatchOptions::new().with_prefix());
        let mut prefixes = prefixes.into_iter();
        let first = prefixes.next().context("there is no prefix to watch")?;
        let mut stream = Stream(client.watch(first, options()).await?);
        stream.confirm(0).await?;
        for (id, prefix) in (1..).zip(prefixes) {
            stream.0.watch(prefix, options()).await?;
            stream.confirm(id).await?;
        }
        Ok(stream)
    }

    async fn contender(&self, name: &str) -> anyhow::Result<Session> {
        let lease = self.client.lease_client().grant(LEASE_TTL_S, None).await?.id();
        Ok(Session { locks: self.client.lock_client(), name: name.to_owned(), lease })
    }
}

/// A stream of watches, whose ids count from 0.
pub(super) struct Stream(WatchStream);

impl Stream {
    async fn next(&mut self) -> anyhow::Result<WatchResponse> {
        let response = self.0.message().await?.context("etcd has closed the watches")?;
        anyhow::ensure!(!response.canceled(), "etcd cancels a watch: {}", response.cancel_reason());
        Ok(response)
    }

    async fn confirm(&mut self, id: i64) -> anyhow::Result<()> {
        let response = self.next().await?;
        anyhow::ensure!(
            response.created() && response.watch_id() == id,
            "no watch {id} is created"
        );
        Ok(())
    }
}

impl Watches for Stream {
    async fn follow(mut self, receiver: Receiver) -> anyhow::Result<Infallible> {
        loop {
            let response = self.next().await?;
            let watch = usize::try_from(response.watch_id())?;
            for event in response.events() {
                let row = event.kv().context("an event has no key")?;
                let version = u64::try_from(row.mod_revision())?;
                receiver(Delivery { watch, version, value: row.value() })?;
            }
        }
    }
}

pub(super) struct Session {
    locks: LockClient,
    name: String,
    lease: i64,
}

impl Contender for Session {
    /// The key of the holder.
    type Guard = Vec<u8>;

    async fn acquire(&mut self) -> anyhow::Result<Vec<u8>> {
        let options = LockOptions::new().with_lease(self.lease);
        Ok(self.locks.lock(self.name.as_str(), Some(options)).await?.key().to_vec())
    }

    async fn release(&mut self, key: Vec<u8>) -> anyhow::Result<()> {
        self.locks.unlock(key).await?;
        Ok(())
    }
}
