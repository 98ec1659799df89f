//! Decodes which shards replicate a range.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, de::DeserializeOwned};

use crate::{
    decode::{Address, Decoded, Fields},
    replica::Replica,
    state::{Item, items},
};

/// The replicas with which a range begins, if the cluster has that many nodes.
const REPLICAS: usize = 3;

/// A range in the range map: its id, mode, epoch, first key, end and members.
type Descriptor = (u32, u32, u64, Vec<u8>, Option<Vec<u8>>, Vec<Address>);

/// A command of the control plane.
#[derive(Deserialize)]
enum Change {
    RemoveFromChain { range: u32, _epoch: u64, node: u16 },
}

/// What the control plane's range shows of the members that chains have lost.
pub(crate) struct Removals {
    /// The members of each range at the checkpoint. Empty if there is none.
    members: BTreeMap<u32, Vec<Address>>,
    /// The nodes whose removal from a range was requested after that. It may have been refused.
    requested: BTreeMap<u32, BTreeSet<u16>>,
}

/// Returns true if a replica has entries of a chain. A log of Raft begins with the empty entry of a
/// term, or with a snapshot that lists the members.
pub(crate) fn is_chain(replica: &Replica) -> bool {
    match replica.snapshot.parts.first() {
        Some(members) => members.is_empty(),
        None => replica.entries.first().is_some_and(|entry| !entry.payload.is_empty()),
    }
}

/// Decodes the state of a chain.
pub(crate) fn chain_members(state: &[u8]) -> Decoded<Vec<Address>> {
    Fields(state).rest(Fields::address)
}

/// Returns the voters at the end of a Raft log, and the outgoing voters of a joint configuration.
/// Returns none for a chain, and if the log does not list them: they are then the first ones.
pub(crate) fn raft_electorates(replica: &Replica) -> Decoded<Vec<Vec<Address>>> {
    let changed = replica.entries.iter().rfind(|entry| entry.changes_members);
    let members = changed.map(|entry| &entry.payload).or(replica.snapshot.parts.first());
    let Some(members) = members.filter(|members| !members.is_empty()) else { return Ok(vec![]) };
    let mut fields = Fields(members);
    Ok(vec![fields.list(Fields::address)?, fields.list(Fields::address)?])
}

impl Removals {
    pub(crate) fn of(control: &Replica) -> Decoded<Self> {
        let mut removals = Self { members: BTreeMap::new(), requested: BTreeMap::new() };
        for part in control.state_parts() {
            for item in items(part)? {
                let Item::RangeMap(map) = item else { continue };
                let ranges = from_postcard::<Vec<Descriptor>>(map)?.into_iter();
                removals.members.extend(ranges.map(|(range, .., members)| (range, members)));
            }
        }
        for command in control.commands() {
            let Change::RemoveFromChain { range, node, .. } = from_postcard(command)?;
            removals.requested.entry(range).or_default().insert(node);
        }
        Ok(removals)
    }

    /// Returns a chain that may have no member but `node`, in a cluster of `nodes` nodes.
    pub(crate) fn chain_left_to(&self, node: u16, nodes: usize) -> Option<u32> {
        let none = BTreeSet::new();
        self.members.keys().chain(self.requested.keys()).copied().find(|range| {
            let removed = self.requested.get(range).unwrap_or(&none);
            match self.members.get(range) {
                Some(members) => {
                    members.iter().all(|it| it.node == node || removed.contains(&it.node))
                }
                None => removed.iter().filter(|it| **it != node).count() + 1 >= nodes.min(REPLICAS),
            }
        })
    }
}

fn from_postcard<T: DeserializeOwned>(bytes: &[u8]) -> Decoded<T> {
    postcard::from_bytes(bytes).map_err(|_| "the range map or a change of it is malformed")
}
