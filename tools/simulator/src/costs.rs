//! Counts what a cluster does, for tests of how that grows with its size.

use bytes::BytesMut;
use palisade_shard::{PeerBody, ShardEffects};
use palisade_wire::Encode;

/// The work and the bytes of all shards. Heartbeats are left out.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Costs {
    /// How often a replica has run.
    pub replica_runs: u64,
    /// The most replicas that have run in one turn.
    pub most_runs_in_a_turn: u64,
    /// Messages between nodes.
    pub messages: u64,
    /// Their bytes.
    pub sent_bytes: u64,
    /// Messages from a range to one on another node.
    pub range_messages: u64,
    /// Bytes that were appended to logs.
    pub logged_bytes: u64,
    /// Turns that have appended to a log. Each may cause a sync.
    pub writing_turns: u64,
}

impl Costs {
    pub(crate) fn add_turn(&mut self, replica_runs: u64, effects: &ShardEffects) {
        self.replica_runs += replica_runs;
        self.most_runs_in_a_turn = self.most_runs_in_a_turn.max(replica_runs);
        let mut sent = BytesMut::new();
        for (_, message) in &effects.sends {
            if let PeerBody::Envelopes(envelopes) = &message.body {
                self.range_messages += envelopes.len() as u64;
            }
            if !matches!(message.body, PeerBody::Hello(_)) {
                self.messages += 1;
                message.encode(&mut sent);
            }
        }
        self.sent_bytes += sent.len() as u64;
        self.writing_turns += u64::from(!effects.appends.is_empty());
        self.logged_bytes += effects.appends.iter().map(|(_, append)| append.bytes()).sum::<u64>();
    }
}
