//! The state of a node's clock, as operators and the timekeeper see it.

use std::fmt;

use palisade_clock::BoundSource;
use serde::{Deserialize, Serialize};

use crate::{Durations, NodeId};

/// The clock of a shard, beyond its present bound.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClockStatus {
    /// The source of the bound.
    pub source: BoundSource,
    /// The state of the node's clock.
    pub state: ClockState,
    /// How far the node's wall clock is ahead of the cluster's time. 0 with a source of UTC.
    pub wall_offset_us: i64,
    /// The error bounds at the shard's ticks, while it served.
    pub bounds: Durations,
}

/// The state of a node's clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClockState {
    /// Why the node serves nothing, if its clock is the cause.
    pub problem: Option<ClockProblem>,
    /// The timekeeper, if the cluster keeps its own time and one was heard within a second.
    pub timekeeper: Option<NodeId>,
    /// True if the cluster has not changed to the node's `clock.source` yet.
    pub is_source_pending: bool,
    /// How often the clock has contradicted those of peers since the start.
    pub contradictions: u64,
}

/// Why a node can't tell the time well enough to serve.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ClockProblem {
    /// The bound of its source of UTC is above the limit.
    Uncertain,
    /// It has not received the time since its start, or since a new era was proposed.
    Starting,
    /// It is the timekeeper, and several nodes may still serve by an earlier era.
    MissingNodes {
        /// Their number.
        nodes: u64,
        /// The time until they have stopped for certain.
        left_s: u64,
    },
    /// It is the timekeeper, and its disk has not taken the record of a new era.
    Unrecorded,
    /// No peer has answered for a second.
    Isolated,
    /// No timekeeper has confirmed its time for too long.
    Horizon,
    /// The time is below timestamps that were handed out.
    BehindData,
    /// The machine was suspended.
    Suspended,
    /// An answer of a peer has contradicted its clock.
    Contradicted,
    /// Its clock contradicts several others, or keeps contradicting. It is silent, so that they
    /// take its ranges.
    Broken,
}

/// The lease of range 0, which makes its leader the timekeeper.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ControlLease {
    /// The leader's term.
    pub term: u64,
    /// The nodes of the cluster, with all changes of earlier terms.
    pub members: Vec<NodeId>,
    /// The voters of range 0.
    pub voters: Vec<NodeId>,
}

impl fmt::Display for ClockProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Uncertain => {
                "the error bound of its clock is above clock.max_offset_us: check the time daemon, \
                 or set clock.source = \"cluster\" on all nodes"
            }
            Self::Starting => "it waits for the time from the leader of range 0",
            Self::MissingNodes { nodes, left_s } => {
                return write!(
                    f,
                    "{nodes} nodes do not answer, and may still serve by an earlier time: start \
                     all but one of them, or wait {left_s} s"
                );
            }
            Self::Unrecorded => "it can't write the file `manifest`: its disk is full or hangs",
            Self::Isolated => "it reaches no other node, so the time may have moved on without it",
            Self::Horizon => {
                "no leader of range 0 keeps the time: bring back a majority of that range, or the \
                 network"
            }
            Self::BehindData => "the time has not reached the timestamps that were handed out",
            Self::Suspended => "its machine was suspended, and it waits for the time",
            Self::Contradicted => {
                "its clock has contradicted a peer's: one of the two machines was frozen, or has \
                 a faulty oscillator"
            }
            Self::Broken => {
                "its clock contradicts the others: if that lasts, check the machine's clocksource, \
                 or replace the machine"
            }
        })
    }
}
