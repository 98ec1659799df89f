//! The parts of a world that the load uses in one step.

use palisade_router::{Call, CallId, RouterInput};
use palisade_wire::ClusterVersion;

use crate::{
    Parameters, Violation,
    clients::{ClientSend, Clients},
    node::Node,
};

pub(crate) struct Stage<'a> {
    pub(crate) parameters: &'a Parameters,
    pub(crate) now_us: u64,
    pub(crate) nodes: &'a [Node],
    pub(crate) clients: &'a mut Clients,
    pub(crate) sends: &'a mut Vec<ClientSend>,
    pub(crate) violation: &'a mut Option<Violation>,
}

impl Stage<'_> {
    /// Returns true once the directories of all nodes have the version with deadlines. A commit
    /// that has some then waits for the cluster to use it.
    pub(super) fn has_deadlines(&self) -> bool {
        self.nodes.iter().all(|node| node.installation.directory >= ClusterVersion::DEADLINES)
    }

    /// Starts a call of a client. Returns `None` after a violation.
    pub(super) fn start(&mut self, client: usize, call: Call, timeout_us: u64) -> Option<CallId> {
        let started =
            self.clients.start_direct((client, call, timeout_us), self.now_us, self.sends);
        started.map_err(|violation| self.violation.get_or_insert(violation)).ok()
    }

    /// Passes an input to the router of a client.
    pub(crate) fn input(&mut self, client: usize, input: RouterInput) {
        if let Err(violation) = self.clients.input_direct(client, input, self.now_us, self.sends) {
            self.violation.get_or_insert(violation);
        }
    }
}
