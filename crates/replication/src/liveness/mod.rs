//! Failure detection, promises and leases between shards, for all of their groups at once.
//!
//! The problem: a follower must detect that its leader is lost, and a leader that its followers
//! are. One heartbeat per group costs thousands of messages a second on a shard with thousands of
//! groups, nearly all of them idle. Here each pair of shards exchanges one heartbeat for all of
//! their groups, and an idle group costs nothing (the idea of CockroachDB's store liveness).
//!
//! Rules that make this safe:
//! - A follower treats every heartbeat of its leader's shard as the leader's own. It *promises* not
//!   to vote against the leader for [`PeerTiming::promise_us`] after receiving it.
//! - A heartbeat echoes the send time of the latest one received. The echoes of a majority give the
//!   leader a lease, counted from when it *sent* the heartbeats that they echo. The lease is
//!   shorter than the promise by more than clocks drift meanwhile.
//! - A replica that stops leading or following *revokes* that no later than with the next heartbeat
//!   of its shard. The heartbeats repeat the range and the term until the peer has confirmed them.
//! - A shard that has just restarted neither leads nor follows. Each start of a shard has a number,
//!   its *session*, which all its messages carry. Once a peer has seen a session, it drops the
//!   messages of earlier ones and no longer counts on what they stood for. The restarted shard
//!   itself keeps its earlier promises until they expire.
//!
//! The detector is adaptive: a peer is suspected once its heartbeats stay away for much longer than
//! their usual interval, within bounds. A suspected peer may be live. Terms and promises keep every
//! decision safe that depends on a suspicion.

mod detector;
mod heartbeat;
mod leases;
mod revocations;
mod slowness;

use std::{collections::BTreeMap, mem};

use palisade_wire::{NodeId, NodeProblem, PeerAddress};

pub use detector::PeerTiming;
pub use heartbeat::Heartbeat;
pub use revocations::{Revocation, Revoked};

use detector::Arrivals;
use revocations::Unconfirmed;
use slowness::{
    MIN_SLOW_US, MIN_THROTTLED_SLOW_US, SlownessDetector, much_longer_us, slow_threshold_us,
};

/// A shard's view of all other shards with which it shares groups.
#[derive(Debug)]
pub struct Peers {
    timing: PeerTiming,
    session: u64,
    started_us: u64,
    /// The longest promise that an earlier session may have given, in microseconds.
    earlier_promise_us: u64,
    /// True if this shard is about to stop.
    draining: bool,
    /// The syncs of the shard's log.
    disk: SlownessDetector,
    /// The round trips to the peers.
    links: SlownessDetector,
    /// Until when round trips are not compared, because this shard was busy.
    busy_until_us: u64,
    /// See [`Peers::record_throttling`].
    throttled_until_us: Option<u64>,
    peers: BTreeMap<PeerAddress, Peer>,
}

#[derive(Debug, Default)]
struct Peer {
    /// The peer's latest session, or 0 before its first message.
    session: u64,
    /// Arrival time of the latest heartbeat of that session, and the latest send time received.
    heard: Option<(u64, u64)>,
    /// Send time of the latest heartbeat of this shard that the peer echoed in that session.
    acked_us: Option<u64>,
    /// Time of the first tick of that session.
    met_us: Option<u64>,
    /// Since when heartbeats have passed both ways without a pause.
    steady_since_us: Option<u64>,
    heartbeat_due_us: u64,
    arrivals: Arrivals,
    /// The round trips to the peer.
    link: SlownessDetector,
    revocations: Unconfirmed,
    /// How long the peer's promises last, in microseconds.
    promise_us: u64,
    /// The peer's fastest recent sync of its log, in microseconds. 0 if there was none.
    fastest_sync_us: u64,
    /// The peer's fastest recent round trip to any shard, in microseconds. 0 if there was none.
    fastest_round_trip_us: u64,
    /// True if the peer has a much slower disk or network than others.
    is_slow: bool,
    /// True if the peer finds the link to this shard slow.
    finds_link_slow: bool,
    /// True if the peer is about to stop.
    draining: bool,
    /// How many of the peer's revocations this shard has processed.
    taken_in: u64,
    /// The nodes that the peer does not hear.
    unheard: Vec<NodeId>,
    /// The state as of the last [`Peers::tick`].
    state: PeerState,
    /// When the connection was last reported as broken, or first looked at.
    reported_us: Option<u64>,
    /// How often it was reported since an echo arrived.
    reports: u32,
}

/// How long round trips are not compared after the shard was busy, in microseconds.
const BUSY_US: u64 = 1_000_000;

/// For how long a shard counts as throttled after it was, in microseconds.
const THROTTLED_US: u64 = 2_000_000;

/// How long a peer may take to start, in microseconds, and after each start until it answers: the
/// connections of both directions are made one after the other.
const START_US: u64 = 3_000_000;

/// How long no echo may arrive until the connection counts as broken. Doubles with each report, up
/// to about a minute: the peer may be down, or the way back may be broken.
const BROKEN_AFTER_US: u64 = 2_000_000;
const MAX_DOUBLINGS: u32 = 5;

/// Whether the peer's heartbeats arrive here, and whether this shard's heartbeats reach the peer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct PeerState {
    heard: bool,
    hears: bool,
    /// The peer can't be worked with.
    missing: bool,
    /// The link to the peer is much slower than those to others.
    slow_link: bool,
}

/// The changes that a [`Peers::tick`] has found.
#[derive(Debug, Default)]
pub struct PeerChanges {
    /// True if heartbeats began or ceased to pass either way, or a link became slow or normal.
    pub any: bool,
    /// The peers whose heartbeats have ceased to arrive, although they announced no stop.
    pub suspected: Vec<PeerAddress>,
}

impl Peers {
    /// Creates the view of a shard whose `session` began now.
    pub fn new(
        timing: PeerTiming,
        session: u64,
        peers: impl IntoIterator<Item = PeerAddress>,
        now_us: u64,
    ) -> Self {
        let peers = peers.into_iter().map(|peer| (peer, Peer::default())).collect();
        Self {
            timing,
            session,
            started_us: now_us,
            earlier_promise_us: timing.promise_us,
            draining: false,
            disk: SlownessDetector::default(),
            links: SlownessDetector::default(),
            busy_until_us: 0,
            throttled_until_us: None,
            peers,
        }
    }

    /// Sets how long the promises of earlier sessions may last, if they were longer than those of
    /// this one, in microseconds.
    pub fn inherit_promises(&mut self, earlier_us: u64) {
        self.earlier_promise_us = earlier_us.max(self.timing.promise_us);
    }

    /// Returns the configured network round trip between the two most distant nodes, in
    /// microseconds. 0 within one data center.
    pub fn round_trip_us(&self) -> u64 {
        self.timing.round_trip_us
    }

    /// Returns true if there are no peers.
    pub(crate) fn is_alone(&self) -> bool {
        self.peers.is_empty()
    }

    /// Adds a peer, if it is new.
    pub fn add(&mut self, peer: PeerAddress) {
        self.peers.entry(peer).or_default();
    }

    /// Forgets a peer that has left the cluster.
    pub fn remove(&mut self, peer: PeerAddress) {
        self.peers.remove(&peer);
    }

    /// Returns this shard's session, which rises with each of its starts.
    pub fn session(&self) -> u64 {
        self.session
    }

    /// Records the session of a message. Returns `None` if the message must be dropped, because its
    /// sender is unknown or has started a later session. Returns `Some(true)` if the session is
    /// new: the peer has restarted.
    pub fn observe(&mut self, from: PeerAddress, session: u64) -> Option<bool> {
        let peer = self.peers.get_mut(&from)?;
        if session < peer.session {
            return None;
        }
        let restarted = session > peer.session;
        if restarted {
            let revocations = peer.revocations.for_next_session();
            // The link stays the same.
            let link = mem::take(&mut peer.link);
            *peer = Peer { session, revocations, link, ..Peer::default() };
        }
        Some(restarted)
    }

    /// Handles a heartbeat whose session was observed. Returns its new revocations, which the
    /// groups must handle at once.
    pub fn receive(
        &mut self,
        from: PeerAddress,
        heartbeat: &Heartbeat,
        now_us: u64,
    ) -> Vec<Revocation> {
        let session = self.session;
        let held_us = heartbeat.echo_held_us;
        let took_us = now_us.saturating_sub(heartbeat.echo_us).saturating_sub(held_us);
        let (fastest_us, min_slow_us) = (self.links.fastest_us(), self.min_slow_round_trip_us());
        // The comparison takes a pass over all peers, which a fast round trip does not need.
        let slow_us = if took_us < min_slow_us { None } else { self.slow_round_trip_us() };
        let Some(peer) = self.peers.get_mut(&from) else { return Vec::new() };
        if let Some((at_us, _)) = peer.heard {
            peer.arrivals.count(now_us.saturating_sub(at_us));
        }
        let bore_us = peer.heard.map_or(0, |(_, bore_us)| bore_us).max(heartbeat.sent_us);
        peer.heard = Some((now_us, bore_us));
        // Heartbeats may arrive in another order. A peer that drains does so until it ends.
        peer.draining |= heartbeat.draining;
        peer.promise_us = heartbeat.promise_us;
        peer.fastest_sync_us = heartbeat.fastest_sync_us;
        peer.fastest_round_trip_us = heartbeat.fastest_round_trip_us;
        peer.is_slow = heartbeat.is_slow;
        peer.finds_link_slow = heartbeat.is_link_slow;
        peer.unheard.clone_from(&heartbeat.unheard);
        if heartbeat.to_session != session {
            // Its echo and its numbers refer to an earlier session of this shard.
            return Vec::new();
        }
        // An echo of a heartbeat that was not sent yet would make a lease last too long.
        if (1..=now_us).contains(&heartbeat.echo_us) {
            let is_first_echo = peer.acked_us < Some(heartbeat.echo_us);
            peer.acked_us = peer.acked_us.max(Some(heartbeat.echo_us));
            // After a pause of this process, many heartbeats with the same echo have waited.
            if is_first_echo && now_us >= self.busy_until_us {
                self.links.record(took_us, slow_us, now_us);
                // Without a faster link, the own network may be at fault.
                let slow_us =
                    much_longer_us(fastest_us).max(peer.link.much_longer_us()).max(min_slow_us);
                peer.link.record(took_us, (fastest_us > 0).then_some(slow_us), now_us);
            }
        }
        peer.revocations.confirm(heartbeat.taken_in);
        let known = peer.taken_in.saturating_sub(heartbeat.confirmed);
        let known = usize::try_from(known).unwrap_or(usize::MAX);
        let new: Vec<_> = heartbeat.revocations.iter().skip(known).copied().collect();
        peer.taken_in += new.len() as u64;
        new
    }

    /// Queues a revocation for `peer`. The heartbeats repeat it until the peer has confirmed it.
    pub fn revoke(&mut self, peer: PeerAddress, revocation: Revocation) {
        if let Some(peer) = self.peers.get_mut(&peer) {
            peer.revocations.push(revocation);
        }
    }

    /// Makes the next heartbeat to `peer` due at once, because it waits for a revocation.
    pub fn hasten_heartbeat(&mut self, peer: PeerAddress) {
        if let Some(peer) = self.peers.get_mut(&peer) {
            peer.heartbeat_due_us = 0;
        }
    }

    /// Makes all later heartbeats say that this shard is about to stop. The next ones are due at
    /// once.
    pub fn drain(&mut self) {
        self.draining = true;
        self.peers.values_mut().for_each(|peer| peer.heartbeat_due_us = 0);
    }

    /// Returns true if this shard is about to stop.
    pub(crate) fn is_draining(&self) -> bool {
        self.draining
    }

    /// Returns true if leadership may be handed over to a peer: it is live, and is not about to
    /// stop.
    pub(crate) fn may_take_over(&self, peer: PeerAddress) -> bool {
        self.peers.get(&peer).is_some_and(|peer| peer.state.heard && !peer.draining)
    }

    /// Returns true if the disk or the network of a peer is much slower than those of most others.
    pub(crate) fn is_slow_at(&self, peer: PeerAddress) -> bool {
        self.peers.get(&peer).is_some_and(|peer| peer.is_slow)
    }

    /// Returns `SlowDisk` or `SlowNetwork` if the disk or the network of this shard is much slower
    /// than those of most peers, as of the last [`Peers::watch_speed`], or was so recently.
    pub fn slowness(&self) -> Option<NodeProblem> {
        if self.disk.is_slow() {
            Some(NodeProblem::SlowDisk)
        } else {
            self.links.is_slow().then_some(NodeProblem::SlowNetwork)
        }
    }

    /// Returns the fastest recent round trip to a peer, in microseconds, or 0 if there was none.
    pub fn fastest_round_trip_us(&self) -> u64 {
        self.links.fastest_us()
    }

    /// Returns the fastest recent sync of the shard's log, in microseconds, or 0 if there was none.
    pub fn fastest_sync_us(&self) -> u64 {
        self.disk.fastest_us()
    }

    /// Records a sync of the shard's log that ends now and took `took_us`.
    pub fn record_sync(&mut self, took_us: u64, now_us: u64) {
        let slow_us = self.slow_sync_us();
        self.disk.record(took_us, slow_us, now_us);
    }

    /// Records that heartbeats may be late because of this shard: requests wait for the processor,
    /// or much data is queued for a peer. Round trips are not compared for a second.
    pub fn record_busy(&mut self, now_us: u64) {
        self.busy_until_us = now_us + BUSY_US;
        self.links.excuse();
        self.peers.values_mut().for_each(|peer| peer.link.excuse());
    }

    /// Records that this shard has used up its CPU time, and has waited for more. All of its syncs
    /// and round trips may then be late, so for two seconds only a very long one counts as slow.
    pub fn record_throttling(&mut self, now_us: u64) {
        self.throttled_until_us = Some(now_us + THROTTLED_US);
    }

    /// Compares the disk and the network of this shard with those of its peers. `waits_since_us` is
    /// since when the shard's writes have waited without any becoming durable.
    pub fn watch_speed(&mut self, waits_since_us: Option<u64>, now_us: u64) {
        self.throttled_until_us.take_if(|until_us| *until_us <= now_us);
        let slow_us = self.slow_sync_us();
        self.disk.watch(waits_since_us, slow_us, now_us);
        self.links.watch(None, None, now_us);
        self.peers.values_mut().for_each(|peer| peer.link.watch(None, None, now_us));
    }

    fn slow_sync_us(&self) -> Option<u64> {
        slow_threshold_us(self.heard().map(|peer| peer.fastest_sync_us), self.min_slow_us())
    }

    fn min_slow_us(&self) -> u64 {
        if self.throttled_until_us.is_some() { MIN_THROTTLED_SLOW_US } else { MIN_SLOW_US }
    }

    /// Nodes may be as far apart as the configuration says.
    fn min_slow_round_trip_us(&self) -> u64 {
        self.min_slow_us() + 2 * self.timing.round_trip_us
    }

    fn slow_round_trip_us(&self) -> Option<u64> {
        // They may also be as far apart as they have been before.
        let min_slow_us = self.min_slow_round_trip_us().max(self.links.much_longer_us());
        slow_threshold_us(self.heard().map(|peer| peer.fastest_round_trip_us), min_slow_us)
    }

    fn heard(&self) -> impl Iterator<Item = &Peer> {
        self.peers.values().filter(|peer| peer.state.heard)
    }

    /// Updates the state of all peers.
    pub fn tick(&mut self, now_us: u64) -> PeerChanges {
        let timing = self.timing;
        let mut changed = PeerChanges::default();
        for (address, peer) in &mut self.peers {
            peer.met_us.get_or_insert(now_us);
            let state = peer.state(&timing, now_us);
            if state.heard && state.hears {
                peer.steady_since_us.get_or_insert(now_us);
            } else {
                peer.steady_since_us = None;
            }
            if peer.state.heard && !state.heard && !peer.draining {
                changed.suspected.push(*address);
            }
            changed.any |= mem::replace(&mut peer.state, state) != state;
        }
        changed
    }

    /// Returns the peers that have echoed no new heartbeat of this shard for two seconds, and
    /// again after longer times. Another connection may reach them: TCP waits for up to minutes
    /// before it sends again on one that lost packets.
    pub fn broken_connections(&mut self, now_us: u64) -> Vec<PeerAddress> {
        let mut broken = Vec::new();
        for (address, peer) in &mut self.peers {
            let reported_us = *peer.reported_us.get_or_insert(now_us);
            if peer.acked_us.is_some_and(|us| us > reported_us) {
                peer.reports = 0;
            }
            let since_us = peer.acked_us.unwrap_or(0).max(reported_us);
            let broken_after_us = BROKEN_AFTER_US + 10 * self.timing.round_trip_us;
            if since_us + (broken_after_us << peer.reports.min(MAX_DOUBLINGS)) <= now_us {
                peer.reported_us = Some(now_us);
                peer.reports += 1;
                broken.push(*address);
            }
        }
        broken
    }

    /// Returns the heartbeats that are due.
    ///
    /// Call this at the end of a turn, after every group's revocations of the turn were passed to
    /// [`Peers::revoke`]. A heartbeat echoes what arrived in the turn, and an echo without the
    /// revocation would renew a lease that the turn has ended.
    pub fn heartbeats(&mut self, now_us: u64) -> Vec<(PeerAddress, Heartbeat)> {
        let unheard = self.peers.iter().filter(|(_, peer)| !peer.state.heard);
        let unheard: Vec<_> = unheard.map(|(address, _)| address.node).collect();
        let PeerTiming { heartbeat_us, promise_us, .. } = self.timing;
        let own = Heartbeat {
            sent_us: now_us,
            promise_us,
            draining: self.draining,
            fastest_sync_us: self.disk.fastest_us(),
            fastest_round_trip_us: self.links.fastest_us(),
            is_slow: self.slowness().is_some(),
            unheard,
            ..Heartbeat::default()
        };
        let due = self.peers.iter_mut().filter(|(_, peer)| now_us >= peer.heartbeat_due_us);
        due.map(|(address, peer)| {
            peer.heartbeat_due_us = now_us + heartbeat_us;
            (*address, peer.heartbeat(own.clone()))
        })
        .collect()
    }

    /// Returns a peer's latest session, or 0.
    pub fn session_of(&self, peer: PeerAddress) -> u64 {
        self.peers.get(&peer).map_or(0, |peer| peer.session)
    }

    /// Returns true if a peer is part of the cluster.
    pub fn knows(&self, peer: PeerAddress) -> bool {
        self.peers.contains_key(&peer)
    }

    /// Returns true if a peer's heartbeats arrived recently, as of the last tick.
    pub fn is_heard(&self, peer: PeerAddress) -> bool {
        self.peers.get(&peer).is_some_and(|peer| peer.state.heard)
    }

    /// Returns true if heartbeats pass both ways, or the peer has only just started to send them.
    #[inline]
    pub fn is_reachable(&self, peer: PeerAddress) -> bool {
        self.peers.get(&peer).is_some_and(|it| it.state.heard && (!it.state.missing || it.draining))
    }

    /// Returns the nodes from which a majority of this shard and the peers that it hears receive no
    /// heartbeats, in ascending order. Takes one pass over the peers.
    pub fn silent_nodes(&self) -> Vec<NodeId> {
        let (mut witnesses, mut misses) = (1, BTreeMap::<PeerAddress, usize>::new());
        for (at, peer) in &self.peers {
            witnesses += usize::from(peer.state.heard);
            let missed = if peer.state.heard { &peer.unheard[..] } else { &[at.node] };
            for &node in missed {
                *misses.entry(PeerAddress { node, ..*at }).or_default() += 1;
            }
        }
        // A node is no witness of its own silence.
        misses.retain(|at, count| 2 * *count > witnesses - usize::from(self.is_heard(*at)));
        misses.into_keys().map(|at| at.node).collect()
    }

    /// Returns true if this shard's heartbeats reached a peer recently, as of the last tick.
    pub(crate) fn hears(&self, peer: PeerAddress) -> bool {
        self.peers.get(&peer).is_some_and(|peer| peer.state.hears)
    }

    /// Returns true if a peer is heard, and its latest heartbeat does not name `node` as unheard.
    pub(crate) fn reports_hearing(&self, peer: PeerAddress, node: NodeId) -> bool {
        self.peers.get(&peer).is_some_and(|peer| peer.reports_hearing(node))
    }

    /// Returns true if heartbeats have passed both ways for at least `for_us`, as of the last tick.
    pub(crate) fn is_steady(&self, peer: PeerAddress, for_us: u64, now_us: u64) -> bool {
        let since_us = self.peers.get(&peer).and_then(|peer| peer.steady_since_us);
        since_us.is_some_and(|since_us| since_us + for_us <= now_us)
    }

    /// Returns true if a peer can't be worked with, as of the last tick: it is about to stop, or
    /// heartbeats do not pass both ways. A peer that has just started gets time for that.
    pub fn is_missing(&self, peer: PeerAddress) -> bool {
        self.peers.get(&peer).is_none_or(|peer| peer.state.missing)
    }

    /// Returns the peers through which messages can reach a silent one, as far as heartbeats show.
    /// There are none for a peer that is not silent.
    pub fn detours_to(&self, to: PeerAddress) -> impl Iterator<Item = PeerAddress> + Clone {
        let silent = self.peers.get(&to).filter(|peer| peer.state.missing && !peer.draining);
        silent.into_iter().flat_map(move |target| {
            let passes = move |(at, via): &(&PeerAddress, &Peer)| {
                let is_unheard = target.state.heard && target.unheard.contains(&at.node);
                via.reports_hearing(to.node) && !via.state.missing && !is_unheard
            };
            self.peers.iter().filter(passes).map(|(at, _)| *at)
        })
    }

    /// Returns why a peer can't be worked with, or `None` if it can.
    pub fn loss_of(&self, peer: PeerAddress) -> Option<NodeProblem> {
        let is_draining = self.peers.get(&peer).is_some_and(|peer| peer.draining);
        self.is_missing(peer).then_some(if is_draining {
            NodeProblem::Stopping
        } else {
            NodeProblem::Silent
        })
    }

    /// Returns true if the link to a peer is much slower than those to others and than it was
    /// before, as of the last tick, or was so recently. Both ends must find that: a busy node
    /// answers late on all of its links.
    pub(crate) fn has_slow_link(&self, peer: PeerAddress) -> bool {
        self.peers.get(&peer).is_some_and(|peer| peer.state.slow_link)
    }

    /// Returns the nodes of the peers with such a link.
    pub fn slow_links(&self) -> Vec<NodeId> {
        let slow = self.peers.iter().filter(|(_, peer)| peer.state.slow_link);
        slow.map(|(at, _)| at.node).collect()
    }

    /// Returns how long ago the latest heartbeat was sent that a peer has echoed, in microseconds.
    pub fn echo_age_us(&self, peer: PeerAddress, now_us: u64) -> Option<u64> {
        Some(now_us.saturating_sub(self.peers.get(&peer)?.acked_us?))
    }

    /// Returns the address of every peer.
    pub fn addresses(&self) -> impl Iterator<Item = PeerAddress> + '_ {
        self.peers.keys().copied()
    }
}

impl Peer {
    fn reports_hearing(&self, node: NodeId) -> bool {
        self.state.heard && !self.unheard.contains(&node)
    }

    /// Adds what concerns this peer to the heartbeat of the shard.
    fn heartbeat(&self, own: Heartbeat) -> Heartbeat {
        // An echo renews every lease that is not revoked in this heartbeat or an earlier one. So
        // there is no echo while some revocations do not fit.
        let is_complete = self.revocations.fit();
        let (heard_us, echo_us) = self.heard.unwrap_or((own.sent_us, 0));
        Heartbeat {
            to_session: self.session,
            echo_us: if is_complete { echo_us } else { 0 },
            echo_held_us: own.sent_us.saturating_sub(heard_us),
            is_link_slow: self.link.is_slow(),
            taken_in: self.taken_in,
            confirmed: self.revocations.confirmed(),
            revocations: self.revocations.first(),
            ..own
        }
    }

    fn state(&self, timing: &PeerTiming, now_us: u64) -> PeerState {
        let suspect_us = self.arrivals.suspect_us(timing);
        let lately = |at_us: u64| at_us + suspect_us > now_us;
        let heard = self.heard.is_some_and(|(at_us, _)| lately(at_us));
        let hears = self.acked_us.is_some_and(lately);
        // An echo takes a round trip and up to an interval longer than a heartbeat.
        let answers = self.acked_us.is_some_and(|at_us| lately(at_us + suspect_us));
        let start_us = START_US + 10 * timing.round_trip_us;
        let has_started = self.met_us.is_some_and(|met_us| met_us + start_us <= now_us);
        let is_silent = !heard && (self.heard.is_some() || has_started);
        let missing = self.draining || is_silent || !answers && has_started;
        PeerState { heard, hears, missing, slow_link: self.link.is_slow() && self.finds_link_slow }
    }
}

#[cfg(test)]
mod tests;
