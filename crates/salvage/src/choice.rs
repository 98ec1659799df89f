//! Finds the replicas of a stopped cluster's range that have every committed entry.
//!
//! - Raft: if the voters that are left out are no majority, a given one has each committed entry.
//!   The log with the highest last term, and then the highest last index, has all of them.
//! - Chain: each full copy in the range map has all of them.

use palisade_map::{RangeDescriptor, RangeMap};
use palisade_replication::{Members, RecoveredGroup};
use palisade_wire::{Generation, Mode, NodeId, PeerAddress};

use crate::{directory::Directory, error::SalvageError};

/// Returns the directories whose replica of a range has every committed entry: at least one.
/// `first` is the first range map.
pub(crate) fn complete_replicas<'a>(
    directories: &'a [Directory],
    descriptor: &RangeDescriptor,
    first: &RangeMap,
) -> Result<Vec<&'a Directory>, SalvageError> {
    let (range, generation) = (descriptor.range, descriptor.generation());
    let (mut usable, mut reasons) = (Vec::new(), String::new());
    for directory in directories.iter().filter(|it| descriptor.shard().0 < it.owner.shards) {
        match objection(directories, directory, descriptor) {
            None => usable.push(directory),
            Some(why) => {
                reasons += &format!("; {} does not count: {why}", directory.path.display());
            }
        }
    }
    let group = |directory: &'a Directory| directory.shard_of(descriptor).log.group(range);
    let last = |it: &'a Directory| group(it).map_or((0, 0), RecoveredGroup::last_entry);
    let best = usable.iter().map(|it| last(it)).max().unwrap_or_default();
    let is_chain = descriptor.mode == Mode::Chain;
    if Generation::of(best.0) > generation || is_chain && best.0 > descriptor.epoch {
        return Err(SalvageError::Mismatch(format!("{range} is ahead of the range map")));
    }
    let is_at = |it: &Directory, at: &PeerAddress| it.owner.node == at.node.0;
    let too_few = |needed: &str, of: &[PeerAddress]| {
        let nodes: Vec<_> = of.iter().map(|at| at.node.0.to_string()).collect();
        let nodes = nodes.join(", ");
        SalvageError::Incomplete(format!("{range} needs {needed} of the nodes {nodes}{reasons}"))
    };
    let has_copy = |it: &Directory| it.shard_of(descriptor).log.has_copy(range, first);
    if is_chain {
        let copies = descriptor.full_copies();
        usable.retain(|it| has_copy(it) && copies.iter().any(|at| is_at(it, at)));
        return if usable.is_empty() { Err(too_few("one", copies)) } else { Ok(usable) };
    }
    let complete: Vec<_> =
        usable.iter().copied().filter(|it| has_copy(it) && last(it) == best).collect();
    let logged = complete.iter().find_map(|it| group(it)).map(|it| it.last_members(generation));
    let members = logged.transpose()?.flatten().unwrap_or_else(|| match &descriptor.origin {
        Some(origin) => Members::of(origin.founders.clone()),
        None => Members::of(first.get(range).unwrap_or(descriptor).members.clone()),
    });
    // A replica that was dropped may have had later entries.
    usable.retain(|it| {
        let record = it.shard_of(descriptor).log.record.as_ref();
        record.and_then(|it| it.departures.get(&range)).is_none_or(|left| left.last <= best)
    });
    for voters in [&members.voters, &members.outgoing] {
        let missing = voters.iter().filter(|at| !usable.iter().any(|it| is_at(it, at))).count();
        if 2 * missing > voters.len() {
            return Err(too_few("at least half", voters));
        }
    }
    if complete.is_empty() {
        Err(too_few("at least half", &descriptor.members))
    } else {
        Ok(complete)
    }
}

/// Returns why a directory's replica of a range may lack entries that it has confirmed.
fn objection(all: &[Directory], own: &Directory, descriptor: &RangeDescriptor) -> Option<String> {
    let log = &own.shard_of(descriptor).log;
    let at = PeerAddress { node: NodeId(own.owner.node), ..descriptor.members[0] };
    let damage = log.flaw().or_else(|| Some(log.cut(descriptor.range)?.cause));
    let Some(record) = log.record.as_ref().filter(|_| damage.is_none()) else {
        return damage.or(Some("its log is empty".to_owned()));
    };
    let began_alone = record.shape.as_ref().is_some_and(|it| it.bootstrap.nodes == [at.node]);
    let mut known = all.iter().flat_map(Directory::records).filter_map(|it| it.peers.get(&at));
    if known.any(|incarnation| *incarnation != record.incarnation) {
        Some("its peers know another log of this node".to_owned())
    } else {
        (!record.is_known && !began_alone).then(|| "no peer has admitted it".to_owned())
    }
}
