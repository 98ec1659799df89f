//! The clients of a shard: delivers their answers, and reviews their logins.

use std::{collections::BTreeMap, net::SocketAddr, rc::Rc, sync::Arc};

use palisade_access::Policy;
use palisade_clock::read_wall_us;
use palisade_map::{RangeMap, ViewCopies};
use palisade_shard::ConnectionId;
use palisade_wire::{ClusterVersion, LoginRefusal, Offer, Outcome, Rejection, Response, ShardId};

use super::{
    accounts::{Accounts, Seat},
    audit::{AuditCounts, AuditLog, Event, Origin},
    client::Client,
    login::Login,
    places::Place,
};
use crate::{
    config::access::LimitsConfig,
    net::{
        network::Network,
        outbound::{Outbound, QueuedBytes},
        refusals::Side,
    },
    quota::Usage,
};

/// Time between two reviews of all logins, in microseconds. A new policy begins one at once.
const REVIEW_US: u64 = 100_000;

/// Limit on the users that one turn looks up again, so that a review does not delay heartbeats.
const LOOKUPS_PER_TURN: usize = 128;

/// A request without an answer is given up after one to two of these intervals, in microseconds.
const EXPIRY_US: u64 = 30_000_000;

/// The clients of a shard, including those that use it as a tunnel.
#[derive(Debug)]
pub(crate) struct Clients {
    shard: ShardId,
    audit: Arc<AuditLog>,
    table: BTreeMap<ConnectionId, Rc<Client>>,
    next_connection: u64,
    accounts: Accounts,
    queued_bytes: QueuedBytes,
    view_copies: ViewCopies,
    /// The number of the policy with which the last review began.
    policy_number: Option<u64>,
    /// The first connection that the running review has not reached.
    review_from: Option<ConnectionId>,
    /// On the monotonic clock.
    review_due_us: u64,
    expiry_due_us: u64,
    logins: BTreeMap<&'static str, u64>,
    limited_requests: u64,
}

/// The metrics of a shard's clients.
#[derive(Debug)]
pub(crate) struct ClientsReport {
    /// Excludes tunnels.
    pub(crate) connections: usize,
    /// Bytes of answers that wait for clients to read.
    pub(crate) queued_bytes: usize,
    /// By method.
    pub(crate) logins: BTreeMap<&'static str, u64>,
    pub(crate) limited_requests: u64,
    pub(crate) are_users_known: bool,
    /// Of the whole node.
    pub(crate) audit: Vec<AuditCounts>,
}

impl Clients {
    pub(crate) fn new(
        shard: ShardId,
        limits: LimitsConfig,
        port_limit: usize,
        audit: Arc<AuditLog>,
    ) -> Self {
        Self {
            shard,
            audit,
            table: BTreeMap::new(),
            next_connection: 0,
            accounts: Accounts::new(limits, port_limit),
            queued_bytes: QueuedBytes::default(),
            view_copies: ViewCopies::default(),
            policy_number: None,
            review_from: None,
            review_due_us: 0,
            expiry_due_us: 0,
            logins: BTreeMap::new(),
            limited_requests: 0,
        }
    }

    /// Takes one of the user's connections, or fails with [`LoginRefusal::UserLimit`].
    pub(crate) fn seat(&mut self, login: &Login) -> Result<Seat, LoginRefusal> {
        self.accounts.seat(login)
    }

    /// Adds a client whose handshake is complete, and audits its login.
    pub(crate) fn connect(
        &mut self,
        login: Login,
        (address, is_tls): (SocketAddr, bool),
        Offer { version, client_node, .. }: Offer,
    ) -> (ConnectionId, Rc<Client>) {
        *self.logins.entry(login.actor.method).or_default() += 1;
        let quota = self.accounts.quota(&login, address.ip().into());
        let outbound = Outbound::new(self.queued_bytes.clone(), quota.charge(Usage::Answer, 0));
        outbound.set_version(version);
        let origin = Origin::at_shard(self.shard, Side::Client.name(), address).with_tls(is_tls);
        let client = Rc::new(Client::new(login, origin, quota, outbound, self.audit.clone()));
        client.record(Event::Login);
        let connection = ConnectionId::new(self.next_connection, client_node);
        self.next_connection += 1;
        self.table.insert(connection, client.clone());
        (connection, client)
    }

    /// Audits an event about a connection that is not in the table.
    pub(crate) fn record(&self, side: Side, place: &Place, event: Event) {
        let origin = Origin::at_shard(self.shard, side.name(), place.address);
        self.audit.record(origin, place.actor.borrow().as_ref(), event);
    }

    pub(crate) fn count_limited_request(&mut self) {
        self.limited_requests += 1;
    }

    /// Adapts the answers of the shard to their clients, and starts sending them.
    pub(crate) fn reply(
        &mut self,
        replies: &mut [(ConnectionId, Response)],
        map: &RangeMap,
        network: &Network,
    ) {
        for (connection, response) in replies {
            let Some(client) = self.table.get(connection) else { continue };
            let Some((id, paid_bytes)) = client.finish(response.request_id, &response.outcome)
            else {
                continue;
            };
            response.request_id = id;
            client.conceal(response, map, &mut self.view_copies);
            let (outbound, outcome) = (&client.outbound, &mut response.outcome);
            if outbound.version() == ClusterVersion::OLDEST && !adapt_to_oldest(outcome, network) {
                outbound.close();
                continue;
            }
            let is_limited = client.exceeds_quota(outcome, paid_bytes);
            self.limited_requests += u64::from(is_limited);
            let large_bytes = outcome.large_value_bytes();
            if is_limited || large_bytes.is_some_and(|bytes| !outbound.has_room_for(bytes)) {
                // A few such reads at once must not close the connection. They are retried.
                *outcome = Outcome::Rejected(Rejection::Overloaded);
            }
            client.answer(response);
        }
    }

    /// Reviews the logins and expires requests when that is due, by the monotonic clock. Returns
    /// true if the review needs another turn.
    pub(crate) fn maintain(&mut self, policy: Option<&Policy>, now_us: u64) -> bool {
        if now_us >= self.expiry_due_us {
            self.expiry_due_us = now_us + EXPIRY_US;
            self.table.values().for_each(|client| client.expire_requests());
            self.accounts.prune();
        }
        let number = policy.map(Policy::number);
        let is_due = now_us >= self.review_due_us || number != self.policy_number;
        if is_due && self.review_from.is_none() {
            (self.review_due_us, self.policy_number) = (now_us + REVIEW_US, number);
            self.table.retain(|_, client| !client.has_left());
            self.review_from = Some(ConnectionId(0));
        }
        self.review_from = self.review_from.and_then(|first| self.review(first, policy));
        self.review_from.is_some()
    }

    /// Reviews logins from `first` on. Returns the connection at which to continue.
    fn review(&self, first: ConnectionId, policy: Option<&Policy>) -> Option<ConnectionId> {
        let (wall_us, mut lookups) = (read_wall_us(), 0);
        for (connection, client) in self.table.range(first..) {
            if lookups == LOOKUPS_PER_TURN {
                return Some(*connection);
            }
            lookups += usize::from(client.review(policy, wall_us));
        }
        None
    }

    /// Closes all connections but the tunnels.
    pub(crate) fn close_all(&self) {
        self.table.values().for_each(|client| client.outbound.close());
    }

    pub(crate) fn are_answers_sent(&self) -> bool {
        self.table.values().all(|client| client.outbound.is_empty())
    }

    /// Audits the pending changes of a shard that stops.
    pub(crate) fn abandon_requests(&self) {
        self.table.values().for_each(|client| client.abandon_requests());
    }

    pub(crate) fn is_audit_failing(&self) -> bool {
        self.audit.is_failing()
    }

    pub(crate) fn report(&self) -> ClientsReport {
        ClientsReport {
            connections: self.table.values().filter(|it| !it.outbound.is_closed()).count(),
            queued_bytes: self.queued_bytes.get(),
            logins: self.logins.clone(),
            limited_requests: self.limited_requests,
            are_users_known: self.policy_number.is_some(),
            audit: self.audit.counts().into(),
        }
    }
}

/// Rewrites a range map for a client of version 19. Returns false if that can't follow the map.
fn adapt_to_oldest(outcome: &mut Outcome, network: &Network) -> bool {
    match outcome {
        Outcome::RangeMap(topology) => {
            network.for_oldest_client(topology).map(|adapted| *topology = adapted).is_some()
        }
        Outcome::MapPart(_) => false,
        _ => true,
    }
}
