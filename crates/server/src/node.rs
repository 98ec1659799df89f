//! A node from start to end: threads, listeners, drain.

use std::{
    collections::BTreeMap,
    io, net, panic, process,
    rc::Rc,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU16, Ordering},
    },
    thread,
    time::{Duration, Instant},
};

use palisade_client::{ClientBuilder, OwnNode};
use palisade_clock::{Interval, MAX_COMMIT_LEAD_US, Timestamp};
use palisade_map::{Endpoint, Shape, ShapeChanged};
use palisade_replication::Planted;
use palisade_shard::{Input, RecoveryError, Replayed, Runtime, ShardError, TICK_US};
use palisade_sync::{Receiver, Sender, Watermark, mailbox};
use palisade_timekeeping::TimeConfig;
use palisade_tls::Identity;
use palisade_wal::{DataDir, DataDirError, Log, Owner, WalError};
use palisade_wire::{AccessRole, ClusterSecret, ClusterVersion, PeerAddress, ShardId};
use prometheus_client::registry::Registry;
use rustix::process::{
    DumpableBehavior, Resource, Rlimit, getrlimit, set_dumpable_behavior, setrlimit,
};
use signal_hook::{consts::SIGHUP, iterator::Signals, low_level::signal_name};
use thiserror::Error;

use crate::{
    Config,
    access::{
        audit::{AuditError, AuditLog, AuditThread},
        clients::Clients,
        login::Claim,
        places::Places,
    },
    config::access::limit_of,
    connections::{
        client_connections::serve_client,
        listener::Acceptor,
        peer_connections::{dial_peer, serve_peer},
    },
    duties,
    executor::Executor,
    health_log,
    http::{Guard, History, Routes, Shards, serve},
    invitation::Invitations,
    log_progress::LogProgress,
    log_sync::sync_log,
    net::{
        discovery::discover,
        handshake::Gate,
        network::{ListenError, Network, own_address},
        outbound::Outbound,
        refusals::Side,
    },
    reactor::{ExecutorChoice, ExecutorThread, IdleThread, TcpListener, sleep, spawn},
    secrets::{SecretError, read_secrets},
    shard_command::{ShardCommand, open_pipe, send_drain},
    sql_listener::{SqlListener, SqlSessions},
    stop_signals::stop_signals,
    tables::NodeTables,
    time::{ClockHandle, ClockThread, ShardClock},
    tls::NodeTls,
    versions::SharedVersions,
    web::{Access, OverviewCache},
};

/// Time between two ticks of a shard.
const TICK: Duration = Duration::from_micros(TICK_US);

/// Time between two ticks while all replicas are idle and only heartbeats are sent.
const QUIET_TICK: Duration = Duration::from_millis(50);

/// Time limit of a drain, for all shards together. Past it, the node stops without having drained.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);

const MAILBOX_CAPACITY: usize = 1024;

/// Limit on the open connections of a listener. Fewer if the process may not open as many files.
const MAX_CONNECTIONS: usize = 4096;

/// Why a node did not start. It has served no request.
#[derive(Debug, Error)]
pub enum StartError {
    /// The data directory cannot be used.
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    /// A shard cannot start from its log.
    #[error(transparent)]
    Recovery(#[from] RecoveryError<WalError>),
    /// The node has no data, and its configuration contradicts the shape that its peers have.
    #[error(
        "this new node differs from a running peer: {0}. In a new cluster, that peer may be the \
         mistaken one. To change `shards` here, also delete this node's unused data directory"
    )]
    Shape(#[from] ShapeChanged),
    /// The clock is too far behind the last timestamp in the log: it was set back now, or was ahead
    /// before. Retryable once the clock is correct.
    #[error(
        "this node's clock shows {behind_ms} ms less than the last timestamp in its log, {last_ts}: it \
         was set back, or was ahead before; every commit would wait as long. Set the clock, or wait"
    )]
    ClockBehind {
        /// How far the clock is behind, in milliseconds.
        behind_ms: u64,
        /// The last timestamp in the log.
        last_ts: Timestamp,
    },
    /// The thread of the clock cannot start.
    #[error("the thread of the clock cannot start: {0}")]
    Clock(io::Error),
    /// The thread that deletes expired keys cannot start.
    #[error("the thread that deletes expired keys cannot start: {0}")]
    Reaper(io::Error),
    /// The secret of the cluster or the encryption key cannot be read.
    #[error(transparent)]
    Secret(#[from] SecretError),
    /// A file of the section `[tls]` cannot be used.
    #[error(transparent)]
    Tls(#[from] palisade_tls::LoadError),
    /// The audit log cannot be written.
    #[error(transparent)]
    Audit(#[from] AuditError),
    /// The node cannot listen on an address. Retryable once the port is free.
    #[error(transparent)]
    Listen(#[from] ListenError),
    /// The executor of a shard cannot start.
    #[error("the executor of a shard cannot start: {0}")]
    Executor(io::Error),
}

/// What other listeners in the process need of a node.
#[derive(Debug)]
pub struct StartedNode {
    /// Builds clients of the cluster, which reach this node's shards through pipes. It has no
    /// credential.
    pub builder: ClientBuilder,
    /// Builds clients with the rights of the node's web page.
    pub own_builder: ClientBuilder,
    /// The first addresses of those clients.
    pub addresses: Vec<Endpoint>,
    /// The certificate of the node.
    pub identity: Option<Identity>,
    /// The memory for the sessions of SQL, or 0 if it serves none.
    pub sql_memory_bytes: u64,
}

/// Ends the other listeners in the process, which still need the shards for that.
pub type BeforeDrain = Box<dyn FnOnce()>;

/// Runs a node until it receives one of the [`stop_signals`], and then drains it. Calls `started`
/// once every shard listens, and its result before the drain. The node logs when it serves, which
/// needs its peers. Its metrics include those in `registry`.
///
/// This function is not generic, so that the shards are compiled with this crate's optimization.
///
/// # Errors
///
/// [`StartError`], if a shard cannot start. Nothing was served.
pub fn run(
    config: Config,
    registry: Registry,
    sql: Option<SqlListener>,
    started: Box<dyn FnOnce(StartedNode) -> BeforeDrain + '_>,
) -> Result<(), StartError> {
    // Checks that can fail come before the panic hook and the threads.
    let Config { cluster_id, node, shards, .. } = config;
    let owner = Owner { cluster_id, node: node.0, shards };
    let secrets: Vec<ClusterSecret> =
        config.secret_file.as_deref().map_or(Ok(Vec::new()), read_secrets)?;
    if secrets.is_empty() && config.allow_unauthenticated {
        tracing::warn!("no secret_file: anyone who reaches a port may change the cluster");
    }
    let keys = config.encryption_key_file.as_deref().map_or(Ok(Vec::new()), read_secrets)?;
    if !keys.is_empty()
        && let Err(error) = set_dumpable_behavior(DumpableBehavior::NotDumpable)
    {
        tracing::warn!("a core dump would show the keys and the data: {error}");
    }
    let tls = NodeTls::start(&config)?;
    let age =
        if matches!(DataDir::is_claimed(&config.data_dir), Ok(true)) { "existing" } else { "new" };
    let data_dir = Arc::new(DataDir::open(&config.data_dir, owner, &keys)?);
    let path = &config.data_dir;
    tracing::info!(
        "node {} of cluster {cluster_id} uses the {age} data directory {path:?}",
        node.0
    );
    let config = Arc::new(config);
    let audit = AuditThread::start(&config)?;
    let network = Network::new(&config, tls)?;
    log_ports(&network, shards);
    raise_file_limit();
    let (executor, threads) = config.executor.start(shards).map_err(StartError::Executor)?;
    abort_on_panic();
    tracing::info!("the executor is {executor}");
    let mut signals = Signals::new(stop_signals()).expect("signals can be caught");

    let (senders, receivers): (Vec<_>, Vec<_>) =
        (0..config.shards).map(|_| mailbox::<ShardCommand>(MAILBOX_CAPACITY)).unzip();
    let verdict = Arc::new(Watermark::default());
    let (sql_overview, sql_sessions) = sql.map(|sql| (sql.overview, sql.sessions)).unzip();
    let key = secrets.first().map(|secret| secret.key(AccessRole::Client));
    let access = Access::new(&config, network.own_client_address(ShardId(0)), key);
    if let Some(address) = &config.metrics_address {
        let identity = network.tls.as_ref().map(|tls| tls.identity.clone());
        let routes = Routes {
            guard: Guard::new(&config, identity, audit.log()),
            shards: Shards { senders: senders.clone(), opened: verdict.clone() },
            history: History::new(config.data_dir.clone()),
            invitations: Invitations {
                access: access.clone(),
                config: config.clone(),
                secrets: secrets.clone(),
            },
            overviews: OverviewCache::new(access.clone(), sql_overview),
            registry,
        };
        net::TcpListener::bind(own_address(address)?)
            .and_then(|listener| serve(listener, routes))
            .map_err(|source| ListenError { address: address.clone(), source })?;
        let scheme = if config.http_tls().is_some() { "https" } else { "http" };
        tracing::info!("the web page and the metrics are at {scheme}://{address}/");
    }
    let (shapes, versions) = (Arc::new(Shapes::default()), Arc::new(SharedVersions::default()));
    let (times, mut shards) = (Arc::new(Times::default()), Vec::new());
    for (shard, (receiver, thread)) in receivers.into_iter().zip(threads).enumerate() {
        let shard = ShardId(u16::try_from(shard).expect("the config allows fewer"));
        let mut siblings = senders.clone();
        let own_mailbox = siblings.remove(usize::from(shard.0));
        let opened = Arc::new(Watermark::default());
        let drained = Arc::new(Watermark::default());
        let start = ShardThread {
            config: config.clone(),
            network: network.clone(),
            choice: executor.clone(),
            secrets: secrets.clone(),
            audit: audit.log(),
            data_dir: data_dir.clone(),
            shapes: shapes.clone(),
            times: times.clone(),
            versions: versions.clone(),
            sql_sessions: sql_sessions.clone(),
            shard,
            own_mailbox,
            siblings,
            commands: receiver,
            opened: opened.clone(),
            verdict: verdict.clone(),
            drained: drained.clone(),
        };
        let thread = spawn_shard(start, thread);
        shards.push(RunningShard { thread, opened, drained });
    }
    let mut check_stop = || {
        if signals.pending().next().is_some() {
            // Nothing was written or served, and opening a long log takes its time.
            tracing::info!("stopping before the logs are open");
            process::exit(0);
        }
    };
    let mut serves = Ok(None);
    if all_reach(&shards, LOG_READ, &mut check_stop) {
        let recorded = shapes.recorded.get();
        let key = secrets.first().map(|secret| secret.key(AccessRole::Peer));
        let shape = match recorded {
            Some(recorded) => Ok(config.shape(Some(recorded))),
            None => discover(&config, key, network.tls.as_ref(), &mut check_stop)
                .map_err(StartError::from),
        };
        serves = shape.and_then(|shape| {
            let shape = shapes.resolved.get_or_init(|| shape);
            if !all_reach(&shards, LISTENING, &mut check_stop) {
                return Ok(None);
            }
            let clock = times.start_clock(&config, shape, &data_dir, &senders)?;
            data_dir.begin_monitoring(&[])?;
            versions.follow(data_dir.clone(), recorded.is_none().then_some(shape.first_version))?;
            let key = secrets.first().map(|secret| secret.key(AccessRole::Admin));
            let access = Access::new(&config, network.own_client_address(ShardId(0)), key);
            duties::spawn(access, senders.clone()).map_err(StartError::Reaper)?;
            Ok(Some(clock))
        });
    }
    let all_opened = matches!(serves, Ok(Some(_)));
    verdict.advance(if all_opened { SERVE } else { GIVE_UP });
    if all_opened {
        let Access { builder, addresses, .. } =
            Access::new(&config, network.own_client_address(ShardId(0)), None);
        let identity = network.tls.as_ref().map(|tls| tls.identity.clone());
        let shape = shapes.resolved.get().expect("the node serves");
        let sql_memory_bytes =
            config.sql.as_ref().map_or(0, |sql| sql.memory_bytes(shape.first_version));
        let mailboxes = senders.clone();
        let own_node = OwnNode::new(node, move |shard| open_pipe(&mailboxes, shard));
        let before_drain = started(StartedNode {
            builder: builder.own_node(own_node),
            own_builder: access.builder,
            addresses,
            identity,
            sql_memory_bytes,
        });
        health_log::spawn(node, senders.clone());
        let signal = signals.forever().next().and_then(signal_name).unwrap_or("a signal");
        tracing::info!("{signal}: shutting down; another one ends the node at once");
        thread::spawn(move || {
            // A terminal that closes sends two hangups.
            if signals.forever().any(|signal| signal != SIGHUP) {
                tracing::warn!("stopping before the shutdown is complete");
                process::exit(1);
            }
        });
        before_drain();
    }
    finish(shards, &senders)?;
    serves?.into_iter().for_each(ClockThread::close);
    if let Err(error) = data_dir.record_progress() {
        tracing::warn!("{error}; the next start is as after a crash");
    }
    Ok(())
}

fn log_ports(network: &Network, shards: u16) {
    let [clients, peers] = network.listen_addresses(ShardId(0)).map(|first| match shards {
        1 => first.to_string(),
        _ => format!("{first}-{}", first.port() + (shards - 1)),
    });
    tracing::info!("the ports are {clients} for clients, and {peers} for peers");
}

/// The stages of a shard's start: it has read its log, and then it has recovered and listens.
const LOG_READ: u64 = 1;
const LISTENING: u64 = 2;

/// The shape of the cluster during a start.
#[derive(Default)]
struct Shapes {
    /// The shape in the log of any shard. The others must have the same, or none.
    recorded: OnceLock<Shape>,
    /// The configured shape with the keys that it omits, once all logs are read.
    resolved: OnceLock<Shape>,
}

/// The clock during a start and a stop.
#[derive(Default)]
struct Times {
    /// The bits of the highest timestamp in the log of any shard.
    logged: Watermark,
    /// Set before the shards serve.
    clock: OnceLock<ClockHandle>,
    /// The number of shards that need the clock no more.
    drained: AtomicU16,
}

impl Times {
    /// Starts the clock, once all shards have recovered.
    fn start_clock(
        &self,
        config: &Config,
        shape: &Shape,
        data_dir: &Arc<DataDir>,
        shards: &[Sender<ShardCommand>],
    ) -> Result<ClockThread, StartError> {
        let (settings, logged_ts) = (config.clock, Timestamp::from_bits(self.logged.get()));
        let time = TimeConfig {
            node: config.node,
            nonce: getrandom::u64().map_err(|error| StartError::Clock(io::Error::other(error)))?,
            wanted: settings.kind(shape.first_version, config.peer_round_trip_ms),
            began_on_utc: shape.first_version == ClusterVersion::OLDEST && !config.own().joined,
            max_offset_us: settings.max_offset_us,
            round_trip_us: u64::from(config.peer_round_trip_ms) * 1_000,
            planted: Planted::default(),
        };
        let clock =
            ClockThread::start((time, settings), data_dir.clone(), logged_ts, shards.into())
                .map_err(StartError::Clock)?;
        if self.clock.get_or_init(|| clock.handle.clone()).view().is_on_utc() {
            check_clock(settings.utc_clock().now().wall, logged_ts, settings.max_offset_us)?;
        }
        Ok(clock)
    }
}

/// Waits until all shards have reached a stage. Returns false if one has ended before.
fn all_reach(shards: &[RunningShard], stage: u64, mut check_stop: impl FnMut()) -> bool {
    shards.iter().all(|shard| {
        while !shard.opened.wait_for(stage, Duration::from_millis(100)) {
            check_stop();
            if shard.drained.get() > 0 {
                return false;
            }
        }
        true
    })
}

/// All shards have opened. Each may write to its log and serve.
const SERVE: u64 = 1;

/// A shard could not open. The others end and do not change their logs.
const GIVE_UP: u64 = 2;

/// Interval at which an open shard checks whether the others are open.
const VERDICT_PAUSE: Duration = Duration::from_millis(1);

struct RunningShard {
    thread: ExecutorThread<Result<(), StartError>>,
    /// The stage that the shard has reached: [`LOG_READ`] or [`LISTENING`].
    opened: Arc<Watermark>,
    /// 1 once the shard has ended.
    drained: Arc<Watermark>,
}

/// Drains all shards, and waits for their threads.
fn finish(shards: Vec<RunningShard>, senders: &[Sender<ShardCommand>]) -> Result<(), StartError> {
    let deadline = Instant::now() + DRAIN_TIMEOUT;
    send_drain(senders, || {
        thread::sleep(TICK);
        Instant::now() < deadline
    });
    for shard in &shards {
        let left = deadline.saturating_duration_since(Instant::now());
        if !shard.drained.wait_for(1, left) {
            tracing::error!("a shard did not stop in {DRAIN_TIMEOUT:?}: stopping all the same");
            process::exit(1);
        }
    }
    for shard in shards {
        shard.thread.join()?;
    }
    Ok(())
}

/// Fails if the log holds a timestamp further ahead of this clock than a new leader's commits are
/// and `max_offset_us`, the limit for messages of peers. This clock is then wrong now, or was wrong
/// before. New timestamps would still be above those in the log, but each commit would wait as long
/// as the clock lags before it is acknowledged.
fn check_clock(wall: Interval, last_ts: Timestamp, max_offset_us: u64) -> Result<(), StartError> {
    let behind_us = wall.beyond_us(last_ts);
    if behind_us > max_offset_us + MAX_COMMIT_LEAD_US {
        return Err(StartError::ClockBehind { behind_ms: behind_us / 1_000, last_ts });
    }
    Ok(())
}

/// Raises the limit on open files as far as this process may. Connections must not take the files
/// that the logs need.
pub fn raise_file_limit() {
    let limit = getrlimit(Resource::Nofile);
    // Fails only if the limit cannot be raised. Then it stays as it is.
    let _ = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit });
}

/// Returns how many connections a listener may have open: at most half of the files of the process
/// are shared by all listeners.
fn max_connections(shards: u16) -> usize {
    let files = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    let share = files / 2 / (2 * u64::from(shards));
    usize::try_from(share).unwrap_or(usize::MAX).clamp(1, MAX_CONNECTIONS)
}

/// Aborts the process on any panic. Otherwise a panic in a task would end one executor, and the
/// others would continue without it.
fn abort_on_panic() {
    let default = panic::take_hook();
    panic::set_hook(Box::new(move |info| {
        default(info);
        process::abort();
    }));
}

struct ShardThread {
    config: Arc<Config>,
    network: Network,
    choice: ExecutorChoice,
    secrets: Vec<ClusterSecret>,
    audit: Arc<AuditLog>,
    data_dir: Arc<DataDir>,
    shapes: Arc<Shapes>,
    times: Arc<Times>,
    versions: Arc<SharedVersions>,
    sql_sessions: Option<SqlSessions>,
    shard: ShardId,
    own_mailbox: Sender<ShardCommand>,
    siblings: Vec<Sender<ShardCommand>>,
    commands: Receiver<ShardCommand>,
    opened: Arc<Watermark>,
    /// [`SERVE`] once all shards have opened, or [`GIVE_UP`] once one has failed to.
    verdict: Arc<Watermark>,
    drained: Arc<Watermark>,
}

fn spawn_shard(
    start: ShardThread,
    thread: IdleThread<Result<(), StartError>>,
) -> ExecutorThread<Result<(), StartError>> {
    // Pin shards only if each has a core of its own. Where nodes share cores, the kernel schedules
    // better.
    let cores = thread::available_parallelism().map_or(1, usize::from);
    let has_own = usize::from(start.config.shards) == cores && start.config.nodes.len() == 1;
    let core = has_own.then_some(usize::from(start.shard.0));
    let drained = start.drained.clone();
    let main = move || async move {
        let result = run_shard(start).await;
        drained.advance(1);
        result
    };
    thread.run(core, main)
}

/// Opens the log of a shard, whose records go to `replayed`, and the file of its tables.
fn open_files(
    config: &Config,
    data_dir: &DataDir,
    at: PeerAddress,
    own_mailbox: Sender<ShardCommand>,
    replayed: &mut Replayed,
) -> Result<(Log, NodeTables), WalError> {
    let (options, progress) = (config.log_options(at.shard), LogProgress::new(at));
    let progress = |done| progress.report(done);
    let log = Log::open_in(data_dir, options, &progress, |record| replayed.visit(record))?;
    if log.backend() != options.backend {
        tracing::info!(
            "the log of shard {} uses the backend \"direct\", because its file system copies on \
             write, can't map files for writes, or is too full for a sparse segment",
            at.shard.0
        );
    }
    // If the mailbox is full, its messages make a turn due.
    let wake = move || drop(own_mailbox.try_send(ShardCommand::Wake));
    Ok((log, NodeTables::open(data_dir, at.shard.0, wake)?))
}

async fn run_shard(start: ShardThread) -> Result<(), StartError> {
    let ShardThread {
        config,
        network,
        choice,
        secrets,
        audit,
        data_dir,
        shapes,
        times,
        versions,
        sql_sessions,
        shard,
        own_mailbox,
        siblings,
        mut commands,
        opened,
        verdict,
        ..
    } = start;
    let at = PeerAddress { node: config.node, shard };
    let clock = config.clock.utc_clock();

    let mut replayed = Replayed::default();
    let opened_files = open_files(&config, &data_dir, at, own_mailbox, &mut replayed);
    let mut files = opened_files.map_err(RecoveryError::Log)?;
    let recorded =
        replayed.shape().map_err(|error| RecoveryError::from(ShardError::from(error)))?;
    if let Some(recorded) = recorded {
        shapes.recorded.get_or_init(|| recorded);
    }
    opened.advance(LOG_READ);
    let shape = loop {
        match shapes.resolved.get() {
            Some(shape) => break shape,
            None if verdict.get() == GIVE_UP => return Ok(()),
            None => sleep(VERDICT_PAUSE).await,
        }
    };

    files.1.set_limit(config.data_limit_bytes(shape));
    let seed =
        clock.now().wall.latest_us ^ (u64::from(at.node.0) << 32) ^ (u64::from(shard.0) << 48);
    let shard_config = config.shard_config(shard, shape, data_dir.cipher().is_some(), seed);
    let peers: BTreeMap<PeerAddress, Rc<Outbound>> = config
        .nodes
        .iter()
        .filter(|node| node.node != config.node && shard.0 < shape.bootstrap.shards)
        .map(|node| (PeerAddress { node: node.node, shard }, Outbound::unconnected()))
        .collect();
    let ranges = shape.range_map();
    let mut runtime = Runtime::from_replayed(shard_config, ranges, replayed, files, clock.now())?;
    runtime.shard_mut().set_executor(choice.status());
    times.logged.advance(runtime.shard().logged_ts().to_bits());
    let [client_address, peer_address] = network.listen_addresses(shard);
    let listen = |address| {
        TcpListener::bind(address).map_err(|source| ListenError { address: address.into(), source })
    };
    let (client_listener, peer_listener) = (listen(client_address)?, listen(peer_address)?);
    // Write nothing before all shards accept the configuration. A shard with a new log would record
    // a shape that another shard refuses.
    opened.advance(LISTENING);
    while verdict.get() == 0 {
        sleep(VERDICT_PAUSE).await;
    }
    if verdict.get() == GIVE_UP {
        return Ok(());
    }
    let node_clock = times.clock.get().expect("it has started before the verdict").clone();
    let clock = ShardClock::new(node_clock, clock, shard.0 == 0);
    let port_limit = max_connections(config.shards);
    let connections =
        (Clients::new(shard, config.limits, port_limit, audit), peers.clone(), sql_sessions);
    let executor = Executor::new(at, clock, versions, network, runtime, siblings, connections);

    let gate =
        Rc::new(Gate::new(config.cluster_id, at, shape, &secrets, executor.network.tls.clone()));
    let clients = Acceptor {
        side: Side::Client,
        places: Places::new(port_limit, limit_of(config.limits.connections_per_address)),
        executor: executor.clone(),
        gate: gate.clone(),
        serve: serve_client,
    };
    spawn(clients.clone().run(client_listener));
    let other_nodes = Acceptor {
        side: Side::Peer,
        places: Places::new(port_limit, None),
        executor: executor.clone(),
        gate: gate.clone(),
        serve: serve_peer,
    };
    spawn(other_nodes.run(peer_listener));
    for (to, outbound) in peers {
        let address = config.peer_address(to).expect("peers were made from the config");
        spawn(dial_peer(executor.clone(), gate.clone(), to, address, outbound));
    }
    let adding = executor.clone();
    spawn(async move {
        loop {
            for (to, address, outbound) in adding.next_peers().await {
                spawn(dial_peer(adding.clone(), gate.clone(), to, address, outbound));
            }
        }
    });
    spawn(sync_log(executor.clone(), config.log, config.fails_after_syncs()));
    let ticking = executor.clone();
    spawn(async move {
        loop {
            ticking.inbox.push(Input::Tick);
            sleep(if ticking.is_quiet() { QUIET_TICK } else { TICK }).await;
        }
    });
    let obeying = executor.clone();
    spawn(async move {
        let mut batch = Vec::new();
        while commands.recv_batch(&mut batch, MAILBOX_CAPACITY).await > 0 {
            for command in batch.drain(..) {
                match command {
                    ShardCommand::Install(descriptor) => obeying.install(descriptor),
                    ShardCommand::Relay(envelope) => {
                        obeying.inbox.push(Input::Relayed(envelope));
                    }
                    ShardCommand::Connect(pipe) => clients.accept_pipe(*pipe),
                    ShardCommand::Drain => obeying.inbox.push(Input::Drain),
                    // Fails if the asker has given up.
                    ShardCommand::Report(reply) => drop(reply.send(obeying.report())),
                    ShardCommand::Duties(progress, reply) => {
                        progress.into_iter().for_each(|it| obeying.record_progress(it));
                        reply.send(obeying.needs()).ok();
                    }
                    ShardCommand::Ping(reply) => drop(reply.send(())),
                    ShardCommand::CheckToken(hash, reply) => {
                        drop(reply.send(obeying.log_in(Claim::Token(hash))));
                    }
                    ShardCommand::FollowRefusal(sibling) => obeying.follow_refusal(sibling),
                    ShardCommand::SiblingChecked(sibling) => obeying.sibling_checked(sibling),
                    ShardCommand::Wake => {}
                }
            }
            obeying.inbox.wake();
        }
    });
    executor.run().await;
    if times.drained.fetch_add(1, Ordering::Relaxed) + 1 < config.shards && shard.0 == 0 {
        // The clock needs the connections and the lease of this shard.
        executor.run_until(|| times.drained.load(Ordering::Relaxed) == config.shards).await;
    }
    Ok(())
}
