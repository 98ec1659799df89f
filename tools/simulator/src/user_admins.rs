//! The administrators who change users and roles while the cluster serves.

use palisade_access::{PolicyCall, PolicyChange, PolicyError, PolicyReply};
use palisade_shard::ConnectionId;
use palisade_wire::{ClusterVersion, Operation, Outcome, RangeId, Request, Token};

use crate::{
    Parameters, Violation, World,
    invariants::{Policies, named},
    parameters::stream,
};

/// The number of concurrent calls.
const ADMINISTRATORS: usize = 2;

/// Makes concurrent calls that often conflict or fail, and sends late copies of their requests.
#[derive(Debug)]
pub(crate) struct UserAdmins {
    random: fastrand::Rng,
    pending: Vec<Pending>,
    /// All requests so far.
    sent: Vec<Operation>,
    /// The id and the result of each call that has ended.
    results: Vec<(u64, Result<u64, PolicyError>)>,
}

#[derive(Debug)]
struct Pending {
    id: u64,
    call: PolicyCall,
    /// The connections of all tries of its present request.
    tries: Vec<ConnectionId>,
}

impl UserAdmins {
    pub(crate) fn new(parameters: &Parameters) -> Self {
        let (pending, sent, results) = Default::default();
        Self { random: stream(parameters.seed, "user admins"), pending, sent, results }
    }

    /// Takes in replies, and sends the next requests.
    pub(crate) fn act(&mut self, world: &mut World) {
        if !world.parameters.has_users {
            return;
        }
        if self.pending.len() < ADMINISTRATORS && self.random.u8(0..3) == 0 {
            let (id, changes) = (self.random.u64(..), vec![self.draw_change()]);
            let call = PolicyCall::new(id, changes).expect("its names are valid");
            self.pending.push(Pending { id, call, tries: Vec::new() });
        }
        for mut pending in std::mem::take(&mut self.pending) {
            if let Some(result) = pending.take_reply(world) {
                self.results.push((pending.id, result));
                continue;
            }
            let operation = Operation::Policy(pending.call.request().to_bytes());
            self.sent.push(operation.clone());
            pending.tries.extend(self.send(operation, world));
            self.pending.push(pending);
        }
        if self.random.u8(0..4) == 0
            && let Some(late) = self.random.choice(&self.sent)
        {
            self.send(late.clone(), world);
        }
    }

    fn draw_change(&mut self) -> PolicyChange {
        let (user, role) = (format!("user{}", self.random.u8(0..3)), "client".to_owned());
        let hash = Token::from_bytes([self.random.u8(0..4); 32]).hash();
        match self.random.u8(0..8) {
            0 | 1 => PolicyChange::AddUser { user },
            2 => PolicyChange::RemoveUser { user },
            3 => PolicyChange::GrantRole { user, role },
            4 => PolicyChange::RevokeRole { user, role },
            5 => PolicyChange::AddToken { user, hash, expires_us: None },
            6 => PolicyChange::RevokeToken { user, id: hash.id() },
            _ => PolicyChange::RevokeCertificates { user },
        }
    }

    /// Sends a request to the leader, or to any shard, which may forward it.
    fn send(&mut self, operation: Operation, world: &mut World) -> Option<ConnectionId> {
        let shards: Vec<_> = world.shards().map(|(at, _)| at).collect();
        let leader = world.leader(RangeId::CONTROL).filter(|_| self.random.u8(0..3) > 0);
        let to = leader.or_else(|| self.random.choice(shards))?;
        // An old program closes the connection.
        let program = world.nodes[usize::from(to.node.0)].installation.program;
        let request = Request { may_forward: true, ..Request::new(1, operation) };
        (program > ClusterVersion::OLDEST).then(|| world.send_request(to, request))
    }

    /// Checks that each call has taken effect once if it has succeeded, and otherwise never.
    pub(crate) fn check(&self, world: &World) -> Result<(), Violation> {
        let (policies, mut results) = (&world.invariants.policies, self.results.iter());
        named(Policies::ONCE, results.try_for_each(|(id, it)| policies.check_result(*id, it)))
    }
}

impl Pending {
    /// Passes the latest reply to the call. Returns its result, if it has ended.
    fn take_reply(&mut self, world: &mut World) -> Option<Result<u64, PolicyError>> {
        let answers = world.script.answers.extract_if(.., |(to, _)| self.tries.contains(to));
        let replies = answers.filter_map(|(_, response)| match response.outcome {
            Outcome::Policy(reply) => Some(PolicyReply::from_bytes(&reply)),
            _ => None,
        });
        let reply = replies.last()?;
        self.tries.clear();
        self.call.receive(reply).transpose()
    }
}
