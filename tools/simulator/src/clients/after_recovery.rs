//! The clients of a cluster that was recovered from a lost majority.

use std::mem;

use bytes::Bytes;
use palisade_map::RangeMap;
use palisade_router::RouterInput;
use palisade_wire::{Outcome, PeerAddress, Response};

use super::{ClientSend, Clients};
use crate::{Parameters, Violation};

impl Clients {
    /// Stops to repeat the commits that were answered so far: the recovery may lose them.
    pub(crate) fn forget_commits(&mut self) {
        self.old.clear();
    }

    /// Begins new histories on other keys, because acknowledged writes may be lost. The routers and
    /// their connections stay. The callers must have stopped, and their calls must have ended.
    pub(crate) fn begin_new_histories(&mut self, parameters: &Parameters, ranges: &RangeMap) {
        let mut old = mem::replace(self, Self::new(parameters, ranges));
        mem::swap(&mut self.clients, &mut old.clients);
        mem::swap(&mut self.traffic.connections, &mut old.traffic.connections);
        (self.traffic.connections_opened, self.traffic.calls_started) =
            (old.traffic.connections_opened, old.traffic.calls_started);
        for (caller, earlier) in self.callers.iter_mut().zip(&old.callers) {
            caller.owners = earlier.owners;
        }
        self.settings.starts.iter_mut().for_each(|start| start.extend_from_slice(b"\0new"));
        for (number, (key, place)) in (0_u32..).zip(&mut self.settings.keys) {
            *key = [&self.settings.starts[*place][..], &number.to_be_bytes()].concat().into();
        }
    }

    /// Passes the topology that a survivor has returned to every client.
    pub(crate) fn learn_recovery(
        &mut self,
        (from, topology): (PeerAddress, &Bytes),
        ranges: &RangeMap,
        now_us: u64,
        out: &mut Vec<ClientSend>,
    ) -> Result<(), Violation> {
        self.settings
            .members
            .extend(ranges.ranges().iter().map(|it| (it.range, it.members.clone())));
        // The lost nodes may still serve the ranges that the recovery has retired.
        self.old.retain(|sent| ranges.get(sent.range).is_some());
        (0..self.clients.len()).try_for_each(|client| {
            let outcome = Outcome::RangeMap(topology.clone());
            let response = Response { request_id: u64::MAX, outcome };
            self.step(client, RouterInput::Answer { from, response }, now_us, out)
        })
    }
}
