//! The operator who splits and merges ranges, and changes their shards and heads.

use palisade_map::{Change, Parent, Placement, RangeDescriptor};
use palisade_wire::{ClusterVersion, Mode, Operation, PeerAddress, RangeId, ShardId};

use crate::{Parameters, World, cold_rows::draw_cold_key, parameters::stream};

/// Ranges beyond those of the first map at which the operator stops to split.
const MAX_ADDED_RANGES: usize = 8;

/// Requests changes of the layout at random times, also of ranges that are not ready for them.
#[derive(Debug)]
pub(crate) struct Splitter {
    random: fastrand::Rng,
    max_pause_us: u64,
    next_us: u64,
}

impl Splitter {
    pub(crate) fn new(parameters: &Parameters) -> Self {
        let mut random = stream(parameters.seed, "splitter");
        let max_pause_us = 200_000 << random.u32(0..4);
        Self { random, max_pause_us, next_us: if parameters.splits { 0 } else { u64::MAX } }
    }

    /// Sends the next request, if it is due.
    pub(crate) fn act(&mut self, world: &mut World) {
        if world.now_us < self.next_us {
            return;
        }
        self.next_us = world.now_us + self.random.u64(1..self.max_pause_us);
        let Some(to) = world.leader(RangeId::CONTROL) else { return };
        if world.shard(to).is_some_and(|it| it.versions().cluster > ClusterVersion::OLDEST)
            && let Some(change) = self.draw(world)
        {
            world.record.line(world.now_us, || format!("the operator requests {change:?}"));
            world.send(to, Operation::Control(change.to_bytes()));
        }
    }

    fn draw(&mut self, world: &World) -> Option<Change> {
        if world.parameters.thresholds.is_some() && !world.latest_ranges().layout().is_automatic() {
            return Some(Change::SetAutomatic(true));
        }
        let all = world.latest_ranges().ranges();
        let may_split = all.len() < world.ranges.ranges().len() + MAX_ADDED_RANGES;
        let descriptor @ &RangeDescriptor { range, version, .. } = self.random.choice(&all[1..])?;
        // Some of the nodes may lack the drawn shards, which the range map must refuse.
        let count = world.parameters.shards_of(descriptor.members[0].node);
        let shards = [(); 2].map(|()| ShardId(self.random.u16(0..count)));
        Some(match self.random.u8(0..8) {
            0 if descriptor.mode == Mode::Chain => {
                let head = self.random.choice(&descriptor.members)?.node;
                Change::SetHead { range, version, head }
            }
            1 | 2 if descriptor.members[0].shard != shards[0] => {
                Change::ChangeShard { range, version, shard: shards[0] }
            }
            0..4 if may_split => {
                let key = self.draw_key(world)?;
                let RangeDescriptor { range, version, .. } = *world.latest_ranges().find(&key);
                Change::Split { range, version, key, shards, is_chosen: self.random.bool() }
            }
            _ => {
                let pair = self.random.choice(all[1..].windows(2))?;
                step_to_merge(&pair[0], &pair[1], shards[0])
            }
        })
    }

    /// Draws a key among the cold rows, a key of the callers, or one between two of theirs.
    fn draw_key(&mut self, world: &World) -> Option<Vec<u8>> {
        if let Some(load) = &world.expiry {
            return Some(load.draw_split_key(&mut self.random));
        }
        if let Some(load) = &world.sql {
            return load.draw_split_key(&mut self.random);
        }
        let used = self.random.choice(world.clients.all_keys())?;
        Some(match self.random.u8(0..4) {
            0 => draw_cold_key(world, &mut self.random).into(),
            1 => [&used[..], b"+"].concat(),
            _ => used.into(),
        })
    }
}

/// Returns the merge of two neighbours, or a change that they need before it.
fn step_to_merge(lower: &RangeDescriptor, upper: &RangeDescriptor, shard: ShardId) -> Change {
    let RangeDescriptor { range, version, .. } = *upper;
    let placed = |descriptor: &RangeDescriptor| {
        let Placement { replicas, learners } = &descriptor.placement;
        let [replicas, learners] = [replicas, learners].map(|all| {
            let moved = all.iter().map(|at| PeerAddress { node: at.node, ..upper.members[0] });
            let mut moved: Vec<_> = moved.collect();
            moved.sort_unstable();
            moved
        });
        Placement { replicas, learners }
    };
    if lower.mode != upper.mode {
        Change::SetMode { range, version, mode: lower.mode }
    } else if placed(lower) != placed(upper) {
        Change::Place { range, version, placement: placed(lower) }
    } else {
        let ranges = [lower, upper].map(|it| Parent { range: it.range, version: it.version });
        Change::Merge { ranges, shard }
    }
}
