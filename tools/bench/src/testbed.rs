//! Runs on Palisade: in a cluster, or in this process.

use std::{cell::Cell, ops::Range, time::Duration};

use futures_util::future::LocalBoxFuture;
use palisade_client::{
    Client, ClientBuilder, ClientError, ClientOptions, ShardId, resolver::Endpoint,
};
use palisade_cluster::{Cluster, ClusterOptions};
use palisade_load::{Connector, Keys, Moment, OnMoment};
use tokio::sync::Notify;

use crate::{
    agents::Agents,
    cpu_use::CpuUse,
    error::TrialError,
    faults,
    key_layout::{KeyLayout, split_off},
    load::Load,
    machine::cores,
    node_work::NodeWork,
    results::Run,
    trial::{Finished, Trial},
    user::add_load_user,
};

/// The servers of a run.
#[derive(Debug)]
pub enum Servers {
    /// Processes that were started for the run.
    Started(Box<Cluster>),
    /// The client addresses of a cluster that is already running, and how to connect.
    Running(Vec<Endpoint>, ClientBuilder),
    /// A database in this process. It has no modes, and its ranges are used as they are.
    Embedded(Client),
}

impl Servers {
    /// Starts the processes of a cluster, with the first ranges of a layout.
    ///
    /// # Errors
    ///
    /// Returns [`TrialError::Cluster`] if the processes cannot be started.
    pub fn start(options: ClusterOptions, layout: KeyLayout) -> Result<Self, TrialError> {
        Ok(Self::Started(Box::new(Cluster::start(layout.configure(options))?)))
    }
}

/// Writes the rows of a trial, and measures it once.
///
/// # Errors
///
/// As for the methods of [`Testbed`].
pub async fn run_trial(servers: Servers, trial: &Trial) -> Result<Finished, TrialError> {
    let mut testbed = Testbed::open(servers).await?;
    let keys = testbed.prepare(trial).await?;
    testbed.measure(trial, &keys, async |_| {}).await
}

/// A database that serves, for any number of runs. Dropping it ends the processes that were started
/// for it.
#[derive(Debug)]
pub struct Testbed {
    /// For all calls but the measured ones.
    client: Client,
    /// How the measured clients connect. `None` for an embedded database.
    remote: Option<(Vec<Endpoint>, ClientBuilder)>,
    cluster: Option<Box<Cluster>>,
    agents: Option<Agents>,
}

impl Testbed {
    /// Waits until the servers serve, and connects. A cluster that was started with TLS gets a
    /// user for the load.
    ///
    /// # Errors
    ///
    /// Returns [`TrialError::Cluster`] or [`TrialError::Client`] if they do not answer in time.
    pub fn open(servers: Servers) -> LocalBoxFuture<'static, Result<Self, TrialError>> {
        Box::pin(async move {
            let (nodes, builder, cluster) = match servers {
                Servers::Embedded(client) => {
                    return Ok(Self { client, remote: None, cluster: None, agents: None });
                }
                Servers::Running(nodes, builder) => (nodes, builder, None),
                Servers::Started(mut cluster) => {
                    cluster.wait_until_serving().await?;
                    let nodes = cluster.addresses().into_iter().map(Endpoint::from).collect();
                    (nodes, cluster.client_builder(), Some(cluster))
                }
            };
            let client = builder.connect_to(nodes.clone()).await?;
            client.internal().wait_until_dialed().await;
            let builder = match &cluster {
                Some(cluster) if cluster.has_tls() => add_load_user(cluster, &client).await?,
                _ => builder,
            };
            Ok(Self { client, remote: Some((nodes, builder)), cluster, agents: None })
        })
    }

    /// Returns a client of the database.
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// Divides all later loads with agents, or releases those with `None`.
    pub async fn set_agents(&mut self, agents: Option<Agents>) {
        if let Some(earlier) = std::mem::replace(&mut self.agents, agents) {
            earlier.release().await;
        }
    }

    pub(crate) fn has_agents(&self) -> bool {
        self.agents.is_some()
    }

    /// Returns the processes, if they were started for the runs.
    pub fn cluster(&mut self) -> Option<&mut Cluster> {
        self.cluster.as_deref_mut()
    }

    /// Returns true if the database runs in this process.
    pub fn is_embedded(&self) -> bool {
        self.remote.is_none()
    }

    /// Arranges the ranges of a trial's layout, and writes its rows. It overwrites any rows with
    /// these keys, so the database must have no data of an application.
    ///
    /// # Errors
    ///
    /// As for [`Testbed::arrange`] and [`Testbed::fill`].
    pub async fn prepare(&self, trial: &Trial) -> Result<Keys, TrialError> {
        let keys = self.arrange(trial).await?;
        // A history begins with its own write of each key.
        if !trial.records_keys() {
            self.fill(trial, &keys, |_| {}).await?;
        }
        Ok(keys)
    }

    /// Arranges the ranges of a trial's layout, and returns its keys.
    ///
    /// # Errors
    ///
    /// Returns [`TrialError::NoRange`] or [`TrialError::KeySize`] if there are no such keys, and
    /// otherwise the error of the request that failed.
    pub fn arrange<'a>(&'a self, trial: &'a Trial) -> LocalBoxFuture<'a, Result<Keys, TrialError>> {
        Box::pin(async move {
            let (layout, mode) = if self.is_embedded() {
                (KeyLayout::Automatic, None)
            } else {
                (trial.layout, trial.mode)
            };
            layout.prepare(&self.client).await.map_err(TrialError::Ranges)?;
            let keys = layout.keys(&self.client.fetch_topology().await?, mode, trial.keys);
            let ranges = keys.as_ref().filter(|_| !trial.one_range).map_or(1, Keys::ranges);
            let keys = trial.shape(keys)?;
            if let Some(tpcc) = trial.tpcc.filter(|tpcc| tpcc.warehouses > 1 && ranges > 1) {
                self.spread(trial, tpcc.spans(&keys, ranges)?).await.map_err(TrialError::Ranges)?;
            }
            Ok(keys)
        })
    }

    /// Gives each span a range. The shards take turns.
    async fn spread(&self, trial: &Trial, spans: Vec<Range<String>>) -> Result<(), ClientError> {
        split_off(&self.client, &spans, trial.mode, &trial.stop).await?;
        let shards = self.client.topology().await?.nodes.first().map_or(1, |it| it.client.len());
        for (span, shard) in spans.into_iter().zip((0..).take(shards).cycle()) {
            self.client.move_to_shard(span, ShardId(shard)).await?;
        }
        Ok(())
    }

    /// Writes the rows of a trial. `on_rows` receives the number of keys written so far.
    ///
    /// # Errors
    ///
    /// Returns [`TrialError::Load`] or [`TrialError::Tpcc`] if a write fails.
    pub async fn fill(
        &self,
        trial: &Trial,
        keys: &Keys,
        on_rows: impl Fn(usize),
    ) -> Result<(), TrialError> {
        self.write_rows(trial, keys, &on_rows).await
    }

    fn write_rows<'a>(
        &'a self,
        trial: &'a Trial,
        keys: &'a Keys,
        on_rows: &'a dyn Fn(usize),
    ) -> LocalBoxFuture<'a, Result<(), TrialError>> {
        Box::pin(async move {
            if let Some(tpcc) = trial.tpcc {
                return Ok(tpcc.load(&self.client, keys, trial.seed, &trial.stop).await?);
            }
            Ok(palisade_load::fill(&self.client, &trial.mix(keys), &trial.stop, on_rows).await?)
        })
    }

    /// Runs a trial on its rows. `on` is awaited just before and just after the measured time.
    ///
    /// # Errors
    ///
    /// Returns the error of a request outside the load. Operations that fail are only counted.
    pub async fn measure(
        &mut self,
        trial: &Trial,
        keys: &Keys,
        on: impl AsyncFn(Moment),
    ) -> Result<Finished, TrialError> {
        self.measure_with_agents(trial, keys, &on).await
    }

    fn measure_with_agents<'a>(
        &'a mut self,
        trial: &'a Trial,
        keys: &'a Keys,
        on: &'a dyn OnMoment,
    ) -> LocalBoxFuture<'a, Result<Finished, TrialError>> {
        Box::pin(async move {
            let Some(agents) = self.agents.take() else {
                return self.measure_here(trial, keys, Box::pin(async { Ok(()) }), on).await;
            };
            let finished = Box::pin(agents.measure(trial, keys, async |trial, keys, begin| {
                self.measure_here(trial, keys, begin, on).await
            }))
            .await;
            self.agents = Some(agents);
            finished
        })
    }

    /// Runs the clients of this machine. The warm-up lasts until `begin` ends, and its error stops
    /// the load.
    pub(crate) fn measure_here<'a>(
        &'a mut self,
        trial: &'a Trial,
        keys: &'a Keys,
        begin: LocalBoxFuture<'a, Result<(), TrialError>>,
        on: &'a dyn OnMoment,
    ) -> LocalBoxFuture<'a, Result<Finished, TrialError>> {
        Box::pin(self.run_clients(trial, keys, begin, on))
    }

    async fn run_clients(
        &mut self,
        trial: &Trial,
        keys: &Keys,
        begin: LocalBoxFuture<'_, Result<(), TrialError>>,
        on: &dyn OnMoment,
    ) -> Result<Finished, TrialError> {
        let topology = self.client.fetch_topology().await?;
        let (connector, is_embedded) = (self.connector(trial), self.is_embedded());
        let schedule = trial.schedule(cores(), is_embedded);
        let meter = self.cluster.as_deref().map(Cluster::cpu_meter);
        let (client, retries_before) = (&self.client, connector.retries());
        let (cpu, begun) = (CpuUse::new(meter.as_ref()), Notify::new());
        let nodes = NodeWork::new((!is_embedded).then_some(client));
        let (slow_syncs, begin, refusal) =
            (Cell::new(None), Cell::new(Some(begin)), Cell::new(None));
        // A status may wait for a lost node, so the other readings are closer to the measured time.
        let on = async |moment| match moment {
            Moment::MeasuringBegins => {
                let begin = begin.take().expect("measuring begins once");
                if let Some(Err(error)) = trial.stop.unless_requested(begin).await {
                    refusal.set(Some(error));
                    trial.stop.request();
                }
                slow_syncs.set(faults::wait_for_slow_disk(trial, client).await);
                nodes.read().await;
                on.notify(moment).await;
                cpu.read();
                begun.notify_one();
            }
            Moment::MeasuringEnds => {
                cpu.read();
                on.notify(moment).await;
                nodes.read().await;
            }
        };
        let load = Load { client, connector: &connector, trial, keys, schedule, is_embedded };
        let disturb = async {
            begun.notified().await;
            faults::inject(trial, client, keys, self.cluster.as_deref_mut(), &cpu).await
        };
        let (mut finished, (killed, split, switches)) = tokio::try_join!(load.run(&on), disturb)?;
        refusal.take().map_or(Ok(()), Err)?;
        cpu.report(&mut finished.run);
        nodes.report(&mut finished.run);
        let ranges = keys.range_ids(&topology.ranges);
        let led = trial.faulty_node().and_then(|node| nodes.ranges_led_by(node, &ranges));
        finished.run = Run {
            mode: if is_embedded { Run::EMBEDDED.to_owned() } else { trial.mode_name() },
            nodes: topology.nodes.len() as u32,
            shards: topology.nodes.first().map_or(0, |node| node.client.len() as u32),
            tls: self.client.internal().uses_tls(),
            ranges_at_start: ranges.len(),
            ranges_at_end: self.count_ranges(keys).await?,
            retries: connector.retries() - retries_before,
            killed,
            split,
            switches,
            slow_syncs_at_start: slow_syncs.get(),
            ranges_led_by_faulty_node: led,
            ..finished.run
        };
        Ok(finished)
    }

    fn connector(&self, trial: &Trial) -> Connector {
        let Some((nodes, builder)) = self.remote.clone() else {
            return Connector::shared(self.client.clone());
        };
        let timeout = trial.timeout.unwrap_or_default().max(ClientOptions::default().timeout);
        let mut connector =
            Connector::cluster(nodes, builder.commit_protocol(trial.protocol).timeout(timeout));
        connector.is_per_client = trial.tuning.own_connections;
        connector
    }

    async fn count_ranges(&self, keys: &Keys) -> Result<usize, TrialError> {
        // The nodes may be down by now.
        let topology = match self.client.with_timeout(Duration::from_secs(1)).fetch_topology().await
        {
            Ok(current) => current,
            Err(_) => self.client.topology().await?,
        };
        Ok(keys.range_ids(&topology.ranges).len())
    }
}
