//! The part of a replica in a recovery from a lost majority: it reports its log, and halts.
//!
//! A halted replica is in a Raft generation without members. It keeps its whole log, also over a
//! restart, and ignores the messages of earlier generations. It resumes as after a mode switch.

use std::collections::BTreeMap;

use palisade_control::{ControlCommand, PreparedPart, RangeDescriptor, RangeMap, ReplicaSurvey};
use palisade_replication::{Entry, EntryKind};
use palisade_txn::{Command, Prepare};
use palisade_wire::TxnId;

use super::Replica;
use crate::{TestFault, recovery::last_proposed_ts, turn::Turn};

/// Bytes of a key that a survey shows, at most.
const SHOWN_KEY_BYTES: usize = 64;

impl Replica {
    /// Enters the generation of [`RangeDescriptor::halted`], unless it is in that or a later one.
    pub(crate) fn halt(&mut self, halted: &RangeDescriptor, turn: &mut Turn<'_>) {
        if self.group.switch(halted, self.config, turn.context()) {
            self.snapshots.end_transfers();
        }
    }

    /// Returns the range map after all entries in the log, or `None` for a range with keys.
    pub(crate) fn logged_map(&self) -> Option<RangeMap> {
        let mut map = self.control_state()?.map.clone();
        for entry in self.unapplied_commands() {
            if let Ok(ControlCommand::Decide(decision)) = ControlCommand::from_bytes(&entry.payload)
            {
                // An invalid change has no effect.
                let _ = map.apply(&decision.change);
            }
        }
        Some(map)
    }

    /// Describes the log for the plan of a recovery.
    pub(crate) fn survey(&self) -> ReplicaSurvey {
        let commit_index = self.group.commit_index();
        let mut uncommitted: Vec<(u64, u64)> = Vec::new();
        for Entry { term, index, .. } in self.entries_after(commit_index) {
            uncommitted.pop_if(|(last_term, _)| last_term == term);
            uncommitted.push((*term, *index));
        }
        if self.config.planted.is(TestFault::SurveyOnlyCommitted) {
            uncommitted.clear();
        }
        let mut survey = ReplicaSurvey {
            range: self.descriptor.range,
            term: self.group.term(),
            is_halted: self.group.is_halted(),
            is_damaged: self.is_damaged(),
            committed: (self.group.snapshot_head(commit_index).term, commit_index),
            uncommitted,
            electorates: self.group.electorates(),
            ..ReplicaSurvey::default()
        };
        self.survey_transactions(&mut survey);
        survey
    }

    fn survey_transactions(&self, survey: &mut ReplicaSurvey) {
        let Some(state) = self.distributed() else { return };
        let logged_ts = last_proposed_ts(self.entries_after(self.applied.index));
        survey.last_ts = self.applied.engine.last_ts().max(logged_ts);
        let parts = state.prepared.iter().map(|known| (known.prepare.txn, part(&known.prepare)));
        let mut prepared: BTreeMap<_, _> = parts.collect();
        survey.decided = state.decided.keys().copied().map(numbers).collect();
        for entry in self.unapplied_commands() {
            match Command::of_distributed(&entry.payload) {
                Some(Command::Prepare(prepare)) => {
                    prepared.insert(prepare.txn, part(&prepare));
                }
                Some(Command::Resolve { txn, .. }) => {
                    prepared.remove(&txn);
                    survey.decided.push(numbers(txn));
                }
                Some(Command::Decide(decide)) => survey.decided.push(numbers(decide.request.txn)),
                _ => {}
            }
        }
        survey.prepared = prepared.into_values().collect();
    }

    fn entries_after(&self, index: u64) -> impl Iterator<Item = &Entry> {
        (index + 1..=self.group.last_index()).filter_map(|index| self.group.entry(index))
    }

    fn unapplied_commands(&self) -> impl Iterator<Item = &Entry> {
        self.entries_after(self.applied.index).filter(|entry| entry.kind == EntryKind::Command)
    }
}

fn numbers(txn: TxnId) -> (u64, u64) {
    (txn.session.0, txn.sequence)
}

fn part(prepare: &Prepare) -> PreparedPart {
    let key = prepare.writes.keys().next().into_iter().flatten();
    let key = key.take(SHOWN_KEY_BYTES).copied().collect();
    PreparedPart {
        txn: numbers(prepare.txn),
        coordinator: prepare.coordinator,
        participants: prepare.participants.clone(),
        key,
    }
}
