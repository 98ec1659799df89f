//! The links that work during a partition, and the ranges that must serve over them.

use std::{collections::BTreeSet, fmt};

use palisade_map::{RangeDescriptor, RangeMap};
use palisade_wire::NodeId;

/// The directed links between nodes that work.
#[derive(Clone, Debug)]
pub struct Links {
    nodes: u16,
    /// Has the link from a node to itself if the node runs.
    working: BTreeSet<(u16, u16)>,
}

impl Links {
    /// Returns the links between some of the nodes. The others are down.
    pub(super) fn between(nodes: u16, running: &[u16]) -> Self {
        Self::of(nodes, |from, to| running.contains(&from) && running.contains(&to))
    }

    /// Returns the links of running nodes, in which `works` is true for sender and receiver.
    pub fn new(nodes: u16, mut works: impl FnMut(u16, u16) -> bool) -> Self {
        Self::of(nodes, |from, to| from == to || works(from, to))
    }

    /// Draws two sides with up to one node between them, or cuts single links.
    pub(super) fn draw(nodes: u16, random: &mut fastrand::Rng) -> Self {
        let sides: Vec<_> = (0..nodes).map(|_| random.u8(0..3) == 0).collect();
        let (bridge, salt) = (random.u16(0..2 * nodes), random.u64(..));
        let is_cut = |from: u16, to: u16| {
            fastrand::Rng::with_seed(salt ^ u64::from(from) << 16 ^ u64::from(to)).u8(0..4) == 0
        };
        match random.u8(0..4) {
            0 => Self::new(nodes, |from, to| !is_cut(from, to)),
            1 => Self::new(nodes, |from, to| !is_cut(from.min(to), from.max(to))),
            _ => Self::new(nodes, |from, to| {
                sides[usize::from(from)] == sides[usize::from(to)] || [from, to].contains(&bridge)
            }),
        }
    }

    fn of(nodes: u16, mut works: impl FnMut(u16, u16) -> bool) -> Self {
        Self { nodes, working: pairs(nodes).filter(|(from, to)| works(*from, *to)).collect() }
    }

    pub(super) fn cuts(&self) -> impl Iterator<Item = (u16, u16)> {
        pairs(self.nodes).filter(|pair| !self.working.contains(pair))
    }

    /// Returns the links between the nodes of a cluster. No other node passes on its messages.
    pub(super) fn within(&self, map: &RangeMap) -> Self {
        let is_member = |node| map.node(NodeId(node)).is_some_and(|known| !known.is_removed);
        Self::of(self.nodes, |from, to| {
            is_member(from) && is_member(to) && self.working.contains(&(from, to))
        })
    }

    /// Returns the ranges that must serve. Such a range has a majority whose members all reach each
    /// other, and so has range 0. All nodes that reach that majority of range 0 must be at most two
    /// links apart: no message takes a longer detour.
    pub(super) fn serving_ranges<'a>(&self, map: &'a RangeMap) -> Vec<&'a RangeDescriptor> {
        let (control, ranges) = map.ranges().split_first().expect("the map has range 0");
        let Some(voter) = self.member_of_majority(control) else { return Vec::new() };
        let near: Vec<_> = (0..self.nodes).filter(|node| self.are_near(voter, *node)).collect();
        let is_closed = |node: &u16| {
            (0..self.nodes).all(|other| self.are_near(*node, other) == near.contains(&other))
        };
        let serves = |range: &&RangeDescriptor| {
            self.member_of_majority(range).is_some_and(|node| near.contains(&node))
        };
        if near.iter().all(is_closed) { ranges.iter().filter(serves).collect() } else { Vec::new() }
    }

    /// Returns a member of a majority whose members all reach each other.
    fn member_of_majority(&self, range: &RangeDescriptor) -> Option<u16> {
        let members: Vec<_> = range.full_copies().iter().map(|member| member.node.0).collect();
        let subset = |bits: u32| -> Vec<_> {
            (0..members.len()).filter(|at| bits >> at & 1 == 1).map(|at| members[at]).collect()
        };
        let is_majority = |nodes: &Vec<u16>| {
            2 * nodes.len() > range.members.len()
                && nodes.iter().all(|one| nodes.iter().all(|other| self.are_linked(*one, *other)))
        };
        (1..1 << members.len()).map(subset).find(is_majority).map(|nodes| nodes[0])
    }

    fn are_linked(&self, one: u16, other: u16) -> bool {
        self.working.contains(&(one, other)) && self.working.contains(&(other, one))
    }

    fn are_near(&self, one: u16, other: u16) -> bool {
        (0..self.nodes).any(|via| self.are_linked(one, via) && self.are_linked(via, other))
    }
}

impl fmt::Display for Links {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the cuts")?;
        self.cuts().try_for_each(|(from, to)| write!(f, " {from}>{to}"))
    }
}

fn pairs(nodes: u16) -> impl Iterator<Item = (u16, u16)> {
    (0..nodes).flat_map(move |from| (0..nodes).map(move |to| (from, to)))
}
