//! `palisade recover`: continues a cluster whose majority is lost for good.

use std::{
    io::{self, IsTerminal},
    time::{Duration, Instant},
};

use clap::Args;
use palisade_backup::Dated;
use palisade_client::{
    Client, ClientError, Refusal, Rejection,
    upgrade::{ask_at, endpoint_of},
};
use palisade_control::{
    Inventory, Loss, RECOVERY_PAUSE_US, RangePlan, Recovery, RecoveryCall, RecoveryError,
    RecoveryPlan, RecoveryRequest,
};
use palisade_map::Topology;
use palisade_wire::{NodeId, PeerAddress, RangeId, ShardId};
use serde_json::json;

use crate::{
    Failure,
    connection::Connection,
    escape::escape,
    failed, ids,
    output::{Output, print_error},
};

/// How long the survivors may take to halt and resume.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Further time for each MiB of the ranges' first keys, which every round carries.
const TIMEOUT_PER_MIB: Duration = Duration::from_secs(30);

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Numbers of the nodes that are lost for good, comma-separated. All others must run
    #[arg(long, value_delimiter = ',', value_parser = ids::node, required = true)]
    lost: Vec<u16>,
    /// Carry out the plan without a prompt
    #[arg(long)]
    yes: bool,
    /// Let ranges without any surviving replica come back empty
    #[arg(long)]
    accept_empty: bool,
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

pub(crate) async fn run(arguments: Arguments) -> Result<(), Failure> {
    let Arguments { lost, yes, accept_empty, connection, output } = arguments;
    let lost: Vec<_> = lost.into_iter().map(NodeId).collect();
    let client = connection.open().await?;
    let topology = client.internal().topology().await.map_err(failed)?;
    let cluster = Cluster { topology, client, lost };
    let Some(plan) = cluster.plan().await? else {
        let text = "nothing to recover: these nodes are removed already";
        return output.result(text, &json!({ "type": "result", "changed": false }));
    };
    print_plan(&plan, output)?;
    let is_emptied = |range: &RangePlan| {
        range.loss == Loss::Everything && range.descriptor.range != RangeId::CONTROL
    };
    if plan.ranges().iter().any(is_emptied) && !accept_empty {
        return Err(failed(
            "nothing was changed: some ranges have no surviving replica. Add --accept-empty to let \
             them come back without their rows",
        ));
    }
    if !yes && !is_confirmed().await? {
        return Err(failed("nothing was changed: confirm the plan at a terminal, or with --yes"));
    }
    let mut recovery = Recovery::new(plan);
    let carried_out = cluster.carry_out(&mut recovery).await;
    for range in recovery.additions() {
        output.step(format_args!("found since the plan was printed:"))?;
        print_range(range, output)?;
    }
    carried_out.map_err(|cause| {
        failed(format!(
            "the recovery is not complete: {cause}. Ranges may be halted until you repeat the \
             command"
        ))
    })?;
    output.result(
        "the cluster is recovered. Erase the lost nodes, and replace them with `palisade node add`",
        &json!({ "type": "result", "changed": true }),
    )
}

/// The nodes to ask.
struct Cluster {
    topology: Topology,
    client: Client,
    lost: Vec<NodeId>,
}

impl Cluster {
    /// Takes the inventory of all shards, also the lost ones, and makes the plan.
    async fn plan(&self) -> Result<Option<RecoveryPlan>, Failure> {
        let shards = self.topology.founder_shards();
        let all = self.topology.nodes.iter().flat_map(|known| {
            (0..known.shards()).map(|shard| PeerAddress { node: known.node, shard: ShardId(shard) })
        });
        let inventories = self.ask(all.map(|at| (at, RecoveryRequest::Inventory)).collect()).await;
        RecoveryPlan::new(&self.lost, shards, &inventories.map_err(failed)?).map_err(|error| {
            match error {
                RecoveryError::NoSuchNode(_) => Failure::Usage(error.to_string()),
                _ => failed(error),
            }
        })
    }

    async fn carry_out(&self, recovery: &mut Recovery) -> Result<(), String> {
        let keys_mib = u32::try_from(recovery.start_bytes() >> 20).unwrap_or(u32::MAX);
        let deadline = Instant::now() + TIMEOUT + TIMEOUT_PER_MIB * keys_mib;
        loop {
            let inventories = self.ask(recovery.requests()).await?;
            let is_late = Instant::now() >= deadline;
            match recovery.advance(&inventories) {
                Ok(true) => return Ok(()),
                Ok(false) if is_late => return Err("see the logs of the survivors".to_owned()),
                Err(RecoveryError::Silent(_)) if !is_late => {}
                Ok(false) => {}
                Err(error) => return Err(error.to_string()),
            }
            tokio::time::sleep(Duration::from_micros(RECOVERY_PAUSE_US)).await;
        }
    }

    /// Sends all requests at once. Returns the inventories of the shards that answer.
    async fn ask(
        &self,
        requests: Vec<(PeerAddress, RecoveryRequest)>,
    ) -> Result<Vec<Inventory>, String> {
        let asking = requests.into_iter().map(|(at, request)| {
            let client = self.client.clone();
            (at, tokio::spawn(async move { recover_at(&client, at, request).await }))
        });
        let mut inventories = Vec::new();
        for (at, answer) in asking.collect::<Vec<_>>() {
            match answer.await.map_err(|error| error.to_string())? {
                Ok(Some(inventory)) => inventories.push(inventory),
                Ok(None) => return Err(RecoveryError::OldVersion(at.node).to_string()),
                // A new node may have the address of a lost one.
                Err(
                    ClientError::NodeDown
                    | ClientError::Refused(Refusal::OtherCluster { .. } | Refusal::OtherAddress)
                    | ClientError::Rejected(Rejection::NotServing { .. } | Rejection::Overloaded),
                ) => {}
                Err(ClientError::Rejected(Rejection::InvalidChange)) => {
                    return Err(format!("{at} hears a lost node, or another recovery runs"));
                }
                Err(error) => return Err(format!("{at}: {error}")),
            }
        }
        Ok(inventories)
    }
}

fn print_plan(plan: &RecoveryPlan, output: Output) -> Result<(), Failure> {
    let lost: Vec<_> = plan.lost().map(|known| known.node.to_string()).collect();
    output.step(format_args!("removed for good: {}", lost.join(", ")))?;
    for range in
        plan.ranges().iter().filter(|it| it.is_affected || it.is_damaged || !it.in_doubt.is_empty())
    {
        print_range(range, output)?;
    }
    output.step(format_args!("all ranges pause for the recovery"))
}

fn print_range(range: &RangePlan, output: Output) -> Result<(), Failure> {
    output.json_result(&to_json(range))?;
    output.step(describe(range))?;
    if range.is_damaged {
        output.step(format_args!("  that replica has damaged rows"))?;
    }
    for part in &range.in_doubt {
        let ((session, sequence), key) = (part.txn, part.key.escape_ascii());
        output.step(format_args!(
            "  transaction {session:x}/{sequence} is prepared here (key \"{key}\"), and its \
                 decision or another part may be lost: it may be aborted here, although it was \
                 acknowledged"
        ))?;
    }
    Ok(())
}

fn to_json(range: &RangePlan) -> serde_json::Value {
    let RangePlan { descriptor, loss, last_ts, is_damaged, in_doubt, .. } = range;
    json!({
        "type": "range",
        "range": descriptor.range,
        "from": escape(&descriptor.start),
        "to": descriptor.end.as_deref().map(escape),
        "continues_on": descriptor.members[0].node,
        "loss": match loss {
            Loss::Nothing => "nothing",
            Loss::LastWrites => "last-writes",
            Loss::Everything => "everything",
        },
        "last_ts": last_ts.to_string(),
        "damaged": is_damaged,
        "keys_in_doubt": in_doubt.iter().map(|part| escape(&part.key)).collect::<Vec<_>>(),
    })
}

/// Returns the span of a range, the survivor from which it continues, and what it may lose.
fn describe(RangePlan { descriptor, loss, last_ts, .. }: &RangePlan) -> String {
    let (range, founder) = (descriptor.range, descriptor.members[0].node);
    if range == RangeId::CONTROL {
        let loses = if *loss == Loss::Nothing { "nothing is" } else { "its last changes may be" };
        return format!("{range} (the range map): continues on {founder}; {loses} lost");
    }
    let quoted = |key: &Vec<u8>| format!("\"{}\"", key.escape_ascii());
    let end = descriptor.end.as_ref().map_or("the end".to_owned(), quoted);
    let loses = match (loss, last_ts.physical_us()) {
        (Loss::Nothing, _) => "nothing is lost".to_owned(),
        (Loss::LastWrites, 0) => "it has received no write, and any write may be lost".to_owned(),
        (Loss::LastWrites, _) => format!("writes after {} may be lost", Dated(*last_ts)),
        (Loss::Everything, _) => "no replica survives, so ALL ROWS ARE LOST".to_owned(),
    };
    format!("{range} ({} to {end}): continues on {founder}; {loses}", quoted(&descriptor.start))
}

/// Asks for a confirmation. Returns false if standard input is no terminal.
async fn is_confirmed() -> Result<bool, Failure> {
    if !io::stdin().is_terminal() {
        return Ok(false);
    }
    print_error(format_args!("This can't be undone. Type `recover` to continue:"));
    // A thread of its own, so that Ctrl-C does not wait for the line.
    let (sender, line) = tokio::sync::oneshot::channel();
    std::thread::spawn(move || sender.send(io::stdin().lines().next()));
    let line = line.await.map_err(failed)?.transpose().map_err(failed)?;
    Ok(line.is_some_and(|line| line.trim() == "recover"))
}

/// Sends a request to a shard. Returns its inventory, or `None` if the node runs a program of
/// version 19. The timeout applies to each MiB.
async fn recover_at(
    client: &Client,
    at: PeerAddress,
    request: RecoveryRequest,
) -> Result<Option<Inventory>, ClientError> {
    let endpoint = endpoint_of(client, at).await?;
    let mut call = RecoveryCall::new(&request);
    while let Some(outcome) = ask_at(client, at, &endpoint, call.operation()).await? {
        let inventory =
            call.receive(&outcome).map_err(|it| ClientError::Protocol(it.to_string()))?;
        if inventory.is_some() {
            return Ok(inventory);
        }
    }
    Ok(None)
}
