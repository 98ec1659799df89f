//! Creates a replica from what its shard's log held, and from the tables that the log names.

use palisade_map::{RangeDescriptor, RangeMap};
use palisade_replication::{Departure, Entry, RecoveredGroup};
use palisade_storage::Disk;
use palisade_wire::{Generation, RangeId};

use crate::{
    ShardError,
    config::ReplicaConfig,
    group::{Group, GroupSetup},
    replica::{CheckpointSchedule, Replica, Start, last_proposed_ts},
    snapshot::{record_bytes, restore},
    state::{Applied, Built, RangeState},
};

/// A replica that is to be created.
#[derive(Debug)]
pub(crate) struct Recovery<'a> {
    pub(crate) descriptor: &'a RangeDescriptor,
    /// The first range map: the initial state of the control plane's own range.
    pub(crate) ranges: &'a RangeMap,
    /// What the log held of the group.
    pub(crate) recovered: Option<RecoveredGroup>,
    /// What an earlier replica at this address has left, if it was dropped.
    pub(crate) departure: Option<Departure>,
    /// True if the replica may have been there when the cluster was created.
    pub(crate) is_first: bool,
    /// True if the first map lacks the range.
    pub(crate) is_child: bool,
}

impl Recovery<'_> {
    /// Creates the replica.
    ///
    /// # Errors
    ///
    /// [`ShardError`] if the recovered state cannot be decoded.
    pub(crate) fn replica(
        self,
        config: ReplicaConfig,
        disk: &mut Disk,
        random: &mut fastrand::Rng,
        now_us: u64,
    ) -> Result<Box<Replica>, ShardError> {
        let Self { descriptor, ranges, recovered, departure, is_first, is_child } = self;
        let mut recovered = recovered.unwrap_or_default();
        let is_control = descriptor.range == RangeId::CONTROL;
        let of_engine = config.of_engine(descriptor.range);
        let snapshot_bytes = recovered.snapshot.as_ref().map_or(0, record_bytes);
        let mut built = match &mut recovered.snapshot {
            Some(snapshot) => restore(descriptor.range, snapshot, disk)?,
            None => Built::initial(descriptor.range, ranges, &of_engine),
        };
        if let RangeState::Data(data) = &mut built.state {
            let generation = descriptor.generation().max(recovered.generation());
            data.is_pending_child |= is_child && generation == Generation::default();
        }
        let mut logged_ts = built.last_ts;
        if !is_control {
            logged_ts = logged_ts.max(last_proposed_ts(recovered.entries.iter()));
        }
        let log_bytes: u64 = recovered.entries.iter().map(Entry::log_bytes).sum();
        let schedule = CheckpointSchedule::new(config.checkpoint_bytes, log_bytes, snapshot_bytes);
        let (random_seed, first_stream, first_token) =
            (random.u64(..), random.u64(..), random.u64(..));
        let setup = GroupSetup { descriptor, recovered, departure, is_first, random_seed, now_us };
        let start = Start {
            descriptor: descriptor.clone(),
            group: Group::new(setup, config)?,
            applied: Applied::open(built, descriptor, of_engine, first_token),
            schedule,
            unapplied_bytes: log_bytes,
            first_stream,
            first_token,
            logged_ts,
            is_child,
        };
        Ok(Box::new(Replica::new(start, config)))
    }
}
