//! Finds, for each range of a stopped cluster, a replica that has all acknowledged writes.
//!
//! The directories record neither the nodes nor the ranges, so both are derived from the logs. A
//! shard registers each peer that it hears, and serves once most peers have registered it. So the
//! given nodes know every node that has served, if they lack at most one of those that they know.
//!
//! - Raft: a range has three replicas, so two of them are given. The one with the highest last
//!   term, and then the highest last index, would win an election: it has every committed entry.
//! - Chain: every current member has every committed entry. A member that was removed may lag, or
//!   have entries that the chain has dropped.
//!
//! All entries of the chosen replica are applied, as a restart of the cluster could do.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

use crate::{
    Contents, LegacyError,
    decode::{Address, Decoded, Fields},
    directory::Directory,
    members::{Removals, chain_members, is_chain, raft_electorates},
    replica::{CONTROL_RANGE, Replica, SHARD_RECORD},
};

/// The nodes whose directories were given, by number.
type Nodes = BTreeMap<u16, Directory>;

/// What the logs of all given shards say, without their rows.
#[derive(Default)]
struct Survey {
    /// The random number that each shard drew when it created its log.
    incarnations: BTreeMap<Address, u64>,
    /// A node, a peer of it, and the incarnation that the node has registered for that peer.
    registered: Vec<(u16, Address, u64)>,
    ranges: BTreeMap<u32, Vec<Candidate>>,
}

/// A replica, without its entries.
struct Candidate {
    at: Address,
    /// The term and the index of its last entry.
    last: (u64, u64),
    is_chain: bool,
    state: Option<(u64, Vec<u8>)>,
}

/// Returns the rows of a stopped cluster, from the data directories of its nodes. One node may be
/// left out, unless it was the last member of a chain. Locks the directories meanwhile, and reads
/// each log up to twice.
///
/// # Errors
///
/// - [`LegacyError::InUse`] if a node runs. Retryable once it has stopped.
/// - [`LegacyError::TooFew`] if an acknowledged write may be in none of the directories.
/// - [`LegacyError::Mismatch`] if two directories are of different clusters, or of the same node.
/// - [`LegacyError::Damaged`] or [`LegacyError::OtherFormat`]. Not retryable with that directory.
/// - [`LegacyError::Io`]. Retryable once the cause is fixed.
///
/// # Examples
///
/// ```no_run
/// let contents = palisade_legacy::read_cluster(&["n0".into(), "n1".into(), "n2".into()])?;
/// println!("{} rows", contents.rows.len());
/// # Ok::<(), palisade_legacy::LegacyError>(())
/// ```
pub fn read_cluster(paths: &[PathBuf]) -> Result<Contents, LegacyError> {
    let nodes = open_nodes(paths)?;
    let _locks = nodes.values().map(Directory::lock).collect::<Result<Vec<_>, _>>()?;
    let survey = Survey::of(&nodes)?;
    survey.check_incarnations(&nodes)?;
    let missing = survey.missing_node(&nodes)?;
    let mut contents = Contents::default();
    for (at, ranges) in survey.choose(&nodes)? {
        let directory = &nodes[&at.node];
        let (log, mut replicas) = (directory.log_dir(at.shard), directory.replicas(at.shard)?);
        for range in ranges {
            let replica = replicas.remove(&range).unwrap_or_default();
            if let Some(node) = missing {
                let needs = range_that_needs(node, nodes.len() + 1, range, &replica);
                if let Some(range) = needs.map_err(LegacyError::undecodable(&log, range))? {
                    let why = format!("range {range} was replicated by node {node} alone");
                    return Err(LegacyError::TooFew { why });
                }
            }
            if range != CONTROL_RANGE {
                add_rows(&mut contents, &replica, &log, range)?;
            }
        }
    }
    Ok(contents)
}

fn open_nodes(paths: &[PathBuf]) -> Result<Nodes, LegacyError> {
    let mut nodes = Nodes::new();
    for path in paths {
        let directory = Directory::open(path)?;
        let own = directory.identity;
        for other in nodes.values() {
            let theirs = other.identity;
            let what = if (theirs.cluster_id, theirs.shards) != (own.cluster_id, own.shards) {
                "belong to different clusters: give the directories of one".to_owned()
            } else if theirs.node == own.node {
                format!("are both node {}: give each node once", own.node)
            } else {
                continue;
            };
            return Err(mismatch(other, &directory, what));
        }
        nodes.insert(own.node, directory);
    }
    Ok(nodes)
}

fn mismatch(one: &Directory, other: &Directory, what: String) -> LegacyError {
    LegacyError::Mismatch { one: one.path.clone(), other: other.path.clone(), what }
}

/// Returns a range that may have committed entries on the `missing` node alone, as far as the most
/// recent replica of `range` shows. The cluster has `nodes` nodes.
fn range_that_needs(
    missing: u16,
    nodes: usize,
    range: u32,
    replica: &Replica,
) -> Decoded<Option<u32>> {
    let is_majority = |voters: &Vec<Address>| {
        2 * voters.iter().filter(|voter| voter.node == missing).count() > voters.len()
    };
    if raft_electorates(replica)?.iter().any(is_majority) {
        return Ok(Some(range));
    }
    match range {
        CONTROL_RANGE => Ok(Removals::of(replica)?.chain_left_to(missing, nodes)),
        _ => Ok(None),
    }
}

fn add_rows(
    all: &mut Contents,
    replica: &Replica,
    log: &Path,
    range: u32,
) -> Result<(), LegacyError> {
    let Contents { rows, last_ts } =
        Contents::of(replica).map_err(LegacyError::undecodable(log, range))?;
    all.last_ts = all.last_ts.max(last_ts);
    for (key, version) in rows {
        if all.rows.insert(key.clone(), version).is_some() {
            let what = format!(
                "range {range} and another one both hold the key {key:?}: the cluster was started \
                 with different values of `ranges_per_mode`"
            );
            return Err(LegacyError::damaged(log, what));
        }
    }
    Ok(())
}

impl Survey {
    fn of(nodes: &Nodes) -> Result<Self, LegacyError> {
        let mut survey = Self::default();
        for (&node, directory) in nodes {
            for shard in 0..directory.identity.shards {
                let at = Address { node, shard };
                let mut replicas = directory.replicas(shard)?;
                if let Some((_, record)) = replicas.remove(&SHARD_RECORD).and_then(|it| it.state) {
                    let added = survey.add_registry(at, &record);
                    added.map_err(|what| LegacyError::damaged(&directory.log_dir(shard), what))?;
                }
                for (range, replica) in replicas {
                    let (last, is_chain) = (replica.last(), is_chain(&replica));
                    let candidate = Candidate { at, last, is_chain, state: replica.state };
                    survey.ranges.entry(range).or_default().push(candidate);
                }
            }
        }
        Ok(survey)
    }

    fn add_registry(&mut self, at: Address, record: &[u8]) -> Decoded<()> {
        let mut fields = Fields(record);
        self.incarnations.insert(at, fields.u64()?);
        self.registered.extend(fields.list(|it| Ok((at.node, it.address()?, it.u64()?)))?);
        Ok(())
    }

    /// Checks that each log is the one that its peers know. Another one would count towards a
    /// majority without having its entries.
    fn check_incarnations(&self, nodes: &Nodes) -> Result<(), LegacyError> {
        for (node, peer, incarnation) in &self.registered {
            if let Some(other) = nodes.get(&peer.node)
                && self.incarnations.get(peer) != Some(incarnation)
            {
                let what = format!(
                    "do not belong together: node {node} knows another log of node {}. Leave out \
                     the directory that has lost its data, or is of another cluster",
                    peer.node
                );
                return Err(mismatch(&nodes[node], other, what));
            }
        }
        Ok(())
    }

    /// Returns the node whose directory was not given, if there is one.
    fn missing_node(&self, nodes: &Nodes) -> Result<Option<u16>, LegacyError> {
        let known = self.registered.iter().map(|(_, peer, _)| peer.node);
        let mut missing: BTreeSet<_> = known.filter(|node| !nodes.contains_key(node)).collect();
        let why = if missing.len() > 1 {
            let missing: Vec<_> = missing.iter().map(u16::to_string).collect();
            format!("a Raft range needs a majority, and nodes {} are left out", missing.join(", "))
        } else if self.ranges.values().flatten().all(|replica| replica.last.1 == 0) {
            "none of these nodes has ever served".to_owned()
        } else {
            return Ok(missing.pop_first());
        };
        Err(LegacyError::TooFew { why })
    }

    /// Returns the ranges that are read from each shard.
    fn choose(&self, nodes: &Nodes) -> Result<BTreeMap<Address, Vec<u32>>, LegacyError> {
        let mut chosen = BTreeMap::<_, Vec<_>>::new();
        for (&range, candidates) in &self.ranges {
            let states = candidates.iter().filter_map(|it| Some((it.state.as_ref()?, it.at)));
            // A chain without a state has the members with which it began.
            let members = match states.max() {
                Some(((_, state), at)) if candidates.iter().any(|it| it.is_chain) => {
                    let log = nodes[&at.node].log_dir(at.shard);
                    Some(chain_members(state).map_err(LegacyError::undecodable(&log, range))?)
                }
                _ => None,
            };
            let is_member = |it: &&Candidate| members.as_ref().is_none_or(|m| m.contains(&it.at));
            // If the members have no record, `range_that_needs` decides whether they are missing.
            if let Some(best) = candidates.iter().filter(is_member).max_by_key(|it| it.last) {
                chosen.entry(best.at).or_default().push(range);
            }
        }
        Ok(chosen)
    }
}
