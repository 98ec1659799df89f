//! Three members of etcd.

use std::{ops::Range, path::Path, process::Command, sync::Arc};

use anyhow::Context;
use bytes::Bytes;
use etcd_client::{
    Client, Compare, CompareOp, GetOptions, GetResponse, KvClient, Txn, TxnOp, TxnOpResponse,
};
use palisade_bench::{Peer, Trial, results::Run};
use palisade_cluster::{CpuMeter, free_ports};
use palisade_load::{Cause, Database, Store};
use rustix::process::Signal;

use super::processes::Processes;
use crate::contest::Running;

/// etcd keeps all revisions, and its default quota of 2 GiB could end a long series of runs.
const QUOTA_BYTES: u64 = 8 << 30;

pub(super) struct Etcd {
    leader: Arc<Leader>,
    peer: Peer,
    processes: Processes,
}

impl Etcd {
    pub(super) async fn start(dir: &Path, trial: &Trial) -> anyhow::Result<Self> {
        let ports = free_ports(6).context("no six ports are free")?;
        let url = |at: u16| format!("http://127.0.0.1:{}", ports + at);
        let members = [0, 1, 2].map(|node| format!("{node}={}", url(node + 3))).join(",");
        let mut processes = Processes::new(dir, Signal::KILL);
        for node in 0..3 {
            let mut command = Command::new("etcd");
            // Only an argument or a variable can turn its syncs off.
            command.env_remove("ETCD_UNSAFE_NO_FSYNC").env_remove("ETCD_CONFIG_FILE");
            command.args(["--name", &node.to_string(), "--logger", "zap", "--log-level", "error"]);
            command.arg("--data-dir").arg(dir.join(node.to_string()));
            command.args(["--quota-backend-bytes", &QUOTA_BYTES.to_string()]);
            command.args(["--listen-client-urls", &url(node)]);
            command.args(["--advertise-client-urls", &url(node)]);
            command.args(["--listen-peer-urls", &url(node + 3)]);
            command.args(["--initial-advertise-peer-urls", &url(node + 3)]);
            command.args(["--initial-cluster", &members]);
            processes.add(command)?;
        }
        let leader = processes.wait_for(async || Leader::among([0, 1, 2].map(url)).await).await?;
        // Earlier ones copy their buffer for each read after the rows are loaded.
        let version: Vec<u32> = leader.version.split('.').flat_map(str::parse).collect();
        anyhow::ensure!(version >= vec![3, 5], "etcd {} is older than 3.5", leader.version);
        let peer = processes.peer("etcd");
        peer.load(&leader, trial).await?;
        Ok(Self { leader: Arc::new(leader), peer, processes })
    }

    pub(super) fn leader_url(&self) -> &str {
        &self.leader.url
    }

    pub(super) fn version(&self) -> &str {
        &self.leader.version
    }

    pub(super) fn cpu_meter(&self) -> CpuMeter {
        self.processes.cpu_meter()
    }
}

impl Running for Etcd {
    fn settings(&self) -> String {
        format!(
            "Version {}. Raft on three members, of which two sync each write. Reads are \
             linearizable. A transaction compares the revisions of its reads, and retries. \
             Clients connect to the leader, which batches their writes. A scan counts all keys \
             up to the end of its span, also beyond its limit.",
            self.leader.version
        )
    }

    async fn measure(&mut self, trial: &Trial) -> anyhow::Result<Run> {
        Ok(self.peer.measure(self.leader.clone(), trial).await?)
    }
}

struct Leader {
    url: String,
    version: String,
}

impl Leader {
    /// Returns the leader, if all members answer.
    async fn among(urls: [String; 3]) -> anyhow::Result<Self> {
        let mut leader = None;
        for url in urls {
            let status = Client::connect([&url], None).await?.status().await?;
            if status.header().is_some_and(|header| header.member_id() == status.leader()) {
                leader = Some(Self { url, version: status.version().to_owned() });
            }
        }
        leader.context("no member leads")
    }
}

impl Database for Leader {
    type Store = Session;

    async fn connect(&self) -> Result<Session, Cause> {
        Ok(Session { client: Client::connect([&self.url], None).await?.kv_client() })
    }

    async fn connect_shared(&self) -> Result<Option<Box<dyn Fn() -> Session>>, Cause> {
        let session = self.connect().await?;
        Ok(Some(Box::new(move || session.clone())))
    }
}

#[derive(Clone)]
struct Session {
    client: KvClient,
}

impl Store for Session {
    async fn get(&mut self, key: Bytes) -> Result<Option<Bytes>, Cause> {
        Ok(value(&self.client.get(key, None).await?))
    }

    async fn get_many(&mut self, keys: Vec<Bytes>) -> Result<Vec<Option<Bytes>>, Cause> {
        let gets: Vec<_> = keys.into_iter().map(|key| TxnOp::get(key, None)).collect();
        let responses = self.client.txn(Txn::new().and_then(gets)).await?.op_responses();
        let values = responses.iter().map(|response| match response {
            TxnOpResponse::Get(found) => Ok(value(found)),
            other => Err(format!("etcd answers a get with {other:?}").into()),
        });
        values.collect()
    }

    async fn put(&mut self, key: Bytes, value: Bytes) -> Result<(), Cause> {
        self.client.put(key, value, None).await?;
        Ok(())
    }

    async fn put_many(&mut self, rows: Vec<(Bytes, Bytes)>) -> Result<(), Cause> {
        self.client.txn(Txn::new().and_then(puts(rows))).await?;
        Ok(())
    }

    async fn scan(&mut self, span: Range<Bytes>, limit: u32) -> Result<usize, Cause> {
        let options = GetOptions::new().with_range(span.end).with_limit(limit.into());
        Ok(self.client.get(span.start, Some(options)).await?.kvs().len())
    }

    async fn update(
        &mut self,
        keys: &[Bytes],
        change: impl Fn(&[Option<Bytes>]) -> Vec<(Bytes, Bytes)>,
        aborts: &mut u32,
    ) -> Result<(), Cause> {
        loop {
            let (mut values, mut unchanged) = (Vec::new(), Vec::new());
            for key in keys {
                let found = self.client.get(&key[..], None).await?;
                let revision = found.kvs().first().map_or(0, |row| row.mod_revision());
                unchanged.push(Compare::mod_revision(&key[..], CompareOp::Equal, revision));
                values.push(value(&found));
            }
            let commit = Txn::new().when(unchanged).and_then(puts(change(&values)));
            if self.client.txn(commit).await?.succeeded() {
                return Ok(());
            }
            *aborts += 1;
        }
    }
}

fn value(found: &GetResponse) -> Option<Bytes> {
    found.kvs().first().map(|row| Bytes::copy_from_slice(row.value()))
}

fn puts(rows: Vec<(Bytes, Bytes)>) -> Vec<TxnOp> {
    rows.into_iter().map(|(key, value)| TxnOp::put(key, value, None)).collect()
}
