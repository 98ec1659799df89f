//! A cluster of node processes.

use std::{
    fs::{self, File},
    io,
    net::{Ipv4Addr, SocketAddr},
    os::unix::process::CommandExt,
    path::{Path, PathBuf},
    process::{Child, Command, ExitStatus, Stdio},
    time::{Duration, Instant},
};

use palisade_client::{
    Client, ClientBuilder, ClientError, ClientOptions, Mode, NodeId, RangeStatus, Role, TlsOptions,
};
use palisade_server::{Config, ExecutorConfig, LogConfig, NodeConfig, TlsMode};
use palisade_wire::{AccessRole, ClusterSecret};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use crate::{
    certificates::{Certificates, replace_private},
    cpu::CpuMeter,
    cpu_quota::CpuQuota,
    error::{ClusterError, failed},
    machine::FaultyMachine,
    network::{Network, ProxyThread, Route},
    options::ClusterOptions,
    ports::ReservedPorts,
};

/// How long a node may take to drain and end.
const STOP_TIMEOUT: Duration = Duration::from_secs(20);

const SECRET_FILE: &str = "secret";
const ADMIN_KEY_FILE: &str = "cluster-admin.key";

/// Node processes; all are killed when this is dropped.
#[derive(Debug)]
pub struct Cluster {
    options: ClusterOptions,
    dir: TempDir,
    configs: Vec<Config>,
    processes: Vec<Option<Child>>,
    links: Option<(Network, ProxyThread)>,
    machines: Vec<FaultyMachine>,
    reserved: ReservedPorts,
    certificates: Option<Certificates>,
    quotas: Vec<CpuQuota>,
}

impl Cluster {
    /// Starts the nodes. Returns before they serve: see [`Cluster::wait_until_serving`].
    ///
    /// # Errors
    ///
    /// Returns [`ClusterError::NoPorts`], or [`ClusterError::Io`] if a file or a process cannot be
    /// created.
    pub fn start(options: ClusterOptions) -> Result<Self, ClusterError> {
        let mut cluster = Self::prepare(options)?;
        for number in 0..cluster.options.nodes {
            cluster.start_node(number)?;
        }
        Ok(cluster)
    }

    /// Returns a cluster whose nodes are configured, and not started yet.
    ///
    /// # Errors
    ///
    /// As for [`Cluster::start`].
    pub fn prepare(mut options: ClusterOptions) -> Result<Self, ClusterError> {
        if options.faulty_disks {
            options.executor = ExecutorConfig::Epoll;
        }
        if options.tls.is_some() && options.secret.is_none() {
            options.secret = Some(ClusterSecret::from_bytes(random_secret()?));
        }
        let machines = faulty_machines(&options).map_err(failed("prepare faulty machines"))?;
        let parent = options.data_dir.clone().unwrap_or_else(std::env::temp_dir);
        fs::create_dir_all(&parent).map_err(failed("create the data directory"))?;
        let dir = tempfile::Builder::new()
            .prefix("palisade-cluster-")
            .tempdir_in(&parent)
            .map_err(failed("create the data directory"))?;
        let mut reserved = ReservedPorts::default();
        let ports = reserved.reserve(2 * options.nodes * options.shards)?;
        let node = |number: u16| NodeConfig {
            node: NodeId(number),
            host: (*options.hosts.get(usize::from(number)).unwrap_or(&Ipv4Addr::LOCALHOST.into()))
                .into(),
            client_port: ports + 2 * number * options.shards,
            peer_port: ports + (2 * number + 1) * options.shards,
            joined: false,
        };
        let nodes: Vec<_> = (0..options.nodes).map(node).collect();
        let secret_file = options.secret.as_ref().map(|_| dir.path().join(SECRET_FILE));
        let certificates =
            options.secret.as_ref().map(|it| write_credentials(dir.path(), it, &nodes));
        let certificates = certificates.transpose().map_err(failed("write the credentials"))?;
        let cluster_id = fastrand::u64(1..1 << 48);
        let slow_after_syncs = |number: u16| {
            options.slow_disk.filter(|(node, _)| *node == number).map(|(_, syncs)| syncs)
        };
        let config = |number: u16| Config {
            cluster_id,
            node: NodeId(number),
            data_dir: dir.path().join(format!("node-{number}")),
            shards: options.shards,
            ranges_per_mode: options.split_keys.is_none().then_some(options.ranges_per_mode),
            split_keys: options.split_keys.clone(),
            rebuild_after_s: options.rebuild_after_s,
            scrub_s: options.scrub_s,
            peer_round_trip_ms: options.peer_round_trip_ms,
            retention_s: options.retention_s,
            mode: Some(options.mode),
            executor: options.executor,
            log: LogConfig { slow_after_syncs: slow_after_syncs(number), ..options.log },
            clock: options.clock,
            secret_file: secret_file.clone(),
            tls: certificates.as_ref().zip(options.tls).map(|(it, mode)| it.config(number, mode)),
            encryption_key_file: options.encryption_key_file.clone(),
            nodes: nodes.clone(),
            ..Config::default()
        };
        let mut configs: Vec<_> = (0..options.nodes).map(config).collect();
        let links = options
            .shaped_links
            .then(|| route_through_proxies(&mut configs, &mut reserved))
            .transpose()?;
        let processes = (0..options.nodes).map(|_| None).collect();
        let quotas = Vec::new();
        Ok(Self {
            options,
            dir,
            configs,
            processes,
            links,
            machines,
            reserved,
            certificates,
            quotas,
        })
    }

    /// Starts a node that is not part of the cluster yet, and returns its addresses. `palisade node
    /// add` lets it join.
    ///
    /// # Errors
    ///
    /// As for [`Cluster::start`].
    pub fn start_new_node(&mut self) -> Result<NodeConfig, ClusterError> {
        self.start_new_node_with(self.options.shards)
    }

    /// Starts a [new node](Cluster::start_new_node) with its own number of shards.
    ///
    /// # Errors
    ///
    /// As for [`Cluster::start`].
    ///
    /// # Panics
    ///
    /// If the links are shaped: all peers would dial the new node at one address, past the proxies.
    pub fn start_new_node_with(&mut self, shards: u16) -> Result<NodeConfig, ClusterError> {
        assert!(self.links.is_none(), "a cluster with shaped links can't grow");
        let ports = self.reserved.reserve(2 * shards)?;
        let number = self.options.nodes;
        let added = NodeConfig {
            node: NodeId(number),
            host: Ipv4Addr::LOCALHOST.into(),
            client_port: ports,
            peer_port: ports + shards,
            joined: true,
        };
        let mut config = self.configs[0].clone();
        (config.node, config.shards) = (added.node, shards);
        config.data_dir = self.dir.path().join(format!("node-{number}"));
        config.nodes.push(added.clone());
        if let Some(certificates) = &self.certificates {
            certificates.add(&added).map_err(failed("write the credentials"))?;
            config.tls = config.tls.map(|tls| certificates.config(number, tls.mode));
        }
        self.configs.push(config);
        self.processes.push(None);
        self.options.nodes += 1;
        self.start_node(number)?;
        Ok(added)
    }

    /// Starts a node that does not run.
    ///
    /// # Errors
    ///
    /// Returns [`ClusterError::Io`] if its files or its process cannot be created.
    ///
    /// # Panics
    ///
    /// If the node was started and has not been stopped, killed or waited for since.
    pub fn start_node(&mut self, node: u16) -> Result<(), ClusterError> {
        self.start_node_with(node, Vec::new())
    }

    /// Starts a node with further variables in its environment.
    ///
    /// # Errors
    ///
    /// As for [`Cluster::start_node`].
    ///
    /// # Panics
    ///
    /// If the node runs.
    pub fn start_node_with(
        &mut self,
        node: u16,
        environment: Vec<(&str, String)>,
    ) -> Result<(), ClusterError> {
        let at = usize::from(node);
        assert!(self.processes[at].is_none(), "node {node} runs already");
        let config = toml::to_string(&self.configs[at]).expect("a config always encodes");
        let path = self.dir.path().join(format!("node-{node}.toml"));
        fs::write(&path, config).map_err(failed("write a config file"))?;
        let log = File::options()
            .create(true)
            .append(true)
            .open(self.log_path(node))
            .map_err(failed("create a node's log file"))?;
        let child = Command::new(&self.options.program)
            .arg("start")
            .arg("--config")
            .arg(&path)
            .arg("--stop-with-parent")
            // The end of a node's log should be its error, not a backtrace of the executor.
            .env_remove("RUST_BACKTRACE")
            .envs(self.machine(node).into_iter().flat_map(FaultyMachine::environment))
            .envs(environment)
            // A suspended node can't notice the end of its parent. The kernel resumes the members
            // of a process group that is orphaned.
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(log)
            .spawn()
            .map_err(failed("start a node"))?;
        self.processes[at] = Some(child);
        Ok(())
    }

    /// Waits until every range is served by all of its replicas, and returns a connected client.
    ///
    /// # Errors
    ///
    /// Returns [`ClusterError::Ended`] if a node has ended by itself, and
    /// [`ClusterError::NotServing`] after [`ClusterOptions::start_timeout`].
    pub async fn wait_until_serving(&mut self) -> Result<Client, ClusterError> {
        let (start, limit) = (Instant::now(), self.options.start_timeout);
        let mut reason = "no node answers".to_owned();
        let mut client = None;
        while start.elapsed() < limit {
            self.check_running()?;
            // On a busy machine, no attempt would succeed within a short limit. An attempt makes
            // several calls, so each call gets at most half of the time that is left, or a second.
            let waited = start.elapsed();
            let timeout = Duration::from_secs(1).max(waited.min(limit.saturating_sub(waited)) / 2);
            if client.is_none() {
                client =
                    self.client_builder().timeout(timeout).connect(&self.addresses()).await.ok();
            }
            match &client {
                Some(client) => match self.missing(&client.with_timeout(timeout)).await {
                    Ok(None) => return Ok(client.with_timeout(self.client_options().timeout)),
                    Ok(Some(missing)) => reason = missing,
                    Err(error) => reason = error.to_string(),
                },
                None => reason = "no node answers".to_owned(),
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        Err(ClusterError::NotServing { waited: start.elapsed(), reason })
    }

    /// Returns what is missing until all replicas on running nodes serve, or `None` if they do.
    async fn missing(&self, client: &Client) -> Result<Option<String>, ClientError> {
        let status = client.cluster_status().await?;
        let nodes = status.nodes();
        let running = self.processes.iter().flatten().count();
        if nodes.len() < running {
            return Ok(Some(format!("{} of {running} nodes answer", nodes.len())));
        }
        let replicas: Vec<&RangeStatus> =
            nodes.iter().flat_map(|node| &node.shards).flat_map(|shard| &shard.ranges).collect();
        for descriptor in client.topology().await?.ranges.ranges() {
            let of_range = || replicas.iter().filter(|replica| replica.range == descriptor.range);
            let led = match descriptor.mode {
                Mode::Raft => of_range().any(|replica| replica.role == Role::Leader),
                Mode::Chain => of_range().any(|r| matches!(r.role, Role::Head | Role::Single)),
            };
            let ready = of_range().all(|replica| replica.ready || replica.role == Role::Removed);
            if !led || !ready {
                return Ok(Some(format!("range {} is not served", descriptor.range.0)));
            }
        }
        // A node that is yet to be added gets no time.
        let mut holders =
            nodes.iter().filter(|it| it.shards.iter().any(|it| !it.ranges.is_empty()));
        Ok(holders.find_map(|it| Some(format!("{}: {}", it.node, status.clock_problem(it.node)?))))
    }

    /// Checks that no node has ended by itself.
    ///
    /// # Errors
    ///
    /// Returns [`ClusterError::Ended`] if one has, or [`ClusterError::Io`] if a process cannot be
    /// looked after.
    pub fn check_running(&mut self) -> Result<(), ClusterError> {
        for (node, process) in self.processes.iter_mut().enumerate() {
            let Some(child) = process else { continue };
            if child.try_wait().map_err(failed("look after a node"))?.is_some() {
                let node = u16::try_from(node).expect("nodes are numbered by u16");
                return Err(ClusterError::Ended { node, last_words: self.last_words(node) });
            }
        }
        Ok(())
    }

    /// Returns the handle of the links between the nodes, with [`ClusterOptions::shaped_links`].
    pub fn network(&self) -> Option<Network> {
        self.links.as_ref().map(|(network, _)| network.clone())
    }

    /// Returns the clocks and the disk of one of the first nodes, with
    /// [`ClusterOptions::faulty_clocks`] or [`ClusterOptions::faulty_disks`]. Their faults outlast
    /// a restart.
    pub fn machine(&self, node: u16) -> Option<&FaultyMachine> {
        self.machines.get(usize::from(node))
    }

    /// Returns true if the process of a node has not ended. It may be suspended.
    pub fn is_running(&mut self, node: u16) -> bool {
        let process = self.processes[usize::from(node)].as_mut();
        process.is_some_and(|child| matches!(child.try_wait(), Ok(None)))
    }

    /// Returns how the process of a node has ended. Returns `None` while it runs, and after
    /// [`Cluster::kill`] or [`Cluster::stop`].
    pub fn exit_status(&mut self, node: u16) -> Option<ExitStatus> {
        self.processes[usize::from(node)].as_mut()?.try_wait().ok()?
    }

    /// Returns the number of nodes that were ever started.
    pub fn nodes(&self) -> u16 {
        u16::try_from(self.processes.len()).expect("nodes are numbered by u16")
    }

    /// Returns the client addresses of all shards of all nodes.
    pub fn addresses(&self) -> Vec<SocketAddr> {
        let nodes = self.configs[0].client_addresses();
        nodes.into_iter().flat_map(|node| node.client).map(|it| it.socket_address()).collect()
    }

    /// Returns the address at which peers connect to a node's first shard.
    pub fn peer_address(&self, node: u16) -> SocketAddr {
        let own = &self.configs[usize::from(node)].nodes[usize::from(node)];
        own.host.with_port(own.peer_port).socket_address()
    }

    /// Returns options for a client that connects to no other cluster, without TLS.
    pub fn client_options(&self) -> ClientOptions {
        let key = self.options.secret.as_ref().map(|secret| secret.key(AccessRole::Admin));
        let cluster_id = Some(self.configs[0].cluster_id);
        ClientOptions { cluster_id, key, ..ClientOptions::default() }
    }

    /// Returns a builder for the client of an administrator. It uses TLS if all nodes have it.
    pub fn client_builder(&self) -> ClientBuilder {
        let builder = ClientBuilder::from(self.client_options());
        match &self.configs[0].tls {
            Some(tls) if self.has_tls() => builder.tls(TlsOptions::ca_file(&tls.ca_file)),
            _ => builder,
        }
    }

    /// Returns a builder for a client with TLS, and without a credential.
    ///
    /// # Panics
    ///
    /// If the cluster has no secret.
    pub fn tls_builder(&self) -> ClientBuilder {
        let tls = TlsOptions::ca_file(self.certificates().ca_file());
        ClientBuilder::new().cluster_id(self.configs[0].cluster_id).tls(tls)
    }

    /// Returns true if all nodes are configured with TLS.
    pub fn has_tls(&self) -> bool {
        self.configs.iter().all(|config| config.tls.is_some())
    }

    /// Sets whether a node uses TLS from its next start on.
    ///
    /// # Panics
    ///
    /// If the cluster has no secret.
    pub fn set_tls(&mut self, node: u16, mode: Option<TlsMode>) {
        self.configs[usize::from(node)].tls = mode.map(|it| self.certificates().config(node, it));
    }

    /// Returns the authority and the TLS files.
    ///
    /// # Panics
    ///
    /// If the cluster has no secret.
    pub fn certificates(&self) -> &Certificates {
        self.certificates.as_ref().expect("the cluster has a secret")
    }

    /// Returns the secret of the cluster, if it has one.
    pub fn secret(&self) -> Option<&ClusterSecret> {
        self.options.secret.as_ref()
    }

    /// Returns the file with an administrator's key, which exists if the cluster has a secret.
    pub fn admin_key_file(&self) -> PathBuf {
        self.dir.path().join(ADMIN_KEY_FILE)
    }

    /// Returns the path of a node's config file.
    pub fn config_path(&self, node: u16) -> PathBuf {
        self.dir.path().join(format!("node-{node}.toml"))
    }

    /// Returns the directory that holds the data of all nodes.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// Kills a node with SIGKILL. Does nothing if the node does not run.
    ///
    /// # Errors
    ///
    /// Returns [`ClusterError::Io`] if the process cannot be killed or waited for.
    pub fn kill(&mut self, node: u16) -> Result<(), ClusterError> {
        let Some(mut child) = self.processes[usize::from(node)].take() else { return Ok(()) };
        child.kill().map_err(failed("kill a node"))?;
        child.wait().map_err(failed("wait for a killed node")).map(drop)
    }

    /// Stops a node with SIGTERM. Returns true if it exits with success within 20 s, or does not
    /// run. A node that takes longer is killed.
    ///
    /// # Errors
    ///
    /// Returns [`ClusterError::Io`] if the process cannot be signalled or waited for.
    pub fn stop(&mut self, node: u16) -> Result<bool, ClusterError> {
        self.signal(node, Signal::TERM)?;
        self.wait_until_stopped(node)
    }

    /// Stops all nodes with SIGTERM at once. Returns true if every one exits with success within
    /// 20 s, or does not run. A node that takes longer is killed.
    ///
    /// # Errors
    ///
    /// Returns [`ClusterError::Io`] if a process cannot be signalled or waited for.
    pub fn stop_all(&mut self) -> Result<bool, ClusterError> {
        let nodes = 0..self.nodes();
        for node in nodes.clone() {
            self.signal(node, Signal::TERM)?;
        }
        let mut all_well = true;
        for node in nodes {
            all_well &= self.wait_until_stopped(node)?;
        }
        Ok(all_well)
    }

    fn wait_until_stopped(&mut self, node: u16) -> Result<bool, ClusterError> {
        let Some(mut child) = self.processes[usize::from(node)].take() else { return Ok(true) };
        let deadline = Instant::now() + STOP_TIMEOUT;
        while Instant::now() < deadline {
            if let Some(status) = child.try_wait().map_err(failed("wait for a node"))? {
                return Ok(status.success());
            }
            std::thread::sleep(Duration::from_millis(10));
        }
        child.kill().map_err(failed("kill a node"))?;
        child.wait().map_err(failed("wait for a killed node"))?;
        Ok(false)
    }

    /// Suspends the process of a node with SIGSTOP: its connections stay open, and it answers
    /// nothing. Does nothing if the node does not run.
    ///
    /// # Errors
    ///
    /// Returns [`ClusterError::Io`] if the process cannot be signalled.
    pub fn suspend(&mut self, node: u16) -> Result<(), ClusterError> {
        self.signal(node, Signal::STOP)
    }

    /// Resumes a suspended node.
    ///
    /// # Errors
    ///
    /// Returns [`ClusterError::Io`] if the process cannot be signalled.
    pub fn resume(&mut self, node: u16) -> Result<(), ClusterError> {
        self.signal(node, Signal::CONT)
    }

    /// Sends a signal to a node, and does not wait for its effect. Does nothing if the node has
    /// ended, because another process may have its id by then.
    ///
    /// # Errors
    ///
    /// Returns [`ClusterError::Io`] if the process cannot be signalled.
    pub fn signal(&mut self, node: u16, signal: Signal) -> Result<(), ClusterError> {
        let sent = self.process_id(node).map_or(Ok(()), |id| kill_process(id, signal));
        sent.map_err(io::Error::from).map_err(failed("signal a node"))
    }

    /// Returns the id of a node's process, or `None` if the node has ended.
    pub fn process_id(&mut self, node: u16) -> Option<Pid> {
        let is_running = self.is_running(node);
        self.processes[usize::from(node)].as_ref().filter(|_| is_running).map(Pid::from_child)
    }

    /// Sets the fault that is planted in a node from its next start on, to test that the checks
    /// detect it.
    #[cfg(feature = "planted-faults")]
    pub fn set_fault(&mut self, node: u16, fault: Option<palisade_server::FaultConfig>) {
        self.configs[usize::from(node)].planted_fault = fault;
    }

    /// Sets the program of the nodes that are started from now on.
    pub fn set_program(&mut self, program: PathBuf) {
        self.options.program = program;
    }

    /// Changes the config of a node from its next start on.
    pub fn change_config(&mut self, node: u16, change: impl FnOnce(&mut Config)) {
        change(&mut self.configs[usize::from(node)]);
    }

    /// Waits until a node has ended by itself. Returns true if its exit status is success.
    ///
    /// # Errors
    ///
    /// Returns [`ClusterError::NotServing`] if the node still runs after 20 s.
    ///
    /// # Panics
    ///
    /// If the node was not started, or was stopped or killed since.
    pub fn wait_until_ended(&mut self, node: u16) -> Result<bool, ClusterError> {
        let at = usize::from(node);
        let child = self.processes[at].as_mut().expect("the node was started");
        let deadline = Instant::now() + STOP_TIMEOUT;
        while Instant::now() < deadline {
            if let Some(status) = child.try_wait().map_err(failed("wait for a node"))? {
                self.processes[at] = None;
                return Ok(status.success());
            }
            std::thread::sleep(Duration::from_millis(10));
        }
        let reason = format!("node {node} still runs");
        Err(ClusterError::NotServing { waited: STOP_TIMEOUT, reason })
    }

    /// Returns a meter of the processor time of the nodes that run now. It can be read after they
    /// end, and does not count nodes that start later.
    pub fn cpu_meter(&self) -> CpuMeter {
        CpuMeter::new(self.processes.iter().flatten().map(Child::id).collect())
    }

    /// Limits each node that runs now to the CPU time of so many cores, until its process ends.
    ///
    /// # Errors
    ///
    /// As for [`CpuQuota::new`].
    pub fn limit_cpu(&mut self, cores: f64) -> Result<(), ClusterError> {
        for process in self.processes.iter().flatten() {
            self.quotas.push_mut(CpuQuota::new(cores)?).add(process.id())?;
        }
        Ok(())
    }

    /// Returns the last 2,000 bytes of a node's standard error, or an empty string if unreadable.
    pub fn last_words(&self, node: u16) -> String {
        let log = fs::read(self.log_path(node)).unwrap_or_default();
        let tail = log.len().saturating_sub(2_000);
        String::from_utf8_lossy(&log[tail..]).into_owned()
    }

    /// Returns the path of the file with a node's standard error, over all of its starts.
    pub fn log_path(&self, node: u16) -> PathBuf {
        self.dir.path().join(format!("node-{node}.log"))
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for child in self.processes.iter_mut().flatten() {
            // An error means that the process has already ended.
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

/// Returns the bytes for a secret or a token.
pub(crate) fn random_secret() -> Result<[u8; 32], ClusterError> {
    let mut bytes = [0; 32];
    getrandom::fill(&mut bytes).map_err(io::Error::other).map_err(failed("draw a secret"))?;
    Ok(bytes)
}

fn write_credentials(
    dir: &Path,
    secret: &ClusterSecret,
    nodes: &[NodeConfig],
) -> io::Result<Certificates> {
    replace_private(&dir.join(SECRET_FILE), &secret.expose())?;
    replace_private(&dir.join(ADMIN_KEY_FILE), &secret.key(AccessRole::Admin).expose())?;
    Certificates::create(dir, nodes)
}

/// Replaces the ports of the peers in each configuration by those of proxies.
fn route_through_proxies(
    configs: &mut [Config],
    reserved: &mut ReservedPorts,
) -> Result<(Network, ProxyThread), ClusterError> {
    let nodes = u16::try_from(configs.len()).expect("nodes are numbered by u16");
    let network = Network::new(nodes);
    let thread = ProxyThread::start().map_err(failed("start the proxies"))?;
    for config in configs {
        let (from, shards) = (config.node.0, config.shards);
        let ports = reserved.reserve(nodes * shards)?;
        for peer in config.nodes.iter_mut().filter(|peer| peer.node.0 != from) {
            let (to, first) = (peer.node.0, ports + peer.node.0 * shards);
            for shard in 0..shards {
                let at = |port: u16| peer.host.with_port(port + shard).socket_address();
                let (forth, back) = (network.link(from, to), network.link(to, from));
                let route = Route { targets: vec![at(peer.peer_port)], forth, back };
                thread.listen(at(first), route.into()).map_err(failed("start a proxy"))?;
            }
            peer.peer_port = first;
        }
    }
    Ok((network, thread))
}

fn faulty_machines(options: &ClusterOptions) -> io::Result<Vec<FaultyMachine>> {
    let create = match (options.faulty_disks, options.faulty_clocks) {
        (true, _) => FaultyMachine::with_faulty_disk,
        (false, true) => FaultyMachine::new,
        (false, false) => return Ok(Vec::new()),
    };
    (0..options.nodes).map(|_| create()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// There are ports for 1,250 clusters at a time.
    #[test]
    fn dropped_cluster_releases_its_ports() {
        for _ in 0..1_300 {
            Cluster::prepare(ClusterOptions { nodes: 1, ..ClusterOptions::new("none".into()) })
                .unwrap();
        }
    }
}
