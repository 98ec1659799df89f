//! The generations and versions with which a recovery supersedes all earlier descriptors.

use palisade_wire::{Generation, Mode, Origin, PeerAddress};

use crate::{RangeDescriptor, RangeMap};

/// A recovery sets versions to their generation times `2^VERSION_SHIFT`. That is above the versions
/// which only the lost nodes and their clients know.
const VERSION_SHIFT: u32 = 26;

/// Generations after its first that a recovery may need. Modes alternate, so a range halts in the
/// first or the next one, and resumes in one of the two that follow.
const FURTHER_GENERATIONS: usize = 3;

/// Returns true if all ranges can resume after a halt in the generation `first`.
pub(super) fn leaves_generations(first: Generation) -> bool {
    (0..FURTHER_GENERATIONS).try_fold(first, |generation, _| generation.next()).is_some()
}

/// Returns the version of the descriptors that a recovery writes, from its first generation.
pub(super) fn version_of(first: Generation) -> u64 {
    (first.first_term() / Generation::default().next().map_or(1, Generation::first_term))
        << VERSION_SHIFT
}

impl RangeDescriptor {
    /// Returns true if the range has been through a recovery.
    pub fn was_recovered(&self) -> bool {
        self.version >> VERSION_SHIFT > 0
    }

    /// Returns the descriptor of a halted replica: a Raft group without members, in the generation
    /// `first` or the next one. `None` if the generations are used up.
    pub fn halted(&self, first: Generation) -> Option<Self> {
        let epoch = self.generation_in(Mode::Raft, first)?.first_epoch();
        let origin = Some(Origin { index: 0, term: 0, founders: Vec::new() });
        Some(Self { mode: Mode::Raft, epoch, origin, ..self.clone() })
    }

    /// Returns the first generation from `first` on in which the range has a mode.
    fn generation_in(&self, mode: Mode, first: Generation) -> Option<Generation> {
        if self.mode_in(first) == mode { Some(first) } else { first.next() }
    }

    /// Returns the descriptor with which `founder` continues the halted range alone, after the
    /// entry with a term and an index. `None` if the generations are used up.
    pub(super) fn resumed(
        &self,
        first: Generation,
        founder: PeerAddress,
        (term, index): (u64, u64),
    ) -> Option<Self> {
        let generation = self.generation_in(self.mode, self.halted(first)?.generation().next()?)?;
        let is_alone = self.placement.replicas == [founder] && self.placement.learners.is_empty();
        let mut resumed = Self {
            version: version_of(first),
            epoch: generation.first_epoch(),
            members: vec![founder],
            replaced: Vec::new(),
            is_moving: self.mode == Mode::Raft && !is_alone,
            is_tail_new: false,
            is_switching: false,
            origin: Some(Origin { index, term, founders: vec![founder] }),
            ..self.clone()
        };
        resumed.keep_replaced();
        Some(resumed)
    }
}

impl RangeMap {
    /// Returns true if a recovery has fenced nodes, and has not replaced all ranges yet.
    pub fn is_recovering(&self) -> bool {
        let of_nodes = self.nodes().iter().map(|node| node.version >> VERSION_SHIFT).max();
        self.ranges().iter().any(|range| Some(range.version >> VERSION_SHIFT) < of_nodes)
    }
}
