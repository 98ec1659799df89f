//! The keys for which a view has the true ranges.

use palisade_access::KeySet;
use palisade_wire::{Commit, Span};
use serde::{Deserialize, Serialize};

/// Names a view in the differences of its map: the CRC-32 of its keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ViewId(pub(crate) u32);

/// The keys that a user may read or write.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VisibleKeys {
    /// The beginning and the end of each span in turn, ascending. The last span may have no end.
    edges: Vec<Vec<u8>>,
}

impl VisibleKeys {
    pub(crate) fn new(keys: &KeySet) -> Self {
        let edges = keys.spans().iter().flat_map(|span| [&span.begin].into_iter().chain(&span.end));
        Self { edges: edges.map(|edge| edge.to_vec()).collect() }
    }

    /// Returns the name of the view.
    pub fn id(&self) -> ViewId {
        ViewId(crc32fast::hash(&postcard::to_vec(self).expect("keys always encode")))
    }

    /// Returns true if it has a key.
    pub fn holds(&self, key: &[u8]) -> bool {
        self.edges_up_to(key) % 2 == 1
    }

    /// Returns true if it has all keys and deleted spans of a commit.
    pub fn holds_all_of(&self, commit: &Commit) -> bool {
        commit.keys().all(|key| self.holds(key))
            && commit.deleted_spans().iter().all(|span| self.covers(span))
    }

    fn covers(&self, Span { begin, end }: &Span) -> bool {
        let reaches_end = |edge: &Vec<u8>| end.as_ref().is_some_and(|end| end <= edge);
        self.holds(begin) && self.edges.get(self.edges_up_to(begin)).is_none_or(reaches_end)
    }

    /// Moves a foreign bound down to the end of the span before it, or to the empty bound. No
    /// visible key changes its side of the bound, and no two bounds swap their order.
    pub(crate) fn mask(&self, bound: &mut Vec<u8>) {
        if !self.holds(bound) {
            *bound = self.edges[..self.edges_up_to(bound)].last().cloned().unwrap_or_default();
        }
    }

    /// Masks both bounds of a span.
    pub(crate) fn mask_span(&self, start: &mut Vec<u8>, end: &mut Option<Vec<u8>>) {
        [start].into_iter().chain(end).for_each(|bound| self.mask(bound));
    }

    fn edges_up_to(&self, key: &[u8]) -> usize {
        self.edges.partition_point(|edge| **edge <= *key)
    }
}
