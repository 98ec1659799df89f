//! The generations and versions with which a recovery supersedes all earlier descriptors.

use palisade_wire::{Generation, Mode, Origin, PeerAddress, RangeId, ShardId, Span, WireError};

use crate::{Child, MapUpdate, RangeDescriptor, RangeMap, descriptor::keys_of};

/// A recovery sets versions to their generation times `2^VERSION_SHIFT`. That is above the versions
/// which only the lost nodes and their clients know.
const VERSION_SHIFT: u32 = 26;

/// New ranges get ids from their generation times `2^ID_SHIFT` on, for the same reason.
const ID_SHIFT: u32 = 18;

/// The recovered map counts as many changes as `2^RANGES_SHIFT` ranges would, however many it has.
const RANGES_SHIFT: u32 = 14;

/// Generations after its first that a recovery may need. Modes alternate, so a range halts in the
/// first or the next one, and resumes in one of the two that follow.
const FURTHER_GENERATIONS: usize = 3;

/// Returns true if all ranges can resume after a halt in the generation `first`.
pub fn leaves_generations(first: Generation) -> bool {
    (0..FURTHER_GENERATIONS).try_fold(first, |generation, _| generation.next()).is_some()
}

/// Returns the version of the descriptors that a recovery writes, from its first generation.
pub fn version_of(first: Generation) -> u64 {
    first.index() << VERSION_SHIFT
}

impl RangeMap {
    /// Returns true if the cluster has been recovered from the loss of a majority.
    pub(crate) fn was_recovered(&self) -> bool {
        self.nodes().iter().any(|known| known.version >> VERSION_SHIFT > 0)
    }
}

/// Returns the lowest id that a recovery gives to a new range, from its first generation.
pub fn id_of(first: Generation) -> RangeId {
    RangeId(u32::try_from(version_of(first) >> (VERSION_SHIFT - ID_SHIFT)).unwrap_or(u32::MAX))
}

impl RangeDescriptor {
    /// Returns true if the range has been through a recovery.
    pub fn was_recovered(&self) -> bool {
        self.version >> VERSION_SHIFT > 0
    }

    /// Returns true if the range may seal its log for another head or mode. That ends earlier than
    /// plans do, whose children begin with all generations.
    pub fn has_generations_to_switch(&self) -> bool {
        self.resumes_within_quarters(2)
    }

    /// Returns true if the range may seal its log for a plan, which may be cancelled.
    pub(crate) fn has_generations_for_plan(&self) -> bool {
        self.resumes_within_quarters(3)
    }

    /// Returns true if another seal stays within a share of the generations that the last recovery
    /// has left. A recovery raises all ranges above the highest one, so a fixed limit would stop
    /// them all.
    fn resumes_within_quarters(&self, quarters: u64) -> bool {
        let last = Generation::LAST.index();
        let recovered = last.min(self.version >> VERSION_SHIFT);
        self.generation().index() + 2 <= recovered + (last - recovered) * quarters / 4
    }

    /// Returns a range with another id and other keys, which has the mode and the placement of this
    /// one. It takes the place of a range whose descriptor or data is lost.
    #[must_use]
    pub fn stand_in(&self, range: RangeId, bounds: &Span) -> Self {
        self.stand_in_on(self.shard(), range, bounds)
    }

    /// Returns a [stand-in](Self::stand_in) on the shards of a number.
    pub fn stand_in_on(&self, shard: ShardId, range: RangeId, bounds: &Span) -> Self {
        let (start, end) = keys_of(bounds);
        Child { range, shard, start, end }.begun(self, 0, 0)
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
    pub fn resumed(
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
    /// Returns true if a recovery has fenced nodes, and has not replaced the ranges yet.
    pub fn is_recovering(&self) -> bool {
        let of_nodes = self.nodes().iter().map(|node| node.version >> VERSION_SHIFT).max();
        Some(self.layout().number() >> VERSION_SHIFT) < of_nodes
    }

    /// Takes in the layout and the descriptors of another map where they are later, even if no
    /// changes lead there.
    pub fn absorb(&mut self, other: &Self) {
        let ranges = other.ranges().iter().cloned().map(MapUpdate::Range);
        for update in other.updates().into_iter().chain(ranges) {
            self.supersede(&update);
        }
    }

    /// Returns the map with the ranges that a recovery resumes.
    pub fn recovered(
        &self,
        first: Generation,
        ranges: Vec<RangeDescriptor>,
        next_id: RangeId,
    ) -> Result<Self, WireError> {
        self.rebuilt(ranges, version_of(first), next_id, version_of(first) << RANGES_SHIFT)
    }
}
