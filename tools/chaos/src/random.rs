//! Schedules of faults from a seed. One fault lasts at a time, so a majority of the nodes is whole.
//! The cluster may still be recovering from the one before it, or changing a range.

use std::time::Duration;

use fastrand::Rng;
use palisade_cluster::nemesis::{Fault, Node, Offset, Time, TimedFault};

use crate::{
    error::InvalidExperiment,
    experiment::{ClusterSection, Definition, Expectations, Experiment},
};

/// The time before the first fault of an experiment, and after its last one.
const BEFORE: Duration = Duration::from_secs(2);
const AFTER: Duration = Duration::from_secs(6);

/// The shortest and the longest time with faults.
const DURATIONS: [Duration; 2] = [Duration::from_secs(1), Duration::from_hours(6)];

/// A group of faults from which a random schedule draws.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultClass {
    /// Kills, stops and suspensions.
    Process,
    /// Partitions, delay, loss and limits on bandwidth.
    Network,
    /// Slow and full disks.
    Disk,
    /// Steps of a wall clock.
    Clock,
    /// Moves, drains, transfers, splits, merges and mode switches.
    Range,
}

/// The parameters of a random schedule. Equal parameters give equal schedules.
#[derive(Clone, Debug)]
pub struct Random {
    /// Chooses the faults, their targets and their times.
    pub seed: u32,
    /// The time within which faults begin and end.
    pub duration: Duration,
    /// Number of nodes, from 3 to 9. Replicas move if there are more than 3.
    pub nodes: u16,
    /// Number of ranges with keys, at least 1.
    pub ranges: u16,
    /// The classes to draw from, at least one.
    pub classes: Vec<FaultClass>,
}

impl Random {
    /// Returns the schedule as an experiment, with 2 s before the faults and 6 s after them.
    ///
    /// # Errors
    ///
    /// Fails unless the duration is from a second to six hours.
    ///
    /// # Panics
    ///
    /// As [`Random::faults`].
    pub fn experiment(&self) -> Result<Experiment, InvalidExperiment> {
        let [shortest, longest] = DURATIONS.map(Time);
        if !(shortest..=longest).contains(&Time(self.duration)) {
            let problem = format!("the duration must be from {shortest} to {longest}");
            return Err(InvalidExperiment(problem));
        }
        let Self { nodes, ranges, .. } = *self;
        let definition = Definition {
            name: format!("random-{}", self.seed),
            hypothesis:
                "Under random faults, no acknowledged write is lost and the histories stay \
                         consistent. Afterwards, the cluster serves and repairs itself."
                    .to_owned(),
            duration: Time(BEFORE + Duration::from_secs(self.duration.as_secs()) + AFTER),
            cluster: ClusterSection { nodes, ranges, ..ClusterSection::default() },
            expect: Expectations {
                recover_within: Time::from_ms(15_000),
                // A node that was slow again and again stays out of its chains for 640 s.
                repair_within: Time::from_ms(720_000),
                may_need_person: true,
                may_spread: true,
            },
            faults: self.faults(BEFORE),
            ..Definition::default()
        };
        Experiment::parse(&toml::to_string(&definition).expect("an experiment always encodes"))
    }

    /// Returns the faults, of which the first begins at `first`.
    ///
    /// # Panics
    ///
    /// If there is no class, no range, or only one node.
    pub fn faults(&self, first: Duration) -> Vec<TimedFault> {
        let (mut random, mut faults) = (Rng::with_seed(self.seed.into()), Vec::new());
        let mut is_split = vec![false; self.ranges.into()];
        let (mut at, end) = (first, first + Duration::from_secs(self.duration.as_secs()));
        while at < end {
            let fault = self.draw(&mut random, &mut is_split);
            let length = Duration::from_millis(10 * random.u64(1..=200));
            let until = fault.lasts().then_some(Time(end.min(at + length)));
            faults.push(TimedFault { at: Time(at), until, optional: true, fault });
            at = until.map_or(at, |until| until.0) + length / 2;
        }
        faults
    }

    fn draw(&self, random: &mut Rng, is_split: &mut [bool]) -> Fault {
        let node = random.u16(0..self.nodes);
        let nodes = vec![Node::Number(node)];
        match (random.choice(&self.classes).expect("there is a class"), random.u8(0..6)) {
            (FaultClass::Process, 0..2) => Fault::Kill { nodes },
            (FaultClass::Process, 2..4) => Fault::Suspend { nodes },
            (FaultClass::Process, _) => Fault::Stop { nodes },
            (FaultClass::Network, _) => self.draw_for_network(random, node),
            (FaultClass::Disk, 0) => Fault::FullDisk { nodes },
            (FaultClass::Disk, _) => {
                Fault::SlowDisk { nodes, by: Time::from_ms(4 << random.u8(..10)) }
            }
            (FaultClass::Clock, _) => {
                let ms: i64 = if random.bool() { 1 } else { -1 } << random.u8(..27);
                Fault::StepClock { nodes, by: Offset { us: 1_000 * ms } }
            }
            (FaultClass::Range, 0) if self.nodes > 3 => Fault::Drain { nodes },
            (FaultClass::Range, _) => self.draw_for_range(random, is_split),
        }
    }

    fn draw_for_network(&self, random: &mut Rng, node: u16) -> Fault {
        let nodes = vec![Node::Number(node)];
        let peer = Node::Number((node + random.u16(1..self.nodes)) % self.nodes);
        let mut sides = [Some(nodes.clone()), random.bool().then(|| vec![peer])];
        random.shuffle(&mut sides);
        let ([from, to], one_way) = (sides, Some(random.bool()));
        match random.u8(0..6) {
            0 => Fault::Partition { groups: vec![nodes] },
            1 | 2 => Fault::Cut { from, to, one_way },
            3 => Fault::Delay { from, to, one_way, by: Time::from_ms(1 << random.u8(..9)) },
            4 => Fault::Loss { from, to, one_way, percent: random.u8(1..=30).into() },
            _ => Fault::Bandwidth { nodes, bytes_per_s: 10_000 << random.u8(..5) },
        }
    }

    fn draw_for_range(&self, random: &mut Rng, is_split: &mut [bool]) -> Fault {
        let (any, range) = (random.u16(0..=self.ranges), random.u16(1..=self.ranges));
        match random.u8(0..4) {
            0 if self.nodes > 3 => {
                let from = random.bool().then_some(Node::FollowerOf(any));
                Fault::Move { range: any, from, to: None }
            }
            0 | 1 => Fault::Transfer { range: any },
            2 => Fault::SwitchMode { range },
            _ => {
                let is_split = &mut is_split[usize::from(range - 1)];
                *is_split = !*is_split;
                if *is_split { Fault::Split { range } } else { Fault::Merge { range } }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{collections::HashSet, mem::discriminant};

    use super::{FaultClass::*, *};

    #[test]
    fn schedules_are_valid_read_back_exactly_and_have_each_kind_of_fault() {
        let mut kinds = HashSet::new();
        for nodes in 3..=9 {
            let classes = vec![Process, Network, Disk, Clock, Range];
            let duration = Duration::from_mins(3);
            let random = Random { seed: nodes.into(), duration, nodes, ranges: 6, classes };
            let read = random.experiment().unwrap().definition.faults;
            assert_eq!(read, random.faults(BEFORE));
            kinds.extend(read.iter().map(|timed| discriminant(&timed.fault)));
        }
        assert_eq!(kinds.len(), 17);
    }
}
