//! The generation of a range's terms and epochs.

use serde::{Deserialize, Serialize};

use crate::{Mode, PeerAddress};

/// Position of the generation in a term.
const SHIFT: u32 = 48;

/// A period of a range's log that a seal or a recovery ends. The modes alternate, so a range that
/// keeps its mode skips one generation.
///
/// It is the high part of the range's Raft terms and chain epochs. So those of a later generation
/// are above all earlier ones, and a message of another generation is recognized.
///
/// # Examples
///
/// ```
/// use palisade_wire::Generation;
///
/// let first = Generation::of(7);
/// let next = first.next().expect("there are thousands");
/// assert!(next.first_epoch() > 7);
/// assert_eq!(Generation::of(next.first_epoch()), next);
/// assert_eq!(Generation::number_of(next.first_epoch()), 1);
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Generation(u64);

impl Generation {
    /// The last generation. Its terms are below [`MAX_COUNT`](crate::MAX_COUNT).
    pub const LAST: Self = Self((1 << 13) - 1);

    /// Returns the generation of a term or an epoch.
    pub fn of(term: u64) -> Self {
        Self(term >> SHIFT)
    }

    /// Returns how many generations precede this one.
    pub fn index(self) -> u64 {
        self.0
    }

    /// Returns the number of a term or an epoch in its generation.
    pub fn number_of(term: u64) -> u64 {
        term & ((1 << SHIFT) - 1)
    }

    /// Returns the term of the entries with which the generation begins. No leader has it.
    pub fn first_term(self) -> u64 {
        self.0 << SHIFT
    }

    /// Returns the first epoch.
    pub fn first_epoch(self) -> u64 {
        self.first_term() + 1
    }

    /// Returns the next generation, or `None` after the last one.
    pub fn next(self) -> Option<Self> {
        (self < Self::LAST).then_some(Self(self.0 + 1))
    }

    /// Returns the replication mode in this generation of a range that has `mode` in generation
    /// `of`. The modes alternate.
    pub fn mode(self, (of, mode): (Self, Mode)) -> Mode {
        if (self.0 ^ of.0) & 1 == 1 { mode.other() } else { mode }
    }
}

/// How a generation of a range continues the log of the one before.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    /// Index of the seal, the last entry of the earlier generation.
    pub index: u64,
    /// Term of the seal.
    pub term: u64,
    /// The first members: replicas that held all entries up to the seal.
    pub founders: Vec<PeerAddress>,
}
