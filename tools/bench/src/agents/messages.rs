//! The values that a coordinator and its agents exchange, as JSON.

use std::time::Duration;

use palisade_client::{Client, Commit, CommitProtocol, Lease, Prefix};
use palisade_load::{Keys, Tuning, Workload};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::part::Part;
use crate::{error::TrialError, trial::Trial};

pub(crate) const ORDERS: &str = "order";
pub(crate) const STATES: &str = "state";

/// The time after which a dead process is noticed.
const LEASE_TTL: Duration = Duration::from_secs(10);

#[derive(Serialize, Deserialize)]
pub(crate) enum Order {
    Wait,
    Run(Box<Job>),
    Measure,
    /// Ends a run early.
    Stop,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum State {
    Idle,
    WarmedUp,
    Done(Result<Box<Part>, String>),
}

/// The fields of a [`Trial`] that an agent needs.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Job {
    keys: Keys,
    workload: Workload,
    tuning: Tuning,
    is_classic: bool,
    clients: u32,
    threads: Option<u32>,
    rate: Option<u64>,
    timeout: Option<Duration>,
    value_bytes: usize,
    warm_up: Duration,
    duration: Duration,
    seed: u64,
    record: bool,
}

impl Job {
    pub(super) fn new(trial: &Trial, keys: Keys) -> Self {
        Self {
            keys,
            is_classic: trial.protocol == CommitProtocol::Classic,
            workload: trial.workload,
            tuning: trial.tuning,
            clients: trial.clients,
            threads: trial.threads,
            rate: trial.rate,
            timeout: trial.timeout,
            value_bytes: trial.value_bytes,
            warm_up: trial.warm_up,
            duration: trial.duration,
            seed: trial.seed,
            record: trial.record,
        }
    }

    pub(crate) fn into_trial(self) -> (Trial, Keys) {
        let trial = Trial {
            protocol: if self.is_classic {
                CommitProtocol::Classic
            } else {
                CommitProtocol::Parallel
            },
            workload: self.workload,
            tuning: self.tuning,
            clients: self.clients,
            threads: self.threads,
            rate: self.rate,
            timeout: self.timeout,
            value_bytes: self.value_bytes,
            warm_up: self.warm_up,
            duration: self.duration,
            seed: self.seed,
            record: self.record,
            ..Trial::default()
        };
        (trial, self.keys)
    }
}

/// One process's access to the orders and states under a prefix.
#[derive(Debug)]
pub(crate) struct Exchange {
    pub(crate) client: Client,
    pub(crate) prefix: String,
    lease: Lease,
}

impl Exchange {
    pub(crate) async fn open(client: &Client, prefix: &str) -> Result<Self, TrialError> {
        Ok(Self {
            lease: client.lease(LEASE_TTL).await?,
            client: client.clone(),
            prefix: prefix.to_owned(),
        })
    }

    /// Deletes the messages of this process. If that fails, they expire.
    pub(crate) async fn close(self) {
        _ = self.lease.revoke().await;
    }

    pub(crate) fn key(&self, kind: &str, agent: &str) -> String {
        format!("{}palisade-agents/{kind}/{agent}", self.prefix)
    }

    /// Adds the write of a message to a commit.
    pub(crate) fn add(&self, commit: Commit, key: String, message: &impl Serialize) -> Commit {
        commit.put_expiring(
            key,
            serde_json::to_vec(message).expect("a message always encodes"),
            &self.lease,
        )
    }

    /// Waits until `accepts` holds for the message at a key, and returns that.
    pub(crate) async fn wait<T: DeserializeOwned>(
        &self,
        key: String,
        accepts: fn(&Option<T>) -> bool,
    ) -> Result<Option<T>, TrialError> {
        let mut watch = self.client.watch(Prefix(key.clone())).await?;
        loop {
            let message = self.client.get(&key).await?.map(|it| serde_json::from_slice(&it.value));
            let message = message.transpose().map_err(|error| {
                TrialError::Agents(format!("run one release on all machines: {key:?}: {error}"))
            })?;
            if accepts(&message) {
                return Ok(message);
            }
            let expired = "this process was cut off for so long that its lease has ended";
            tokio::select! {
                changes = watch.next_changes() => drop(changes?),
                () = self.lease.ended() => return Err(TrialError::Agents(expired.to_owned())),
            }
        }
    }
}
