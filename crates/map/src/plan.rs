//! A split, a merge or a change of shard that is in progress.

use palisade_wire::{Generation, Mode, Origin, PeerAddress, RangeId, ShardId, Span};
use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::{Placement, RangeDescriptor, descriptor::span_of};

/// The term of a pending child's seal. Its earlier entries differ from node to node, so their term
/// is the number of the node.
pub const PENDING_CHILD_TERM: u64 = 1 << 16;

/// Replaces one or two ranges by others with the same keys, on the same nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// The ranges that retire, in the order of their keys.
    pub parents: Vec<Parent>,
    /// The ranges that replace them, in the order of their keys. Their ids are consecutive.
    pub children: Vec<Child>,
    /// True if an administrator has chosen the key between the children.
    pub is_chosen: bool,
    /// True once the parents are to seal their logs.
    pub is_sealing: bool,
}

/// A range that is to retire.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Parent {
    /// The id of the range.
    pub range: RangeId,
    /// The plan fails if the range gets another version.
    pub version: u64,
}

/// A range that is to begin.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Child {
    /// The id of the range, above those of all earlier ranges.
    pub range: RangeId,
    /// The number of the shards that hold it.
    pub shard: ShardId,
    /// Its first key.
    pub start: Vec<u8>,
    /// The first key after it, or `None` for the last range.
    pub end: Option<Vec<u8>>,
}

/// Why a plan is cancelled. Each is retryable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error, Serialize, Deserialize)]
pub enum PlanFailure {
    /// A parent has moved, lost a member or changed its mode.
    #[error("its predecessor has changed meanwhile")]
    Outdated,
    /// A replica has not reported in time.
    #[error("a replica is down or slow")]
    Late,
    /// A node has restarted, or its replica has received a snapshot.
    #[error("a replica has restarted or lagged")]
    Interrupted,
    /// A replica can't read its data.
    #[error("a replica has damaged data")]
    Damaged,
    /// The file of a shard's SSTables is full.
    #[error("a shard lacks disk space")]
    NoRoom,
    /// The writes that wait for a pending child take too much memory.
    #[error("writes arrive faster than the data is copied")]
    Overloaded,
    /// A parent was sealed with an undecided transaction.
    #[error("a transaction over several ranges has not ended in time")]
    Undecided,
    /// The outcomes of one client session may not fit the merged range.
    #[error("a client session has too many unsettled commits for a merge")]
    ManyOutcomes,
}

impl Plan {
    /// Returns the id of the first child, which names the plan.
    pub fn id(&self) -> RangeId {
        self.children[0].range
    }

    /// Returns the ids of the parents, and then those of the children.
    pub fn ranges(&self) -> impl Iterator<Item = RangeId> {
        let children = self.children.iter().map(|it| it.range);
        self.parents.iter().map(|it| it.range).chain(children)
    }

    /// Returns true if the parents exist, and the children are new and hold the same keys.
    /// Only the ranges of a view may be empty.
    pub(crate) fn fits<'a>(
        &self,
        get: impl Fn(RangeId) -> Option<&'a RangeDescriptor>,
        is_view: bool,
    ) -> bool {
        let known: Option<Vec<_>> = self.parents.iter().map(|it| get(it.range)).collect();
        let known = known.unwrap_or_default();
        let before = joined(known.iter().map(|it| (&it.start[..], it.end.as_deref())), is_view);
        let after =
            joined(self.children.iter().map(|it| (&it.start[..], it.end.as_deref())), is_view);
        let follows = |one: &Child, next: &Child| one.range.0.checked_add(1) == Some(next.range.0);
        before.is_some()
            && before == after
            && self.ranges().count() <= 3
            && self.children.is_sorted_by(follows)
            && self.children.iter().all(|it| get(it.range).is_none())
    }
}

type Bounds<'a> = (&'a [u8], Option<&'a [u8]>);

/// Returns the span that adjoining spans form. `None` if one is invalid, or they do not adjoin.
fn joined<'a>(spans: impl Iterator<Item = Bounds<'a>>, may_be_empty: bool) -> Option<Bounds<'a>> {
    let mut spans = spans.peekable();
    let (first, _) = *spans.peek()?;
    spans.try_fold((first, Some(first)), |(_, reached), (start, end)| {
        let is_valid = end.is_none_or(|end| start < end || may_be_empty && start == end);
        (reached == Some(start) && is_valid).then_some((first, end))
    })
}

impl Child {
    /// Returns the keys of the range.
    pub fn bounds(&self) -> Span {
        span_of(&self.start, self.end.as_deref())
    }

    /// Returns the range as it begins after the seal at `seal_index` of its pending children. It
    /// has the mode and the nodes of `parent`, whose member with the number `first` leads it first.
    pub(crate) fn begun(
        &self,
        parent: &RangeDescriptor,
        first: usize,
        seal_index: u64,
    ) -> RangeDescriptor {
        let on_shard = |all: &[PeerAddress]| -> Vec<_> {
            all.iter().map(|at| PeerAddress { shard: self.shard, ..*at }).collect()
        };
        let RangeDescriptor { mode, version, ref members, ref placement, .. } = *parent;
        let mut founders = on_shard(members);
        founders.rotate_left(first % members.len());
        let pending_child =
            RangeDescriptor::of_pending_child(self.range, &self.bounds(), founders[0]);
        let generation = pending_child.generation_after(Generation::default(), mode);
        RangeDescriptor {
            mode,
            // Versions show which recovery a range has been through.
            version: version + 1,
            epoch: generation.expect("there are thousands").first_epoch(),
            members: founders.clone(),
            placement: Placement {
                replicas: on_shard(&placement.replicas),
                learners: on_shard(&placement.learners),
            },
            is_moving: mode == Mode::Raft && !placement.learners.is_empty(),
            origin: Some(Origin { index: seal_index, term: PENDING_CHILD_TERM, founders }),
            ..pending_child
        }
    }
}
