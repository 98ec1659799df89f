//! The process that runs a share of another machine's load. [`crate::agents`] has the protocol.

use palisade_client::{Client, Commit};
use palisade_load::Stop;

use crate::{
    agents::{
        messages::{Exchange, Job, ORDERS, Order, STATES, State},
        part::Part,
    },
    error::TrialError,
    results::Run,
    testbed::Testbed,
};

/// Runs the loads that any writer of its prefix orders.
#[derive(Debug)]
pub struct Agent {
    exchange: Exchange,
    name: String,
}

impl Agent {
    /// Offers this machine to the coordinators that have the same prefix.
    ///
    /// # Errors
    ///
    /// Returns [`TrialError::Client`] if the cluster does not answer, or refuses the write.
    pub async fn register(client: &Client, prefix: &str) -> Result<Self, TrialError> {
        let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
        let name = format!("{host}-{:08x}", rand::random::<u32>());
        let agent = Self { exchange: Exchange::open(client, prefix).await?, name };
        agent.report(&State::Idle).await?;
        Ok(agent)
    }

    /// Returns the name by which the errors of a coordinator refer to it.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Runs loads until a stop. `on_run` receives the share of this machine in each.
    ///
    /// # Errors
    ///
    /// The cluster does not answer. The errors of a load go to its coordinator instead.
    pub async fn serve(
        self,
        testbed: &mut Testbed,
        stop: &Stop,
        on_run: impl Fn(&Run),
    ) -> Result<(), TrialError> {
        while let Some(order) = stop.unless_requested(self.wait(|it| !is_idle(it))).await {
            let result = match order? {
                Some(Order::Run(job)) => self.run(testbed, *job, stop).await,
                _ => Err(stopped()),
            };
            result.iter().for_each(|part| on_run(&part.run));
            self.report(&State::Done(result.map(Box::new).map_err(|it| it.to_string()))).await?;
            if stop.unless_requested(self.wait(is_idle)).await.transpose()?.is_some() {
                self.report(&State::Idle).await?;
            }
        }
        self.exchange.close().await;
        Ok(())
    }

    async fn run(&self, testbed: &mut Testbed, job: Job, stop: &Stop) -> Result<Part, TrialError> {
        let ((trial, keys), prefix) = (job.into_trial(), &self.exchange.prefix);
        if !keys.are_under(prefix) {
            return Err(TrialError::Agents(format!(
                "its keys must begin with {prefix:?}: load them with --prefix"
            )));
        }
        let begin = Box::pin(async {
            self.report(&State::WarmedUp).await?;
            self.wait(|it| !matches!(it, Some(Order::Run(_)))).await.map(drop)
        });
        let cancelled = self.wait(|it| !matches!(it, Some(Order::Run(_) | Order::Measure)));
        let load = testbed.measure_here(&trial, &keys, begin, &async |_| {});
        let finished = trial.stop.request_after(stop.unless_requested(cancelled), load).await?;
        if trial.stop.is_requested() { Err(stopped()) } else { Ok(Part::of(finished)) }
    }

    async fn report(&self, state: &State) -> Result<(), TrialError> {
        let commit = self.exchange.add(Commit::new(), self.exchange.key(STATES, &self.name), state);
        Ok(self.exchange.client.commit(commit).await.map(drop)?)
    }

    async fn wait(&self, accepts: fn(&Option<Order>) -> bool) -> Result<Option<Order>, TrialError> {
        self.exchange.wait(self.exchange.key(ORDERS, &self.name), accepts).await
    }
}

fn is_idle(order: &Option<Order>) -> bool {
    matches!(order, None | Some(Order::Wait))
}

fn stopped() -> TrialError {
    TrialError::Agents("it was stopped, or has lost the cluster".to_owned())
}
