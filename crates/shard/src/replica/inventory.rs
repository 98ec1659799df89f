//! Describes a replica's log, including the entries that are not applied. A recovery from a lost
//! majority is planned with that.

use std::collections::BTreeMap;

use palisade_clock::Timestamp;
use palisade_control::{ControlCommand, Holding, PreparedPart, ReplicaInventory};
use palisade_replication::{Entry, EntryKind};
use palisade_txn::{Command, Commands, Footprint, Prepare};
use palisade_wire::{RangeId, TxnId};

use crate::{
    TestFault,
    config::ReplicaConfig,
    group::Group,
    state::{Applied, ControlState},
};

/// Bytes of a key that an inventory shows, at most.
const SHOWN_KEY_BYTES: usize = 64;

/// Returns the state of range 0 after all entries in the log, or `None` for a range with keys.
pub(super) fn logged_control(applied: &Applied, group: &Group) -> Option<ControlState> {
    let entries = unapplied_commands(applied, group);
    let commands = entries.filter_map(|entry| ControlCommand::from_bytes(&entry.payload).ok());
    Some(applied.state.control()?.after(commands))
}

/// Describes the log for the plan of a recovery.
pub(super) fn inventory(
    range: RangeId,
    applied: &Applied,
    group: &Group,
    is_damaged: bool,
    config: &ReplicaConfig,
) -> ReplicaInventory {
    let commit_index = group.commit_index();
    let mut uncommitted: Vec<(u64, u64)> = Vec::new();
    for Entry { term, index, .. } in entries_after(group, commit_index) {
        uncommitted.pop_if(|(last_term, _)| last_term == term);
        uncommitted.push((*term, *index));
    }
    if config.planted.is(TestFault::InventoryOnlyCommitted) {
        uncommitted.clear();
    }
    let committed = (group.snapshot_head(commit_index).term, commit_index);
    let last = uncommitted.last().copied().unwrap_or(committed);
    let is_sealed = group.entry(last.1).is_some_and(|entry| entry.kind == EntryKind::Seal);
    let mut inventory = ReplicaInventory {
        range,
        term: group.term(),
        is_halted: group.is_halted(),
        is_damaged,
        committed,
        holding: Holding::of(last, applied.state.is_pending_child(), is_sealed),
        uncommitted,
        electorates: group.electorates(),
        ..ReplicaInventory::default()
    };
    add_transactions(applied, group, &mut inventory);
    inventory
}

fn add_transactions(applied: &Applied, group: &Group, inventory: &mut ReplicaInventory) {
    let Some(state) = applied.state.distributed() else { return };
    let logged_ts = last_proposed_ts(entries_after(group, applied.index));
    inventory.last_ts = applied.engine.last_ts().max(logged_ts);
    let (decided, undecided): (Vec<_>, _) =
        state.prepared.iter().partition(|it| it.installed.is_some());
    let parts =
        undecided.iter().map(|it| (it.prepare.txn, part(&it.prepare, it.footprint.as_ref())));
    let mut prepared: BTreeMap<_, _> = parts.collect();
    let installing = decided.iter().map(|it| it.prepare.txn);
    inventory.decided =
        state.decided.sorted().map(|(txn, _)| txn).chain(installing).map(numbers).collect();
    let entries = unapplied_commands(applied, group);
    for command in entries.flat_map(|entry| Command::all_distributed(&entry.payload)) {
        match command {
            Command::Prepare(prepare) => {
                let footprint = state.stages.footprint(prepare.txn, prepare.writes.staged_chunks);
                prepared.insert(prepare.txn, part(&prepare, footprint.as_ref()));
            }
            Command::Resolve { txn, .. } | Command::Install { txn, step: 0, .. } => {
                prepared.remove(&txn);
                inventory.decided.push(numbers(txn));
            }
            Command::Decide(decide) => inventory.decided.push(numbers(decide.request.txn)),
            _ => {}
        }
    }
    inventory.prepared = prepared.into_values().collect();
}

/// Returns the number of commands in the entries after an index.
pub(super) fn commands_after(group: &Group, index: u64) -> usize {
    entries_after(group, index).map(|entry| Commands::of(&entry.payload).count_left()).sum()
}

/// Returns the entries after an index. An open batch is not among them.
pub(super) fn entries_after(group: &Group, index: u64) -> impl Iterator<Item = &Entry> {
    (index + 1..=group.last_index()).filter_map(|index| group.entry(index))
}

fn unapplied_commands<'a>(applied: &Applied, group: &'a Group) -> impl Iterator<Item = &'a Entry> {
    entries_after(group, applied.index).filter(|entry| entry.kind == EntryKind::Command)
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

fn numbers(txn: TxnId) -> (u64, u64) {
    (txn.session.0, txn.sequence)
}

fn part(prepare: &Prepare, footprint: Option<&Footprint>) -> PreparedPart {
    let staged = footprint.map(|footprint| footprint.bounds().begin);
    let key = prepare.writes.keys().chain(&staged).next().into_iter().flatten();
    let key = key.take(SHOWN_KEY_BYTES).copied().collect();
    PreparedPart {
        txn: numbers(prepare.txn),
        coordinator: prepare.coordinator,
        participants: prepare.participants.to_vec(),
        key,
    }
}
