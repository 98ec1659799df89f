//! Creates a replica from what its shard's log held, and from the tables that the log names.

use palisade_clock::Timestamp;
use palisade_control::{RangeDescriptor, RangeMap};
use palisade_replication::{Departure, Entry, EntryKind, RecoveredGroup};
use palisade_txn::Command;
use palisade_wire::RangeId;

use crate::{
    ShardError, TestFault,
    config::ReplicaConfig,
    group::{Group, GroupSetup},
    history::History,
    replica::{Applied, CheckpointSchedule, Replica, Start},
    state_machine::{ControlState, StateMachine},
    stored_tables::{self, StoredTables},
    tables::TableSlots,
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
        slots: &mut TableSlots,
        random: &mut fastrand::Rng,
        now_us: u64,
    ) -> Result<Box<Replica>, ShardError> {
        let Self { descriptor, ranges, recovered, departure, is_first } = self;
        let mut recovered = recovered.unwrap_or_default();
        let is_control = descriptor.range == RangeId::CONTROL;
        let state = if is_control {
            StateMachine::Control(ControlState::new(ranges.clone()))
        } else {
            StateMachine::keys()
        };
        let mut applied = Applied::new(state);
        let (mut snapshot_bytes, mut tables) = (0, StoredTables::default());
        if !is_control && config.history_us > 0 {
            tables.history = History::of_empty_range();
        }
        let mut logged_ts = Timestamp::ZERO;
        if let Some(snapshot) = &mut recovered.snapshot {
            let built;
            (built, tables) = stored_tables::restore(descriptor.range, snapshot, slots)?;
            (logged_ts, snapshot_bytes) = (built.last_ts, built.bytes);
            applied = Applied::from_snapshot(built, snapshot.index);
            if config.planted.is(TestFault::ForgetHorizon)
                && let Some(store) = applied.state.store_mut()
            {
                store.restored(Timestamp::ZERO);
                store.raise(logged_ts);
            }
        }
        if !is_control {
            logged_ts = logged_ts.max(last_proposed_ts(recovered.entries.iter()));
        }
        let log_bytes: u64 = recovered.entries.iter().map(Entry::log_bytes).sum();
        let schedule = CheckpointSchedule::new(config.checkpoint_bytes, log_bytes, snapshot_bytes);
        let random_seed = random.u64(..);
        let setup = GroupSetup { descriptor, recovered, departure, is_first, random_seed, now_us };
        let start = Start {
            descriptor: descriptor.clone(),
            group: Group::new(setup, config)?,
            applied,
            schedule,
            tables,
            unapplied_bytes: log_bytes,
            first_stream: random.u64(..),
            first_token: random.u64(..),
            logged_ts,
        };
        Ok(Box::new(Replica::new(start, config)))
    }
}

/// Returns the highest timestamp that the entries propose. Skips entries that are no command: they
/// are never applied.
pub(crate) fn last_proposed_ts<'a>(entries: impl Iterator<Item = &'a Entry>) -> Timestamp {
    let is_command = |entry: &&Entry| match entry.kind {
        EntryKind::Command => Command::from_payload(entry.payload.clone()).is_ok(),
        EntryKind::Members => false,
        EntryKind::Seal => true,
    };
    let commands = entries.filter(is_command);
    commands.map(|entry| Command::proposed_ts_of(&entry.payload)).max().unwrap_or_default()
}
