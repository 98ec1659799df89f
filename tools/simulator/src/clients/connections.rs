//! The connections of clients to shards: how they open and close.

use std::ops::Range;

use palisade_router::RouterInput;
use palisade_shard::ConnectionId;
use palisade_wire::{NodeId, PeerAddress};

use super::{ClientSend, Clients};
use crate::{Parameters, Violation};

impl Clients {
    /// Opens the connection of a client to a shard.
    pub(crate) fn connect(
        &mut self,
        now_us: u64,
        (client, to): (usize, PeerAddress),
        out: &mut Vec<ClientSend>,
    ) -> Result<ConnectionId, Violation> {
        self.traffic.connections_opened += 1;
        let connection = ConnectionId(self.traffic.connections_opened);
        self.traffic.connections.insert(connection, (client, to));
        self.clients[client].connections.insert(to, connection);
        self.step(
            client,
            RouterInput::Connected { at: to, round_trip_us: self.settings.round_trip_us },
            now_us,
            out,
        )?;
        Ok(connection)
    }

    /// Closes a connection. Returns its client and shard, or `None` if it is closed already.
    pub(crate) fn disconnect(
        &mut self,
        now_us: u64,
        connection: ConnectionId,
        out: &mut Vec<ClientSend>,
    ) -> Result<Option<(usize, PeerAddress)>, Violation> {
        let Some((client, to)) = self.traffic.connections.remove(&connection) else {
            return Ok(None);
        };
        self.clients[client].connections.remove(&to);
        self.step(client, RouterInput::Disconnected(to), now_us, out)?;
        Ok(Some((client, to)))
    }

    /// Starts a client again after a crash: its calls are forgotten, and its connections close.
    pub(crate) fn restart(&mut self, client: usize, parameters: &Parameters) {
        self.clients[client].restart(parameters, &mut self.random);
        self.traffic.closing.extend(self.clients[client].connections.values());
    }

    /// Makes all messages from and to a client get lost for a time.
    pub(crate) fn cut_off(&mut self, client: usize, during_us: Range<u64>) {
        self.clients[client].cut_off_us = during_us;
    }

    pub(crate) fn is_cut_off(&self, client: usize, now_us: u64) -> bool {
        self.clients[client].cut_off_us.contains(&now_us)
    }

    /// Returns true if the client of an open connection is cut off.
    pub(crate) fn is_cut(&self, connection: ConnectionId, now_us: u64) -> bool {
        let client = self.traffic.connections.get(&connection);
        client.is_some_and(|(client, _)| self.is_cut_off(*client, now_us))
    }

    /// Returns the connections that the clients closed since the last call.
    pub(crate) fn take_closing(&mut self) -> Vec<ConnectionId> {
        std::mem::take(&mut self.traffic.closing)
    }

    /// Returns the open connections to a node.
    pub(crate) fn connections_to(&self, node: NodeId) -> Vec<ConnectionId> {
        let to_node = self.traffic.connections.iter().filter(|(_, (_, to))| to.node == node);
        to_node.map(|(connection, _)| *connection).collect()
    }

    /// Returns until when the client of a connection is suspended, with its clock.
    pub(crate) fn suspended_until_us(&self, connection: ConnectionId) -> u64 {
        let client = self.traffic.connections.get(&connection).map(|(client, _)| *client);
        client.map_or(0, |client| self.clients[client].suspended_until_us())
    }

    /// Returns the number of clients.
    pub(crate) fn count(&self) -> usize {
        self.clients.len()
    }
}
