//! Copies of a node's directory, and the operator who wrongly puts one back.

use palisade_shard::RecordedMarks;
use palisade_timekeeping::TimeRecord;
use palisade_wire::ClusterVersion;

use crate::{
    Parameters, World, invariants::Invariants, node::Slot, parameters::stream,
    simulated_log::CrashedLog, simulated_tables::CrashedTables,
};

/// The files of a node at one moment.
#[derive(Clone, Debug)]
pub struct DirectoryCopy {
    node: usize,
    version: ClusterVersion,
    time: TimeRecord,
    shards: Vec<(CrashedLog, CrashedTables)>,
}

impl World {
    /// Copies the directory of a node. That of a running node is a snapshot of its file system,
    /// which holds a random part of the unsynced writes.
    pub fn copy_directory(&mut self, node: usize) -> DirectoryCopy {
        let random = &mut self.random.disk;
        let files = |slot: &Slot| match &slot.runtime {
            Some(runtime) => (runtime.log().crash(random), runtime.tables().crash(random)),
            None => (slot.crashed.clone(), slot.crashed_tables.clone()),
        };
        let shards = self.nodes[node].shards.iter().map(files).collect();
        let at = &self.nodes[node];
        DirectoryCopy { node, version: at.installation.directory, time: at.time.on_disk, shards }
    }

    /// Replaces the directory of a node by an older copy, or only that of one shard. The node may
    /// be refused from then on.
    ///
    /// # Panics
    /// If the node is running.
    pub fn put_back(&mut self, copy: &DirectoryCopy, only_shard: Option<usize>) {
        self.write_copy(copy, only_shard);
        let is_surpassed = only_shard.is_none() && self.is_surpassed(copy);
        let node = &mut self.nodes[copy.node];
        (node.lost, node.is_copy, node.is_surpassed) = (true, true, is_surpassed);
        self.record.line(self.now_us, || format!("{} gets an older directory", node.id));
        self.invariants.after_loss(node.id);
    }

    /// Replaces directories by copies that no node may refuse. The invariants forget what they
    /// have observed.
    ///
    /// # Panics
    /// If one of the nodes is running.
    pub fn put_back_rightly(&mut self, copies: &[DirectoryCopy]) {
        for copy in copies {
            self.write_copy(copy, None);
            let node = &mut self.nodes[copy.node];
            (node.lost, node.is_copy, node.is_surpassed) = (false, false, false);
        }
        self.invariants = Invariants::new(&self.parameters);
    }

    fn write_copy(&mut self, copy: &DirectoryCopy, only_shard: Option<usize>) {
        let node = &mut self.nodes[copy.node];
        assert!(!node.running, "only a node that is down can get other files");
        for (shard, slot) in node.shards.iter_mut().enumerate() {
            if only_shard.is_none_or(|only| only == shard) {
                (slot.crashed, slot.crashed_tables) = copy.shards[shard].clone();
            }
        }
        if only_shard.is_none() {
            (node.installation.directory, node.time.on_disk) = (copy.version, copy.time);
        }
    }

    /// Returns true if each shard of a copy has met all its peers at cluster version 20 or later,
    /// and each of them has synced a later mark than the copy's last.
    pub fn is_surpassed(&self, copy: &DirectoryCopy) -> bool {
        let slots = self.nodes[copy.node].shards.iter().zip(&copy.shards);
        slots.enumerate().all(|(shard, (slot, (log, _)))| {
            let Some(own) = marks_in(slot, log.clone()) else { return false };
            let end = own.starts.back().map(|end| (end.session, end.writes));
            let peers = self.nodes.iter().filter_map(|node| node.shards.get(shard));
            peers.filter(|peer| peer.at != slot.at).all(|peer| {
                let synced = peer.runtime.as_ref().map(|runtime| runtime.log().synced_part());
                let marks = marks_in(peer, synced.unwrap_or_else(|| peer.crashed.clone()));
                let seen = marks.and_then(|marks| marks.seen.get(&slot.at).copied());
                own.seen.contains_key(&peer.at) && seen.map(|it| (it.session, it.writes)) > end
            })
        })
    }

    /// Returns true if a node has a replica that commits without any peer.
    fn decides_alone(&self, node: usize) -> bool {
        let mut shards = self.nodes[node].shards.iter().filter_map(Slot::shard);
        shards.any(|shard| {
            let mut ranges = shard.range_map().ranges().iter();
            let mut electorates = shard.views().flat_map(|view| view.electorates());
            ranges.any(|range| range.members.len() == 1) || electorates.any(|all| all.len() == 1)
        })
    }
}

fn marks_in(slot: &Slot, log: CrashedLog) -> Option<RecordedMarks> {
    slot.replay(log)?.marks().expect("a shard has written the record")
}

/// Copies directories at random times, and puts one back once its peers can detect that.
#[derive(Debug)]
pub(crate) struct Restorer {
    random: fastrand::Rng,
    next_us: u64,
    copy: Option<DirectoryCopy>,
}

impl Restorer {
    pub(crate) fn new(parameters: &Parameters) -> Self {
        let next_us = if parameters.restores_copy { 0 } else { u64::MAX };
        Self { random: stream(parameters.seed, "restorer"), next_us, copy: None }
    }

    /// Takes the next step, if it is due. `may_lose` returns true if a node may be lost for good.
    pub(crate) fn act(&mut self, world: &mut World, may_lose: fn(usize, &World) -> bool) {
        if world.now_us < self.next_us {
            return;
        }
        self.next_us = world.now_us + self.random.u64(1..2_000_000);
        match self.copy.take() {
            Some(copy) if may_lose(copy.node, world) && world.is_surpassed(&copy) => {
                self.replace(&copy, world);
            }
            Some(copy) if self.random.u8(0..8) > 0 => self.copy = Some(copy),
            _ => {
                let node = self.random.usize(0..world.nodes.len());
                self.copy = (!world.decides_alone(node)).then(|| world.copy_directory(node));
            }
        }
    }

    fn replace(&mut self, copy: &DirectoryCopy, world: &mut World) {
        let node = copy.node;
        world.crash(node);
        let latest = world.copy_directory(node);
        // A copy with the only replica of a range serves it, unless a peer's heartbeat arrives.
        world.write_copy(copy, None);
        let shape = world.parameters.shape();
        let started = world.nodes[node].start(&world.parameters, &shape, world.now_us);
        let is_detectable = started.is_ok() && !world.decides_alone(node);
        world.nodes[node].stop();
        if is_detectable {
            world.put_back(copy, None);
        } else {
            world.write_copy(&latest, None);
        }
        world.start_in(node, self.random.u64(1..300_000));
    }
}
