//! Describes the changes of the range map for logs and operators.

use std::fmt;

use crate::{Change, MapUpdate};

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::RemoveFromChain { range, node, .. } => {
                write!(f, "{range}: {node} leaves the chain")
            }
            Self::AppendToChain { range, replica, .. } => {
                write!(f, "{range}: {} joins the chain", replica.node)
            }
            Self::CompleteTail { range, .. } => {
                write!(f, "{range}: the new tail holds all entries")
            }
            Self::Place { range, placement, .. } => {
                write!(f, "{range}: moves to")?;
                placement.nodes().try_for_each(|node| write!(f, " {node}"))
            }
            Self::SetMode { range, mode, .. } => write!(f, "{range}: changes to {mode} mode"),
            Self::BeginGeneration { range, .. } => write!(f, "{range}: continues after its seal"),
            Self::AddNode { node, location } => {
                write!(f, "{node} joins the cluster at {}", location.host)
            }
            Self::RemoveNode { node } => write!(f, "{node} leaves the cluster"),
            Self::Drain { node, is_drained: true } => write!(f, "{node} is drained"),
            Self::Drain { node, is_drained: false } => write!(f, "{node} may hold replicas again"),
            Self::SetZone { node, zone } if zone.is_empty() => write!(f, "{node} is in no zone"),
            Self::SetZone { node, zone } => write!(f, "{node} is in zone {zone}"),
            Self::Recover(update) => match &**update {
                MapUpdate::Range(known) => write!(f, "{}: is recovered", known.range),
                MapUpdate::Layout(_) | MapUpdate::Whole(_) => write!(f, "the ranges are recovered"),
                MapUpdate::Node(known) if known.is_removed => write!(f, "{} is lost", known.node),
                MapUpdate::Node(known) => write!(f, "{} survives", known.node),
            },
            Self::Split { range, key, .. } => {
                write!(f, "{range}: splits at \"{}\"", key.escape_ascii())
            }
            Self::Merge { ranges: [lower, upper], .. } => {
                write!(f, "{}: merges with {}", lower.range, upper.range)
            }
            Self::ChangeShard { range, shard, .. } => {
                write!(f, "{range}: moves to shard {}", shard.0)
            }
            Self::SetHead { range, head, .. } => write!(f, "{range}: {head} becomes the head"),
            Self::SetAutomatic(true) => write!(f, "ranges split, merge and move by themselves"),
            Self::SetAutomatic(false) => write!(f, "automatic splits and merges pause"),
            Self::SetReplicas(setting) => setting.fmt(f),
            Self::SealPlan(plan) => write!(f, "{plan}: is ready to begin"),
            Self::Succeed { plan, .. } => write!(f, "{plan}: begins"),
            Self::CancelPlan(plan) => write!(f, "{plan}: does not begin"),
            Self::Settle { range, .. } => write!(f, "{range}: has moved"),
        }
    }
}
