//! Calls that other parts of the simulator make through a client. Their requests never stray.

use palisade_router::{Call, CallId, Chunking, RouterError, RouterInput};
use palisade_wire::Outcome;

use super::{ClientSend, Clients, FIRST_DIRECT};
use crate::Violation;

impl Clients {
    /// Starts a call of a client that has no callers.
    pub(crate) fn start_direct(
        &mut self,
        (client, call, timeout_us): (usize, Call, u64),
        now_us: u64,
        out: &mut Vec<ClientSend>,
    ) -> Result<CallId, Violation> {
        let (id, deadline_us) =
            (self.next_direct_id(), self.clients[client].now_us(now_us) + timeout_us);
        let start = RouterInput::Start { id, call, deadline_us, timeout_us, is_restore: false };
        self.input_direct(client, start, now_us, out).map(|()| id)
    }

    /// Returns the id for another such call.
    pub(crate) fn next_direct_id(&mut self) -> CallId {
        self.traffic.calls_started += 1;
        CallId(FIRST_DIRECT + self.traffic.calls_started)
    }

    /// Passes an input to the router of a client that has no callers.
    pub(crate) fn input_direct(
        &mut self,
        client: usize,
        input: RouterInput,
        now_us: u64,
        out: &mut Vec<ClientSend>,
    ) -> Result<(), Violation> {
        self.clients[client].strays = false;
        self.clients[client].set_chunking(Chunking::default());
        self.step(client, input, now_us, out)
    }

    /// Returns the result of such a call, once it has ended.
    pub(crate) fn take_direct(&mut self, id: CallId) -> Option<Result<Outcome, RouterError>> {
        self.traffic.direct_results.remove(&id)
    }
}
