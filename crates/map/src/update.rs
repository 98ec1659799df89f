//! The parts of a range map that have changed, for the shards that lack them.

use std::mem;

use bytes::Bytes;
use palisade_wire::{WireError, decode_cold};
use serde::{Deserialize, Serialize};

use crate::{
    LayoutStep, LayoutUpdate, NodeDescriptor, RangeDescriptor, RangeMap, version::FIRST_EPOCH,
};

/// A part of the map that has changed since the cluster's first map.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MapUpdate {
    /// A range.
    Range(RangeDescriptor),
    /// A node.
    Node(NodeDescriptor),
    /// A step of the layout. Only a map that has all earlier steps takes it. From cluster version
    /// 20 on.
    Layout(Box<LayoutUpdate>),
    /// The layout with all ranges, for a map that lacks steps. Its nodes are ignored. From cluster
    /// version 20 on.
    Whole(Box<RangeMap>),
}

impl MapUpdate {
    /// Encodes several updates for a message.
    pub fn to_bytes(updates: &[Self]) -> Bytes {
        postcard::to_vec(updates).expect("an update always encodes").into()
    }

    /// Decodes the output of [`MapUpdate::to_bytes`].
    ///
    /// # Errors
    ///
    /// [`WireError`] if the bytes are no list of updates. Not retryable.
    pub fn from_bytes(bytes: &[u8]) -> Result<Vec<Self>, WireError> {
        let all: Vec<Self> = decode_cold(bytes)?;
        all.iter().try_for_each(|update| match update {
            Self::Range(descriptor) => descriptor.check(),
            Self::Node(descriptor) => descriptor.check(),
            Self::Layout(update) => update.ranges.iter().try_for_each(RangeDescriptor::check),
            Self::Whole(map) => map.check(),
        })?;
        Ok(all)
    }
}

impl RangeMap {
    /// Returns all that has changed since the cluster's first map.
    pub fn updates(&self) -> Vec<MapUpdate> {
        let ranges = self.all_ranges().filter(|range| range.version > FIRST_EPOCH);
        let nodes = self.nodes().iter().filter(|node| node.version > FIRST_EPOCH);
        let nodes = nodes.cloned().map(MapUpdate::Node);
        if self.layout().number() == 0 {
            return ranges.cloned().map(MapUpdate::Range).chain(nodes).collect();
        }
        nodes.chain([MapUpdate::Whole(Box::new(self.clone()))]).collect()
    }

    /// Returns true if an update is later than what is known, and changes can lead to it from
    /// there.
    pub fn lacks(&self, update: &MapUpdate) -> bool {
        match update {
            MapUpdate::Range(later) => self.lacks_range(later),
            MapUpdate::Layout(update) => self.is_next(update),
            MapUpdate::Whole(other) if other.visible_keys() != self.visible_keys() => false,
            MapUpdate::Whole(other) => {
                other.layout().number() > self.layout().number()
                    || other.all_ranges().any(|later| self.lacks_range(later))
            }
            MapUpdate::Node(later) => {
                let known = self.node(later.node);
                // Only nodes with a location are added.
                known.map_or(later.location.is_some(), |known| known.version < later.version)
            }
        }
    }

    fn lacks_range(&self, later: &RangeDescriptor) -> bool {
        self.get(later.range)
            .is_some_and(|known| known.version < later.version && known.may_become(later))
    }

    /// Returns true if an update is the next step of the layout, and fits this map.
    fn is_next(&self, update: &LayoutUpdate) -> bool {
        let layout = self.layout();
        let fits = match update.step {
            LayoutStep::Planned(ref plan) => self.fits(plan) && layout.admits(plan),
            LayoutStep::Sealing(id) | LayoutStep::Cancelled(id) => layout.plan(id).is_some(),
            LayoutStep::Succeeded(id) => layout.plan(id).is_some_and(|plan| {
                let planned = plan.children.iter().map(|it| (it.range, &it.start, &it.end));
                planned.eq(update.ranges.iter().map(|it| (it.range, &it.start, &it.end)))
            }),
            LayoutStep::Reordering(..)
            | LayoutStep::Resumed(_)
            | LayoutStep::Chosen(_)
            | LayoutStep::Replicas(_)
            | LayoutStep::Automatic(_) => true,
        };
        fits && update.number == layout.number() + 1
    }

    /// Replaces a range or a node by one of a later version, even if no changes lead there. Returns
    /// false if the version is not later, or if the range is unknown or has other keys.
    pub fn supersede(&mut self, update: &MapUpdate) -> bool {
        let MapUpdate::Range(later) = update else {
            let is_later = self.lacks(update);
            self.install(update);
            return is_later;
        };
        let is_later = self.get(later.range).is_some_and(|known| {
            known.version < later.version
                && (&known.start, &known.end) == (&later.start, &later.end)
        });
        if is_later {
            self.put(later);
        }
        is_later
    }

    /// Takes in an update from another shard, unless the map does not [lack](Self::lacks) it.
    pub fn install(&mut self, update: &MapUpdate) {
        if !self.lacks(update) {
            return;
        }
        match update {
            MapUpdate::Range(later) => self.put(later),
            MapUpdate::Layout(update) => self.install_step(update),
            MapUpdate::Whole(other) if other.layout().number() > self.layout().number() => {
                let later = other.clone().with_nodes(self.nodes().to_vec());
                let earlier = mem::replace(self, later);
                self.install_ranges(earlier.all_ranges());
            }
            MapUpdate::Whole(other) => self.install_ranges(other.all_ranges()),
            MapUpdate::Node(later) => match self.node_mut(later.node) {
                Some(known) => known.clone_from(later),
                None => self.add_node(later.clone()),
            },
        }
    }

    /// Replaces the map by another view of its cluster. Returns false, and changes nothing, if that
    /// has an earlier layout: retired ranges would return.
    pub fn switch_view(&mut self, mut other: Self) -> bool {
        let is_current = other.layout().number() >= self.layout().number();
        if is_current {
            self.nodes().iter().for_each(|node| other.install(&MapUpdate::Node(node.clone())));
            *self = other;
        }
        is_current
    }

    pub(crate) fn install_step(&mut self, update: &LayoutUpdate) {
        match update.step {
            LayoutStep::Succeeded(id) => {
                let plan = self.layout().plan(id).expect("the plan exists");
                self.retire(&plan.parents.clone(), &update.ranges);
            }
            _ => self.install_ranges(&update.ranges),
        }
        self.layout_mut().take(&update.step);
        self.layout_mut().version_offset = update.version_offset;
    }

    fn install_ranges<'a>(&mut self, ranges: impl IntoIterator<Item = &'a RangeDescriptor>) {
        for later in ranges {
            if self.lacks_range(later) {
                self.put(later);
            }
        }
    }
}
