//! The invariant of progress: a call that reaches a majority ends, also while a fault lasts.
//!
//! A healed cluster is partitioned, perhaps after a machine has lost time, or restarts without some
//! nodes. A client that reaches all running nodes commits in each range that can serve, and over
//! each two neighbours among those.

mod caller;
mod links;

use bytes::Bytes;
use palisade_wire::{ClusterVersion, Commit, Outcome};

use crate::{Violation, World, interactive::is_among_cells, parameters::stream};
use caller::Caller;
pub use links::Links;

const NAME: &str = "a call that reaches a majority ends";

/// The time limit of the calls of a random run, whose machines and networks may be very slow.
const LIMIT_US: u64 = 30_000_000;

/// The longest time for a unit of a turn's work in a run that is checked.
const MAX_UNIT_US: u64 = 200;

/// The most ranges in which a check commits.
const MAX_RANGES: usize = 6;

/// Gives a healed cluster a last fault, which the seed chooses, and checks that calls end
/// meanwhile.
pub(crate) fn check(world: &mut World) -> Result<(), Violation> {
    let map = world.latest_ranges();
    let is_at_rest = map.ranges().iter().all(|range| range.is_in_place());
    let is_whole = world.nodes.iter().all(|node| node.running && !node.lost);
    // The slowest machines can't keep up with the retries of a lasting partition.
    let keeps_up = world.parameters.turn_us <= MAX_UNIT_US * u64::from(world.parameters.turn_work);
    if !world.parameters.checks_progress || !keeps_up || !is_whole || !is_at_rest {
        return Ok(());
    }
    let (mut random, nodes) = (stream(world.parameters.seed, "progress"), world.parameters.nodes);
    let mut versions = world.shards().map(|(_, shard)| shard.versions().cluster);
    let starts_quickly = versions.all(|version| version >= ClusterVersion::CONFIRMED_TIME);
    drop(versions);
    let limit_us = LIMIT_US + 100 * world.parameters.round_trip_us;
    if random.u8(0..3) == 0 && starts_quickly {
        let started: Vec<_> = (0..nodes).filter(|_| random.u8(0..4) > 0).collect();
        world.serve_after_cold_start(&started, limit_us).map(drop)
    } else {
        if world.parameters.keeps_time && random.u8(0..3) == 0 {
            // No order of timestamps holds from here on, and the clients have stopped.
            world.lose_time(random.usize(0..nodes.into()), random.u64(1_000..50_000));
            let has_time = |world: &World, node| world.reading(node).state.problem.is_none();
            // The caller learns the time when it connects.
            world.wait_for(limit_us, |world| (0..nodes.into()).any(|node| has_time(world, node)));
        }
        world.serve_during_partition(&Links::draw(nodes, &mut random), limit_us).map(drop)
    }
}

impl World {
    /// Cuts all links but `links` while calls are in flight. Returns the number of calls that must
    /// end: none if range 0 has no majority.
    ///
    /// # Errors
    /// A call has not committed within `limit_us`, or another invariant is violated.
    pub fn serve_during_partition(
        &mut self,
        links: &Links,
        limit_us: u64,
    ) -> Result<usize, Violation> {
        let mut caller = Caller::connect(self);
        let commits = self.commits_for(links);
        commits.iter().for_each(|commit| caller.start(self, commit.clone(), limit_us));
        links.cuts().for_each(|(from, to)| self.cut(from, to));
        self.await_commits(caller, links).map(|()| commits.len())
    }

    /// Crashes all nodes, and starts only some. Returns the number of calls that must end: none if
    /// range 0 has no majority.
    ///
    /// # Errors
    /// A call has not committed within `limit_us`, or another invariant is violated.
    pub fn serve_after_cold_start(
        &mut self,
        started: &[u16],
        limit_us: u64,
    ) -> Result<usize, Violation> {
        let links = Links::between(self.parameters.nodes, started);
        let (mut caller, commits) = (Caller::connect(self), self.commits_for(&links));
        (0..self.nodes.len()).for_each(|node| self.crash(node));
        started.iter().for_each(|node| self.start(usize::from(*node)));
        commits.iter().for_each(|commit| caller.start(self, commit.clone(), limit_us));
        self.await_commits(caller, &links).map(|()| commits.len())
    }

    /// Returns commits with different keys, which can all end over these links.
    fn commits_for(&self, links: &Links) -> Vec<Commit> {
        let keys_of = |range: &palisade_map::RangeDescriptor| {
            let keys = [1, 2, 3]
                .map(|use_| Bytes::from([&range.start, &b"\0progress"[..], &[use_]].concat()));
            keys.iter().all(|key| range.holds(key) && !is_among_cells(key)).then_some(keys)
        };
        let map = self.latest_ranges();
        let serving = links.within(map).serving_ranges(map).into_iter();
        let keys: Vec<_> = serving.filter_map(keys_of).take(MAX_RANGES).collect();
        let put = |commit: Commit, key: &Bytes| commit.put(key.clone(), vec![0; 8]);
        let single = keys.iter().map(|keys| put(Commit::new(), &keys[0]));
        let pairs = keys.windows(2).map(|pair| put(put(Commit::new(), &pair[0][1]), &pair[1][2]));
        single.chain(pairs).collect()
    }

    fn await_commits(&mut self, caller: Caller, links: &Links) -> Result<(), Violation> {
        let results = caller.finish(self);
        self.violation.take().map_or(Ok(()), Err)?;
        let mut results = results.into_iter();
        let failed = results.find(|(_, result)| !matches!(result, Ok(Outcome::Committed { .. })));
        let Some((commit, result)) = failed else { return Ok(()) };
        let map = self.latest_ranges();
        let ranges = commit.keys().map(|key| map.find(key)).chain(&map.ranges()[..1]);
        let ranges: Vec<_> = ranges.map(|it| (it.range, it.mode, &it.members)).collect();
        Err(Violation { invariant: NAME, detail: format!("{result:?} with {links} in {ranges:?}") })
    }
}
