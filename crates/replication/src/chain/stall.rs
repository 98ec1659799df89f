//! A member that misses another one, and receives no epoch without it, stops holding requests.
//!
//! It may be cut off itself, while the others continue in a later epoch. Like a Raft leader without
//! a majority, it refuses writes and gives up the pending ones, so that clients go elsewhere. It
//! serves again in the same epoch once heartbeats pass between all members.

use palisade_wire::{NodeProblem, PeerAddress};

use super::Chain;
use crate::Context;

/// Whether a member can work with all others of its epoch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Contact {
    #[default]
    Complete,
    /// A member is missing, and the control plane has until this time to remove it.
    AwaitsRepair {
        until_us: u64,
    },
    Stalled,
}

impl Chain {
    /// Returns true if a member has been missing for longer than a repair takes.
    pub fn is_stalled(&self) -> bool {
        self.contact == Contact::Stalled
    }

    /// Returns the head, unless a later epoch may have another one.
    pub fn known_head(&self) -> Option<PeerAddress> {
        self.head().filter(|_| !self.is_stalled())
    }

    /// Returns the member to which a refused request should go.
    pub(super) fn hint(&self) -> Option<PeerAddress> {
        self.known_head().filter(|head| *head != self.me)
    }

    pub(super) fn check_contact(&mut self, cx: Context<'_>) {
        let is_silent = |member| cx.peers.loss_of(member) == Some(NodeProblem::Silent);
        self.contact = match self.contact {
            _ if !self.others().any(is_silent) => Contact::Complete,
            Contact::Complete => {
                Contact::AwaitsRepair { until_us: cx.now_us + self.timing.repair_us }
            }
            Contact::AwaitsRepair { until_us } if cx.now_us < until_us => self.contact,
            _ => Contact::Stalled,
        };
    }
}
