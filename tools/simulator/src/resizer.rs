//! The operator who sets the number of replicas, for the cluster and for spans.

use bytes::Bytes;
use palisade_map::{Change, Goal, ReplicaCount, ReplicaSetting};
use palisade_wire::{ClusterVersion, Operation, RangeId, Span};

use crate::{Parameters, World, parameters::stream};

const MAX_PAUSE_US: u64 = 1_500_000;

/// Changes the settings at random times, also before the ranges have followed the last change.
#[derive(Debug)]
pub(crate) struct Resizer {
    random: fastrand::Rng,
    next_us: u64,
}

impl Resizer {
    pub(crate) fn new(parameters: &Parameters) -> Self {
        let next_us = if parameters.resizes { 0 } else { u64::MAX };
        Self { random: stream(parameters.seed, "resizer"), next_us }
    }

    /// Sends the next request, if it is due.
    pub(crate) fn act(&mut self, world: &mut World) {
        if world.now_us < self.next_us {
            return;
        }
        self.next_us = world.now_us + self.random.u64(1..MAX_PAUSE_US);
        let Some(to) = world.leader(RangeId::CONTROL) else { return };
        if world.shard(to).is_some_and(|it| it.versions().cluster > ClusterVersion::OLDEST)
            && let Some(change) = self.draw(world)
        {
            world.record.line(world.now_us, || format!("the operator requests {change:?}"));
            world.send(to, Operation::Control(change.to_bytes()));
        }
    }

    /// Draws a setting, or a split that it needs. It may exceed the nodes, as after a drain.
    fn draw(&mut self, world: &World) -> Option<Change> {
        let least = u8::from(world.parameters.may_lose_node());
        let count = ReplicaCount::try_from(2 * self.random.u8(least..4) + 1).expect("it is odd");
        if self.random.u8(0..3) == 0 {
            return Some(Change::SetReplicas(ReplicaSetting::Cluster(count)));
        }
        let map = world.latest_ranges();
        let chosen = map.layout().chosen_keys().iter().cloned().map(Bytes::from);
        let other = self.random.choice(map.ranges())?.bounds().begin;
        let keys: Vec<_> = chosen.chain([other]).collect();
        let begin = self.random.choice(&keys)?.clone();
        let end = self.random.choice(keys).filter(|end| *end > begin);
        let count = (self.random.u8(0..4) > 0).then_some(count);
        let setting = ReplicaSetting::of_span(&Span { begin, end }, count);
        let step = Goal::Replicas(setting.clone()).next_step(map).ok().flatten();
        step.and_then(|step| step.change).or(Some(Change::SetReplicas(setting)))
    }
}
