//! Divides a load among this machine and its agents.

use std::time::Duration;

use futures_util::future::{LocalBoxFuture, try_join_all};
use palisade_client::{Client, ClientError, Commit, Expected};
use palisade_load::{Keys, Stop, Workload};

use super::{
    messages::{Exchange, Job, ORDERS, Order, STATES, State},
    part::Part,
};
use crate::{
    error::TrialError,
    trial::{Finished, Trial},
};

/// The time series of a longer run would make a large value.
const MAX_DURATION: Duration = Duration::from_hours(1);

/// The pause between two searches for agents.
const SEARCH_PAUSE: Duration = Duration::from_millis(200);

/// The agents that work for this process.
#[derive(Debug)]
pub struct Agents {
    exchange: Exchange,
    names: Vec<String>,
}

impl Agents {
    /// Returns the reason why a load can't be divided, if there is one.
    pub fn obstacle(trial: &Trial) -> Option<&'static str> {
        let is_numbered = matches!(trial.workload, Workload::Append | Workload::Large(_));
        if is_numbered || trial.tpcc.is_some() || trial.workload.inserts() {
            Some("one process must number the new rows of this workload")
        } else if trial.watches > 0 {
            Some("--watches needs one clock")
        } else if trial.operations.is_some() || trial.duration > MAX_DURATION {
            Some("its length must be given by --seconds, up to 3600")
        } else {
            None
        }
    }

    /// Waits without a limit until `count` agents under a prefix are free, and reserves them.
    ///
    /// # Errors
    ///
    /// Returns [`TrialError::Client`] if the cluster does not answer, or if `count` is 0.
    pub async fn reserve(client: &Client, prefix: &str, count: usize) -> Result<Self, TrialError> {
        let exchange = Exchange::open(client, prefix).await?;
        let states = exchange.key(STATES, "");
        loop {
            // All in one commit: two coordinators with some each would wait forever.
            let (mut names, mut commit) = (Vec::new(), Commit::new());
            for row in client.scan_prefix(states.clone()).all().await? {
                let name = String::from_utf8_lossy(&row.key[states.len()..]).into_owned();
                let key = exchange.key(ORDERS, &name);
                if names.len() < count && client.get(&key).await?.is_none() {
                    commit = exchange.add(commit.expect(&key, Expected::Absent), key, &Order::Wait);
                    names.push(name);
                }
            }
            if names.len() == count {
                match client.commit(commit).await {
                    Ok(_) => return Ok(Self { exchange, names }),
                    Err(ClientError::ConditionFailed { .. }) => {}
                    Err(error) => return Err(error.into()),
                }
            }
            tokio::time::sleep(SEARCH_PAUSE).await;
        }
    }

    pub(crate) async fn release(self) {
        self.exchange.close().await;
    }

    /// Measures a trial on as many machines as get a client. Also after an error, it returns only
    /// when the agents have ended their loads, or can't be reached.
    pub(crate) async fn measure(
        &self,
        trial: &Trial,
        keys: &Keys,
        here: impl AsyncFnOnce(
            &Trial,
            &Keys,
            LocalBoxFuture<'_, Result<(), TrialError>>,
        ) -> Result<Finished, TrialError>,
    ) -> Result<Finished, TrialError> {
        let shares = trial.rate.unwrap_or(u64::MAX).min(trial.clients.into()) as usize;
        let names = &self.names[..self.names.len().min(shares - 1)];
        let share = |machine| share_of(trial, keys, machine, names.len() as u32 + 1);
        self.wait(names, |it| matches!(it, None | Some(State::Idle))).await?;
        let run = |machine| {
            let (trial, keys) = share(machine);
            Order::Run(Box::new(Job::new(&trial, keys)))
        };
        self.order(names, run).await?;
        let begin = Box::pin(async {
            let states = self.wait(names, |it| !matches!(it, Some(State::Idle))).await?;
            names
                .iter()
                .zip(states)
                .try_for_each(|(name, state)| part_of(name, state).map(drop))?;
            self.order(names, |_| Order::Measure).await
        });
        let (own, own_keys) = share(0);
        let mut failure = None;
        let cause = async { failure = trial.stop.unless_requested(self.failure(names)).await };
        let finished = own.stop.request_after(cause, here(&own, &own_keys, begin)).await;
        let finished = failure.map_or(finished, Err);
        let states = self.finish(names, finished.is_err() || trial.stop.is_requested()).await;
        let mut sum = finished?;
        for (name, state) in names.iter().zip(states?) {
            part_of(name, state)?.expect("it is done").add_to(name, &mut sum);
        }
        Ok(sum)
    }

    /// Waits until each agent is done or dead, and returns those states.
    async fn finish(
        &self,
        names: &[String],
        is_early: bool,
    ) -> Result<Vec<Option<State>>, TrialError> {
        if is_early {
            self.order(names, |_| Order::Stop).await?;
        }
        let states = self.wait(names, |it| matches!(it, None | Some(State::Done(_)))).await?;
        self.order(names, |_| Order::Wait).await?;
        Ok(states)
    }

    /// Waits until an agent fails.
    async fn failure(&self, names: &[String]) -> TrialError {
        let each = names.iter().map(async |name| {
            let has_failed = |it: &_| matches!(it, None | Some(State::Done(Err(_))));
            part_of(name, self.exchange.wait(self.exchange.key(STATES, name), has_failed).await?)
        });
        match try_join_all(each).await {
            Err(error) => error,
            Ok(_) => std::future::pending().await,
        }
    }

    /// Writes the orders of the machines from 1 on, in one commit.
    async fn order(
        &self,
        names: &[String],
        order: impl Fn(u32) -> Order,
    ) -> Result<(), TrialError> {
        let commit = names.iter().zip(1..).fold(Commit::new(), |commit, (name, machine)| {
            self.exchange.add(commit, self.exchange.key(ORDERS, name), &order(machine))
        });
        if !names.is_empty() {
            self.exchange.client.commit(commit).await?;
        }
        Ok(())
    }

    async fn wait(
        &self,
        names: &[String],
        accepts: fn(&Option<State>) -> bool,
    ) -> Result<Vec<Option<State>>, TrialError> {
        let keys = names.iter().map(|name| self.exchange.key(STATES, name));
        try_join_all(keys.map(|key| self.exchange.wait(key, accepts))).await
    }
}

/// Returns the figures of an agent if it is done. Fails if it has failed or is dead.
fn part_of(name: &str, state: Option<State>) -> Result<Option<Part>, TrialError> {
    let cause = match state {
        Some(State::Done(Ok(part))) => return Ok(Some(*part)),
        Some(State::Idle | State::WarmedUp) => return Ok(None),
        Some(State::Done(Err(cause))) => cause.replace(char::is_control, " "),
        None => {
            "it has ended, or does not reach the cluster. Its last writes may remain".to_owned()
        }
    };
    Err(TrialError::Agents(format!("the agent {name:?} has failed: {cause}")))
}

/// Returns the load of one machine. A history needs one clock, so it gets keys of its own.
fn share_of(trial: &Trial, keys: &Keys, machine: u32, machines: u32) -> (Trial, Keys) {
    let divide = |all: u64| (all + u64::from(machine)) / u64::from(machines);
    let share = Trial {
        clients: divide(trial.clients.into()) as u32,
        rate: trial.rate.map(divide),
        // Repeats change the lowest bits, and clients those from 32 on.
        seed: trial.seed ^ (u64::from(machine) << 52),
        // The failure of an agent stops the load, and is no interruption of the command.
        stop: Stop::default(),
        ..trial.clone()
    };
    (
        share,
        if trial.records_keys() {
            keys.clone().of_machine(machine, machines)
        } else {
            keys.clone()
        },
    )
}
