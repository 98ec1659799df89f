//! Faults as data.

use std::ops::Not;

use serde::{Deserialize, Serialize};

use super::{
    node::Node,
    time::{Offset, Time},
};

/// A fault with the times of its injection and of its rollback.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TimedFault {
    /// The time of the injection.
    pub at: Time,
    /// The time of the rollback, of a fault that [lasts](Fault::lasts). With `None`, it stays.
    pub until: Option<Time>,
    /// True if the hypothesis can hold although this fault had no effect.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub optional: bool,
    /// What happens.
    #[serde(flatten)]
    pub fault: Fault,
}

/// A `range` is the number that a range had at the start. After a split, it means the lower half.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case", deny_unknown_fields)]
#[expect(missing_docs, reason = "`docs/testing/chaos.md` describes each key")]
pub enum Fault {
    Kill { nodes: Vec<Node> },
    Stop { nodes: Vec<Node> },
    Suspend { nodes: Vec<Node> },
    Partition { groups: Vec<Vec<Node>> },
    Cut { from: Side, to: Side, one_way: Option<bool> },
    Delay { from: Side, to: Side, one_way: Option<bool>, by: Time },
    Loss { from: Side, to: Side, one_way: Option<bool>, percent: f64 },
    Bandwidth { nodes: Vec<Node>, bytes_per_s: u64 },
    SlowDisk { nodes: Vec<Node>, by: Time },
    FullDisk { nodes: Vec<Node> },
    StepClock { nodes: Vec<Node>, by: Offset },
    Drain { nodes: Vec<Node> },
    Move { range: u16, from: Option<Node>, to: Option<Node> },
    Transfer { range: u16 },
    Split { range: u16 },
    Merge { range: u16 },
    SwitchMode { range: u16 },
}

/// The nodes at one end of links. `None` means all.
pub type Side = Option<Vec<Node>>;

/// The links on which a fault acts.
#[expect(missing_docs, reason = "`docs/testing/chaos.md` describes each key")]
pub enum Links<'a> {
    /// Those between nodes that share no group. The nodes that no group names form another group.
    Across(&'a [Vec<Node>]),
    Between {
        from: &'a Side,
        to: &'a Side,
        is_one_way: bool,
    },
}

impl Links<'_> {
    /// Returns the links among `count` nodes, as pairs of sender and receiver. `is` returns whether
    /// a name means the node with a number.
    pub fn pairs(&self, count: u16, is: impl Fn(Node, u16) -> bool) -> Vec<(u16, u16)> {
        let has = |group: &[Node], node| group.iter().any(|name| is(*name, node));
        let is_on = |side: &Side, node| side.as_ref().is_none_or(|group| has(group, node));
        let is_selected = |one, other| match *self {
            Self::Across(groups) => {
                groups.iter().any(|group| has(group, one) || has(group, other))
                    && !groups.iter().any(|group| has(group, one) && has(group, other))
            }
            Self::Between { from, to, is_one_way } => {
                is_on(from, one) && is_on(to, other)
                    || !is_one_way && is_on(from, other) && is_on(to, one)
            }
        };
        let all = (0..count).flat_map(|one| (0..count).map(move |other| (one, other)));
        all.filter(|&(one, other)| one != other && is_selected(one, other)).collect()
    }
}

impl Fault {
    /// Returns the nodes, if the fault acts on whole nodes.
    pub fn nodes(&self) -> Option<&[Node]> {
        match self {
            Self::Kill { nodes }
            | Self::Stop { nodes }
            | Self::Suspend { nodes }
            | Self::Bandwidth { nodes, .. }
            | Self::SlowDisk { nodes, .. }
            | Self::FullDisk { nodes }
            | Self::StepClock { nodes, .. }
            | Self::Drain { nodes } => Some(nodes),
            _ => None,
        }
    }

    /// Returns the links, if the fault acts on links.
    pub fn links(&self) -> Option<Links<'_>> {
        match self {
            Self::Partition { groups } => Some(Links::Across(groups)),
            Self::Cut { from, to, one_way }
            | Self::Delay { from, to, one_way, .. }
            | Self::Loss { from, to, one_way, .. } => {
                Some(Links::Between { from, to, is_one_way: *one_way == Some(true) })
            }
            _ => None,
        }
    }

    /// Returns the range, if the fault changes one.
    pub fn range(&self) -> Option<u16> {
        match *self {
            Self::Move { range, .. }
            | Self::Transfer { range }
            | Self::Split { range }
            | Self::Merge { range }
            | Self::SwitchMode { range } => Some(range),
            _ => None,
        }
    }

    /// Returns true if the fault lasts until its rollback. The change of a range has none.
    pub fn lasts(&self) -> bool {
        self.range().is_none()
    }

    /// Returns each mention of a node.
    pub fn named_nodes(&self) -> Vec<Node> {
        match (self, self.links()) {
            (Self::Move { from, to, .. }, _) => from.iter().chain(to).copied().collect(),
            (_, Some(Links::Across(groups))) => groups.concat(),
            (_, Some(Links::Between { from, to, .. })) => {
                from.iter().chain(to).flatten().copied().collect()
            }
            (_, None) => self.nodes().unwrap_or_default().to_vec(),
        }
    }

    /// Describes the fault, given the text for its nodes, links or range.
    pub fn describe(&self, target: &str) -> String {
        match self {
            Self::Kill { .. } => format!("kill {target}"),
            Self::Stop { .. } => format!("stop {target}"),
            Self::Suspend { .. } => format!("suspend {target}"),
            Self::Partition { .. } | Self::Cut { .. } => format!("cut {target}"),
            Self::Delay { by, .. } => format!("delay {target} by {by}"),
            Self::Loss { percent, .. } => format!("lose {percent}% of the packets on {target}"),
            Self::Bandwidth { bytes_per_s, .. } => format!("limit {target} to {bytes_per_s} B/s"),
            Self::SlowDisk { by, .. } => format!("delay the syncs of {target} by {by}"),
            Self::FullDisk { .. } => format!("fill the disk of {target}"),
            Self::StepClock { by, .. } => {
                format!("step the clock of {target} by {}", String::from(*by))
            }
            Self::Drain { .. } => format!("drain {target}"),
            Self::Move { .. } => format!("move a replica of {target}"),
            Self::Transfer { .. } => format!("transfer the lead of {target}"),
            Self::Split { .. } => format!("split {target}"),
            Self::Merge { .. } => format!("merge the halves of {target}"),
            Self::SwitchMode { .. } => format!("switch the mode of {target}"),
        }
    }
}
