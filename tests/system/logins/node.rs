//! One node with TLS and one range, with its metrics and its audit log.

use std::{
    fs,
    net::SocketAddr,
    path::PathBuf,
    time::{Duration, Instant},
};

use bytes::Bytes;
use palisade_access::PolicyChange;
use palisade_client::Client;
use palisade_cluster::{Cluster, ClusterOptions, ModeConfig, free_ports};
use palisade_server::Config;
use palisade_wire::{AccessRole, Operation, RangeId, ReadKind, Refusal, Request, Token};
use serde_json::Value;

use crate::{
    metrics,
    support::{
        pause,
        raw::{Login, RawConnection},
        secure::{self, Grants},
    },
};

/// The range that holds all keys.
pub(crate) const RANGE: RangeId = RangeId(1);

pub(crate) struct Node {
    pub(crate) cluster: Cluster,
    pub(crate) admin: Client,
    pub(crate) data_dir: PathBuf,
    endpoint: SocketAddr,
}

impl Node {
    pub(crate) async fn start(configure: impl FnOnce(&mut Config)) -> Self {
        let (mode, split_keys) = (ModeConfig::Raft, Some(Vec::new()));
        let options = ClusterOptions { nodes: 1, shards: 1, mode, split_keys, ..secure::options() };
        let (mut cluster, mut data_dir) = (Cluster::prepare(options).unwrap(), PathBuf::new());
        let endpoint = SocketAddr::from(([127, 0, 0, 1], free_ports(1).unwrap()));
        cluster.change_config(0, |config| {
            (config.metrics_address, config.http.tls) = (Some(endpoint.into()), Some(false));
            data_dir.clone_from(&config.data_dir);
            configure(config);
        });
        cluster.start_node(0).unwrap();
        let admin = cluster.wait_until_serving().await.unwrap();
        Self { cluster, admin, data_dir, endpoint }
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.cluster.addresses()[0]
    }

    pub(crate) async fn token(&self, user: &str, grants: Grants<'_>) -> Token {
        secure::token(&self.cluster, &self.admin, user, grants).await
    }

    pub(crate) fn key(&self, role: AccessRole) -> Login {
        Login::Key(self.cluster.secret().unwrap().key(role))
    }

    pub(crate) async fn change(&self, change: PolicyChange) -> u64 {
        self.admin.internal().change_policy(vec![change]).await.unwrap()
    }

    pub(crate) fn open(&self, login: Login) -> Result<RawConnection, Refusal> {
        RawConnection::open(&self.cluster, self.address(), login)
    }

    /// Requests the key `big` until answers wait in the node: at least 32 MiB in all.
    pub(crate) async fn leave_answers_unread(&self, connection: &mut RawConnection) {
        self.admin.put("big", vec![7; 1 << 20]).await.unwrap();
        wait_until(|| {
            (0..32).for_each(|id| connection.send(&Request::new(id, get("big"))));
            self.metric("client_queued_bytes", "") > 0.0
        })
        .await;
    }

    /// Returns the sum of a metric over the series that contain `label`.
    pub(crate) fn metric(&self, name: &str, label: &str) -> f64 {
        metrics::sum(&metrics::get(self.endpoint, "/metrics").1, &format!("palisade_{name}"), label)
    }

    /// Counts the events of the audit log that have all of these fields.
    pub(crate) fn count_events(&self, fields: &Value) -> usize {
        let text = fs::read_to_string(self.data_dir.join("audit.log")).unwrap();
        let lines = text.split_inclusive('\n').filter(|line| line.ends_with('\n'));
        let events = lines.map(|line| serde_json::from_str::<Value>(line).unwrap());
        let fields = fields.as_object().unwrap();
        events.filter(|event| fields.iter().all(|(name, value)| event[name] == *value)).count()
    }

    pub(crate) async fn await_event(&self, fields: Value) {
        wait_until(|| self.count_events(&fields) > 0).await;
    }
}

pub(crate) fn get(key: impl Into<Bytes>) -> Operation {
    Operation::Get { range: RANGE, key: key.into(), kind: ReadKind::Latest }
}

/// Waits for a condition, but not until TCP ends a connection that is not read.
#[track_caller]
pub(crate) fn wait_until(mut holds: impl FnMut() -> bool) -> impl Future<Output = ()> {
    let (caller, start) = (std::panic::Location::caller(), Instant::now());
    async move {
        while !holds() {
            assert!(start.elapsed() < Duration::from_secs(15), "the wait at {caller} never ends");
            pause(Duration::from_millis(10)).await;
        }
    }
}
