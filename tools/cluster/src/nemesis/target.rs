//! A fault whose nodes are known by number.

use std::{collections::BTreeSet, fmt};

use super::{fault::Fault, timeline::names};

/// A fault, and the nodes or links on which it acts.
pub(super) struct Target<'a> {
    pub(super) fault: &'a Fault,
    pub(super) nodes: BTreeSet<u16>,
    /// Pairs of sender and receiver.
    pub(super) links: Vec<(u16, u16)>,
}

impl<'a> Target<'a> {
    pub(super) fn none(fault: &'a Fault) -> Self {
        Self { fault, nodes: BTreeSet::new(), links: Vec::new() }
    }
}

impl fmt::Display for Target<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let link = |&(from, to): &(u16, u16)| match self.links.contains(&(to, from)) {
            true => (from < to).then(|| format!("n{from}↔n{to}")),
            false => Some(format!("n{from}→n{to}")),
        };
        let target = match self.fault.range() {
            Some(range) => format!("r{range}"),
            None if !self.nodes.is_empty() => names('n', &self.nodes),
            None if self.links.is_empty() => "no node".to_owned(),
            None => self.links.iter().filter_map(link).collect::<Vec<_>>().join(", "),
        };
        f.write_str(&self.fault.describe(&target))
    }
}
