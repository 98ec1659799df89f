//! The executor of one shard: the state that its tasks share, and the loop of turns.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    process,
    rc::Rc,
    sync::Arc,
    time::Duration,
};

use palisade_access::Policy;
use palisade_base::Signal;
use palisade_clock::{read_monotonic_us, read_wall_us};
use palisade_control::Decision;
use palisade_map::{Endpoint, MapUpdate, NodeDescriptor};
use palisade_replication::{Append, InvalidMessage};
use palisade_shard::{
    ConnectionId, Damage, Input, Notices, PeerBody, PeerMessage, RangeEnvelope, RefusalCause,
    RejectionStorm, Runtime, ShardEffects,
};
use palisade_sync::Sender;
use palisade_wal::{Log, MappedPages, SyncPlan};
use palisade_wire::{
    ClusterVersion, Duty, Encode, FrameKind, LoginRefusal, NodeId, PeerAddress, RangeId, Response,
    ShardId, write_frame,
};

use crate::{
    access::{
        client::Client,
        clients::Clients,
        login::{Claim, Login},
    },
    cpu_times::CpuReader,
    duty_reports::{Needs, Progress},
    inbox::Inbox,
    metrics::ShardReport,
    net::{
        framing::PartialFrames,
        network::Network,
        outbound::Outbound,
        refusals::{ConnectionError, Refusals, Side},
    },
    reactor::{kernel_entries, sleep, yield_now},
    shard_command::ShardCommand,
    sql_listener::SqlSessions,
    tables::NodeTables,
    time::ShardClock,
    versions::SharedVersions,
    warnings::Warnings,
};

/// How long the replies of a drained shard are sent at most, in microseconds.
const SEND_REPLIES_US: u64 = 1_000_000;

/// State that the tasks of a shard's executor share. Nothing is borrowed across an await.
pub(crate) struct Executor {
    pub(crate) at: PeerAddress,
    pub(crate) clock: ShardClock,
    pub(crate) versions: Arc<SharedVersions>,
    pub(crate) network: Network,
    pub(crate) inbox: Inbox,
    pub(crate) clients: RefCell<Clients>,
    pub(crate) sql_sessions: Option<SqlSessions>,
    pub(crate) peers: RefCell<BTreeMap<PeerAddress, Rc<Outbound>>>,
    /// Peers that were added while the node runs, and are to be dialed.
    added_peers: RefCell<Vec<(PeerAddress, Endpoint, Rc<Outbound>)>>,
    was_added: Signal,
    pub(crate) partial_of_clients: PartialFrames,
    pub(crate) partial_of_peers: PartialFrames,
    /// Raised when a record was appended to the log.
    pub(crate) appended: Signal,
    runtime: RefCell<Runtime<Log, NodeTables>>,
    cpu: CpuReader,
    siblings: Siblings,
    refusals: Refusals,
    /// Of the node's duties. Only the first shard receives it.
    progress: RefCell<Progress>,
    /// When the shard started, in microseconds since the Unix epoch.
    started_us: u64,
    /// When the shard was first seen to have drained.
    drained_us: Cell<Option<u64>>,
    warnings: Warnings,
    /// The latest version of each added node. Updates may arrive in any order.
    node_versions: RefCell<BTreeMap<NodeId, u64>>,
}

/// The other shards of the node, and what they have not received yet.
struct Siblings {
    mailboxes: Vec<Sender<ShardCommand>>,
    /// Changes that a sibling's mailbox had no room for; sent again in the next turn.
    unsent: RefCell<Vec<(usize, MapUpdate)>>,
    /// True once all other shards of the node have received the refusal of this one.
    know_refusal: Cell<bool>,
    /// True once they all know that this shard has checked its log.
    know_check: Cell<bool>,
}

impl Executor {
    pub(crate) fn new(
        at: PeerAddress,
        clock: ShardClock,
        versions: Arc<SharedVersions>,
        network: Network,
        runtime: Runtime<Log, NodeTables>,
        siblings: Vec<Sender<ShardCommand>>,
        (clients, peers, sql_sessions): (
            Clients,
            BTreeMap<PeerAddress, Rc<Outbound>>,
            Option<SqlSessions>,
        ),
    ) -> Rc<Self> {
        versions.take_from(runtime.shard());
        let added = runtime.shard().added_nodes().to_vec();
        let started_us = read_wall_us();
        let executor = Rc::new(Self {
            at,
            clock,
            versions,
            network,
            inbox: Inbox::new(),
            clients: RefCell::new(clients),
            sql_sessions,
            peers: RefCell::new(peers),
            added_peers: RefCell::default(),
            was_added: Signal::default(),
            partial_of_clients: PartialFrames::default(),
            partial_of_peers: PartialFrames::default(),
            appended: Signal::default(),
            runtime: RefCell::new(runtime),
            cpu: CpuReader::new(1 + siblings.len() as u64),
            siblings: Siblings {
                mailboxes: siblings,
                unsent: RefCell::default(),
                know_refusal: Cell::new(false),
                know_check: Cell::new(false),
            },
            refusals: Refusals::new(at),
            progress: RefCell::default(),
            started_us,
            drained_us: Cell::new(None),
            warnings: Warnings::new(at),
            node_versions: RefCell::default(),
        });
        added.iter().for_each(|node| executor.add_peer(node));
        executor
    }

    /// Runs turns until the shard is drained.
    pub(crate) async fn run(&self) {
        self.run_until(|| self.is_drained()).await;
        self.clients.borrow().abandon_requests();
    }

    /// Runs turns until a condition holds after one.
    pub(crate) async fn run_until(&self, is_done: impl Fn() -> bool) {
        let mut wake_after_us = None;
        loop {
            match wake_after_us {
                None => self.inbox.wait().await,
                Some(0) => {}
                Some(us) => {
                    let time = sleep(Duration::from_micros(us));
                    futures_lite::future::or(self.inbox.wait(), time).await;
                }
            }
            let effects = self.turn();
            let wakes_us = effects.wake_after_us;
            self.carry_out(effects);
            self.maintain_log();
            let backlog_us = self.runtime.borrow().backlog_due_us();
            wake_after_us = [wakes_us, backlog_us].into_iter().flatten().min();
            if is_done() {
                return;
            }
            if wake_after_us == Some(0) || self.inbox.is_due() {
                // Let the readers run, so that the next turn processes more inputs at once.
                yield_now().await;
                if !self.inbox.is_due() {
                    // No input waits for the next turn, so a due sync is submitted before it.
                    yield_now().await;
                }
            }
        }
    }

    fn turn(&self) -> ShardEffects {
        let mut runtime = self.runtime.borrow_mut();
        runtime.shard_mut().set_kernel_entries(kernel_entries());
        self.versions.pass_to(runtime.shard_mut());
        let now = self.clock.read_for(runtime.shard_mut());
        if runtime.shard().awaits_cpu_times(now.monotonic_us) {
            let times = self.cpu.read(now.monotonic_us);
            runtime.shard_mut().record_cpu_times(times, now.monotonic_us);
        }
        let effects = runtime.turn(&mut self.inbox.inputs(), now);
        if effects.has_storage_work {
            let duration_us = self.now_us() - now.monotonic_us;
            runtime.shard_mut().record_storage_turn(duration_us);
        }
        self.inbox.turn_ended();
        let shard = runtime.shard();
        self.versions.take_from(shard);
        self.clock.take_from(shard, now);
        if let Some(cause) = shard.refusal() {
            self.spread_refusal(cause);
        } else if !self.siblings.know_check.get() && shard.is_log_checked() {
            self.siblings.know_check.set(self.notify_siblings(ShardCommand::SiblingChecked));
        }
        if self.at.shard.0 == 0 && shard.is_removed(self.at.node) && self.warnings.removal() {
            // SIGTERM starts the planned shutdown. `raise` fails only for an invalid signal.
            let _ = signal_hook::low_level::raise(signal_hook::consts::SIGTERM);
        }
        self.warnings.check_shape(shard);
        effects
    }

    /// Logs why the shard is refused, and closes the connections of its clients, which send their
    /// pending requests elsewhere. Stops the other shards of the node.
    fn spread_refusal(&self, cause: RefusalCause) {
        if self.warnings.refusal(cause) {
            self.clients.borrow().close_all();
        }
        if !self.siblings.know_refusal.get() && !matches!(cause, RefusalCause::Sibling(_)) {
            self.siblings.know_refusal.set(self.notify_siblings(ShardCommand::FollowRefusal));
        }
    }

    /// Sends a command about this shard to the others of the node. Returns false if a mailbox is
    /// full, so that the next turn must repeat it.
    fn notify_siblings(&self, command: fn(ShardId) -> ShardCommand) -> bool {
        self.siblings.mailboxes.iter().all(|to| to.try_send(command(self.at.shard)).is_ok())
    }

    /// Records that another shard of the node has checked its log.
    pub(crate) fn sibling_checked(&self, sibling: ShardId) {
        self.runtime.borrow_mut().shard_mut().sibling_checked(sibling);
    }

    /// Stops taking part, because another shard of the node is refused.
    pub(crate) fn follow_refusal(&self, sibling: ShardId) {
        self.runtime.borrow_mut().shard_mut().follow_refusal(sibling);
    }

    fn maintain_log(&self) {
        let now_us = self.now_us();
        let Some(prepared) = self.runtime.borrow_mut().maintain(now_us) else { return };
        // A log that shrinks needs a sync without an append.
        self.appended.raise();
        if let Err(error) = prepared {
            self.warnings.failed_preparation(&error, now_us);
        }
    }

    fn carry_out(&self, effects: ShardEffects) {
        let ShardEffects { appends, mut sends, mut replies, installs, relays, .. } = effects;
        if let Some(notices) = effects.notices {
            self.handle_notices(*notices);
        }
        self.write(appends);
        self.send(&mut sends);
        self.reply(&mut replies);
        self.runtime.borrow_mut().shard_mut().reuse_lists(sends, replies);
        relays.into_iter().for_each(|envelope| self.relay(envelope));
        for descriptor in installs {
            self.install(descriptor.clone());
            let all = (0..self.siblings.mailboxes.len()).map(|at| (at, descriptor.clone()));
            self.siblings.unsent.borrow_mut().extend(all);
        }
        self.send_installs();
    }

    fn handle_notices(&self, notices: Notices) {
        let Notices { reconnects, slow, storm, invalid, diverged, decisions, .. } = notices;
        for peer in notices.suspected {
            tracing::info!("{} suspects {peer}: its heartbeats have ceased", self.at);
        }
        for damage in notices.damage {
            match damage {
                Damage::Found(table) => tracing::error!("{}: {table}", self.at),
                Damage::Unreadable(entry) => tracing::error!(
                    "{}: {entry}. This replica stops, until another one that has applied the entry \
                     sends its data. Check that all nodes run a released program",
                    self.at
                ),
                Damage::Repaired(range) => {
                    tracing::info!(
                        "{}: the data of {range} was replaced by another replica's",
                        self.at
                    );
                }
            }
        }
        // A restart applies the earlier decisions again.
        let decisions = decisions.iter().filter(|it| it.proposed_us >= self.started_us);
        for Decision { change, reason, .. } in decisions {
            tracing::info!("{change}, because {reason}");
        }
        if let Some((range, index)) = diverged {
            tracing::error!(
                "{}: the data of {range} differs from that of most other replicas after entry {index}: \
                 the memory or the disk of this machine may be faulty. The node stops. Drain it, check \
                 the machine, and add it again with an empty data directory and a new number",
                self.at
            );
            process::abort();
        }
        if let Some((range, InvalidMessage { from, reason })) = invalid {
            let from = from.map_or("the log".to_owned(), |peer| peer.to_string());
            tracing::error!(
                "{}: ignored what no correct node sends, from {from} about {range}: {reason}",
                self.at
            );
        }
        self.warnings.slow_requests(&slow, || self.now_us());
        if let Some(RejectionStorm { rejections, during_us, reason }) = storm {
            let seconds = during_us / 1_000_000;
            tracing::warn!(
                "{}: rejected {rejections} requests within {seconds} s, most often: {reason}",
                self.at
            );
        }
        let peers = self.peers.borrow();
        reconnects.iter().filter_map(|at| peers.get(at)).for_each(|peer| peer.close());
    }

    /// Writes to the log. If the log is full, the process stops, which is like a crash just before
    /// the write.
    fn write(&self, appends: Vec<(RangeId, Append)>) {
        let mut runtime = self.runtime.borrow_mut();
        if !appends.is_empty() || runtime.backlog_due_us().is_some() {
            self.appended.raise();
        }
        let written = runtime.write(appends);
        drop(runtime);
        if let Err(error) = written {
            let runtime = self.runtime.borrow();
            let pinning: Vec<_> = runtime.log().pinning().take(8).map(RangeId).collect();
            tracing::error!(
                "{}: {error}; the node stops to keep its promises. Of {} segments, the first is \
                 kept for {pinning:?}",
                self.at,
                runtime.log().live_segments()
            );
            process::abort();
        }
    }

    /// Returns true if a node was removed from the cluster.
    pub(crate) fn is_removed(&self, node: NodeId) -> bool {
        self.runtime.borrow().shard().is_removed(node)
    }

    /// Returns the oldest version of a client that may connect.
    pub(crate) fn oldest_client(&self) -> ClusterVersion {
        let of_cluster = self.versions.oldest_client();
        if self.runtime.borrow().shard().range_map().has_first_ranges() {
            return of_cluster;
        }
        of_cluster.max(ClusterVersion::RECORDED_VERSIONS)
    }

    /// Returns where this node reaches the client port of a shard, or `None` if it is unknown.
    pub(crate) fn client_address(&self, at: PeerAddress) -> Option<Endpoint> {
        let runtime = self.runtime.borrow();
        let node = runtime.shard().client_addresses().iter().find(|it| it.node == at.node)?;
        let advertised = node.client.get(usize::from(at.shard.0))?;
        let is_own = at.node == self.at.node;
        Some(if is_own { self.network.own_client_address(at.shard) } else { advertised.clone() })
    }

    /// Takes in a change of the range map. Dials a node that was added.
    pub(crate) fn install(&self, update: MapUpdate) {
        match &update {
            MapUpdate::Node(node) if node.is_removed => {
                let removed = PeerAddress { node: node.node, ..self.at };
                let outbound = self.peers.borrow_mut().remove(&removed);
                outbound.inspect(|outbound| outbound.end());
            }
            MapUpdate::Node(node) => self.add_peer(node),
            MapUpdate::Range(_) | MapUpdate::Layout(_) | MapUpdate::Whole(_) => {}
        }
        self.inbox.push(Input::Install(update));
    }

    /// Dials a node that was added to the running cluster, if it is new and has this shard.
    fn add_peer(&self, added: &NodeDescriptor) {
        let peer = PeerAddress { node: added.node, ..self.at };
        let mut peers = self.peers.borrow_mut();
        let mut versions = self.node_versions.borrow_mut();
        let latest = versions.entry(added.node).or_default();
        *latest = added.version.max(*latest);
        let is_current = added.version == *latest && !added.is_removed;
        let Some(location) = added.location.as_ref().filter(|_| is_current) else { return };
        if location.shards(self.runtime.borrow().shard().founder_shards()) <= peer.shard.0 {
            peers.remove(&peer).inspect(|outbound| outbound.end());
        } else if peer != self.at && !peers.contains_key(&peer) {
            let outbound = Outbound::unconnected();
            peers.insert(peer, outbound.clone());
            let address = location.peer_address(peer.shard);
            self.added_peers.borrow_mut().push((peer, address, outbound));
            self.was_added.raise();
        }
    }

    /// Waits for peers that were added, and returns them with their addresses.
    pub(crate) async fn next_peers(&self) -> Vec<(PeerAddress, Endpoint, Rc<Outbound>)> {
        self.was_added.wait().await;
        self.added_peers.take()
    }

    fn send(&self, sends: &mut [(PeerAddress, PeerMessage)]) {
        let peers = self.peers.borrow();
        let (oldest_peer, mut is_any_busy) = (self.versions.oldest_peer(), false);
        for (to, message) in &mut *sends {
            // Frames to a peer that is unreachable or too slow are dropped. The protocols expect
            // message loss.
            if let Some(peer) = peers.get(to) {
                if peer.version() < oldest_peer {
                    // The directory was raised after this connection was opened.
                    peer.close();
                }
                message.restrict_to(peer.version());
                let encode = |out: &mut _| message.encode(out);
                // A heartbeat may overtake other messages, as in the simulator's network.
                match message.body {
                    PeerBody::Hello(_) => {
                        is_any_busy |= peer.is_busy();
                        peer.push_urgent(|out| write_frame(out, FrameKind::Peer, encode))
                    }
                    _ => peer.push_message(FrameKind::Peer, encode),
                };
            }
        }
        for (to, _) in sends {
            if let Some(peer) = peers.get(to) {
                peer.send();
            }
        }
        if is_any_busy {
            self.runtime.borrow_mut().shard_mut().record_busy_link(self.now_us());
        }
    }

    /// Returns the time of the monotonic clock, in microseconds.
    pub(crate) fn now_us(&self) -> u64 {
        read_monotonic_us()
    }

    /// Counts and logs a connection with `other` that has failed.
    pub(crate) fn report_connection(&self, side: Side, other: String, error: &ConnectionError) {
        self.refusals.report(side, other, error, self.now_us());
    }

    /// Returns the users and roles, or `None` if the shard can't tell that they are current.
    pub(crate) fn policy(&self) -> Option<Arc<Policy>> {
        self.runtime.borrow().shard().policy(self.now_us()).cloned()
    }

    /// Looks up the rights of a credential.
    pub(crate) fn log_in(&self, claim: Claim) -> Result<Login, LoginRefusal> {
        Login::new(claim, self.policy().as_deref(), read_wall_us())
    }

    /// Answers and counts a request that the shard does not see.
    pub(crate) fn answer(&self, client: &Client, response: &Response) {
        self.runtime.borrow_mut().shard_mut().record_rejected(response);
        client.answer(response);
    }

    /// Sends the answers of a turn, and then reviews the logins. In this order, an administrator
    /// who revokes its own token receives the outcome.
    fn reply(&self, replies: &mut [(ConnectionId, Response)]) {
        let (runtime, mut clients) = (self.runtime.borrow(), self.clients.borrow_mut());
        let (shard, now_us) = (runtime.shard(), self.now_us());
        clients.reply(replies, shard.range_map(), &self.network);
        if clients.maintain(shard.policy(now_us).map(Arc::as_ref), now_us) {
            self.inbox.wake();
        }
    }

    /// Passes a message to the shard of this node that it is for. Drops it if that shard is too
    /// busy: its sender repeats it.
    fn relay(&self, envelope: RangeEnvelope) {
        let [to, own] =
            [envelope.next_shard(self.at.node), self.at.shard].map(|it| usize::from(it.0));
        let envelope = Box::new(envelope);
        if to == own {
            return self.inbox.push(Input::Relayed(envelope));
        }
        // The siblings are in order, without this shard.
        if let Some(sibling) = self.siblings.mailboxes.get(to - usize::from(to > own)) {
            let _ = sibling.try_send(ShardCommand::Relay(envelope));
        }
    }

    /// Sends changes of the map to the other shards, in order. Those that find a full mailbox are
    /// sent again in the next turn.
    fn send_installs(&self) {
        send_in_order(&mut self.siblings.unsent.borrow_mut(), |sibling, update| {
            let sent =
                self.siblings.mailboxes[sibling].try_send(ShardCommand::Install(update.clone()));
            !sent.is_err_and(|error| error.is_retryable())
        });
    }

    /// Returns the next sync plan, or `None` if everything is durable.
    pub(crate) fn next_sync(&self) -> Option<SyncPlan> {
        self.runtime.borrow().sync_plan()
    }

    /// Returns the pages of a plan, if the log is mapped.
    pub(crate) fn mapped_pages(&self, plan: &SyncPlan) -> Option<MappedPages> {
        self.runtime.borrow().log().mapped_pages(plan)
    }

    /// Copies the part at offset `at` of a plan's pages to `out`.
    pub(crate) fn copy_pages(&self, plan: &SyncPlan, at: usize, out: &mut [u8]) {
        out.copy_from_slice(&self.runtime.borrow().log().pages(plan)[at..at + out.len()]);
    }

    /// Takes in that a sync has ended, which began at `began_us` on the monotonic clock.
    pub(crate) fn synced(&self, plan: &SyncPlan, began_us: u64) {
        let now_us = self.now_us();
        let mut runtime = self.runtime.borrow_mut();
        runtime.shard_mut().record_sync(
            plan.pages.end - plan.pages.start,
            now_us.saturating_sub(began_us),
            now_us,
        );
        let durable = runtime.synced(plan);
        drop(runtime);
        self.inbox.push(durable);
    }

    pub(crate) fn sync_failed(&self) {
        self.runtime.borrow_mut().log_mut().sync_failed();
    }

    /// Returns what an operator sees of the shard.
    pub(crate) fn report(&self) -> ShardReport {
        let mut runtime = self.runtime.borrow_mut();
        let now = self.clock.read_for(runtime.shard_mut());
        let shard = runtime.shard();
        let peers = self.peers.borrow();
        let peers = peers.iter();
        ShardReport {
            status: shard.status(now),
            versions: shard.versions(),
            is_draining: shard.is_draining(),
            clients: self.clients.borrow().report(),
            certificate: self.network.tls.as_ref().map(|tls| tls.identity.status()),
            progress: self.progress.borrow().clone(),
            failed_connections: self.refusals.counts(),
            peer_queued_bytes: peers.map(|(at, peer)| (*at, peer.queued_bytes())).collect(),
        }
    }

    pub(crate) fn needs(&self) -> Needs {
        Needs::of(self.runtime.borrow().shard())
    }

    /// Passes the lapses of the whole node to the shard's status.
    pub(crate) fn record_progress(&self, progress: Progress) {
        let audit = self.clients.borrow().is_audit_failing();
        let audit = audit.then(|| Duty::Audit.lapse("can't write its audit log: its log says why"));
        let tls = self.network.tls.as_ref().filter(|tls| tls.identity.status().is_reload_failing);
        let tls = tls.map(|_| Duty::Certificate.lapse("can't use its TLS files: its log says why"));
        let lapses = progress.lapses().chain(audit).chain(tls).collect();
        self.runtime.borrow_mut().shard_mut().set_node_lapses(lapses);
        self.progress.replace(progress);
    }

    /// Returns true if no replica needs ticks.
    pub(crate) fn is_quiet(&self) -> bool {
        self.runtime.borrow().shard().active_replicas() == 0
    }

    /// Returns true if the shard has drained, and its replies are sent. Does not wait for clients
    /// that do not read them.
    fn is_drained(&self) -> bool {
        let runtime = self.runtime.borrow();
        if !runtime.shard().is_drained() {
            return false;
        }
        let now_us = self.now_us();
        let since_us = self.drained_us.get().unwrap_or(now_us);
        self.drained_us.set(Some(since_us));
        let sent = self.clients.borrow().are_answers_sent();
        let ends = sent || now_us >= since_us + SEND_REPLIES_US;
        if ends {
            tracing::info!(
                "{}: shut down, leads {} ranges",
                self.at,
                runtime.shard().leaderships()
            );
        }
        ends
    }
}

/// Removes the messages that `try_send` accepts. None overtakes a refused one to the same receiver,
/// whose thread may make room at any moment.
fn send_in_order<T>(unsent: &mut Vec<(usize, T)>, mut try_send: impl FnMut(usize, &T) -> bool) {
    let mut full = Vec::new();
    unsent.retain(|(receiver, message)| {
        if !full.contains(receiver) && !try_send(*receiver, message) {
            full.push(*receiver);
        }
        full.contains(receiver)
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_message_overtakes_one_that_found_a_full_mailbox() {
        let mut unsent = vec![(0, 'a'), (0, 'b'), (1, 'b'), (0, 'c'), (1, 'c')];
        send_in_order(&mut unsent, |receiver, message| (receiver, *message) != (0, 'b'));
        assert_eq!(unsent, [(0, 'b'), (0, 'c')]);
    }
}
