//! Load from several machines: `bench agent`, and `--agents`.

use clap::{Args, value_parser};
use palisade_bench::{Agent, Agents, Testbed, Trial, results::Run};
use palisade_load::Stop;
use serde_json::json;

use super::{target::Target, values::refuse};
use crate::{
    Failure,
    database::Access,
    failed,
    output::{Output, print_error},
    usage,
};

pub(super) const NEEDS_CLUSTER: &str = "agents need --connect HOST:PORT";

#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct AgentCount {
    /// Divide the clients and the rate with this many other machines, which run `bench agent`
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(u16).range(1..=100))]
    pub(crate) agents: Option<u16>,
}

impl AgentCount {
    /// Waits for the agents, if there are any and they can share the load.
    pub(crate) async fn reserve(
        self,
        testbed: &mut Testbed,
        prefix: &str,
        trial: &Trial,
    ) -> Result<(), Failure> {
        let Some(count) = self.agents else { return Ok(()) };
        refuse(testbed.is_embedded(), NEEDS_CLUSTER)?;
        if let Some(obstacle) = Agents::obstacle(trial) {
            return Err(usage(format!("agents can't share this load: {obstacle}")));
        }
        print_error(format_args!("waiting for `palisade bench agent` on other machines: {count}"));
        let agents = trial
            .stop
            .unless_requested(Agents::reserve(testbed.client(), prefix, count.into()))
            .await;
        testbed.set_agents(Some(agents.ok_or(Failure::Interrupted)?.map_err(failed)?)).await;
        Ok(())
    }
}

#[derive(Debug, Args)]
pub(super) struct AgentStep {
    #[command(flatten)]
    target: Target,
    #[command(flatten)]
    output: Output,
}

impl AgentStep {
    pub(super) async fn run(&self, stop: &Stop) -> Result<(), Failure> {
        let serve = async |testbed: &mut Testbed| {
            refuse(testbed.is_embedded(), NEEDS_CLUSTER)?;
            let agent =
                Agent::register(testbed.client(), self.target.prefix()).await.map_err(failed)?;
            let name = agent.name();
            self.output.result(
                format_args!("the agent {name} serves until Ctrl-C"),
                &json!({ "agent": name }),
            )?;
            let on_run = |Run { workload, ops_per_s, check, .. }: &Run| {
                print_error(format_args!("{workload}: {ops_per_s:.0} operations/s"));
                // A coordinator that fails does not report it.
                if check.failed() {
                    print_error(format_args!("consistency violation: {}", check.verdict));
                }
            };
            agent.serve(testbed, stop, on_run).await.map_err(failed)
        };
        self.target.with(Access::Read, serve).await
    }
}
