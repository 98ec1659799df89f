//! The state of the control plane's own range.

use palisade_control::{ControlCommand, RangeMap};
use palisade_wire::{ClusterVersion, Outcome, Rejection};

use super::effect::Effect;

/// Bytes that a range takes in a checkpoint of the range map, at most about.
const RANGE_BYTES: u64 = 256;

/// The range map and the cluster version.
#[derive(Debug)]
pub(crate) struct ControlState {
    pub(crate) map: RangeMap,
    /// The version of the last finalization, or the oldest one. The cluster may have begun at a
    /// later version: see [`Shape`](palisade_control::Shape).
    pub(crate) version: ClusterVersion,
}

impl ControlState {
    /// Returns the state before the first entry.
    pub(crate) fn new(map: RangeMap) -> Self {
        Self { map, version: ClusterVersion::OLDEST }
    }

    /// Returns about how many bytes the state takes in a snapshot.
    pub(super) fn bytes(&self) -> u64 {
        self.map.ranges().len() as u64 * RANGE_BYTES
    }

    pub(super) fn apply(&mut self, command: ControlCommand) -> Effect {
        match command {
            ControlCommand::Decide(decision) => match self.map.apply(&decision.change) {
                Ok(update) => Effect { changed: Some((update, decision)), ..Effect::done() },
                Err(_) => {
                    let outcome = Outcome::Rejected(Rejection::InvalidChange);
                    Effect { outcome, ..Effect::done() }
                }
            },
            ControlCommand::Finalize(version) => {
                self.version = self.version.max(version);
                Effect::done()
            }
        }
    }
}
