//! No staged or one-shot commit is logged or sent before a shard uses cluster version 20, and no
//! batch, bundle or chunk with an outline before version 21.
//!
//! The exception is a client's chunk, which a shard of version 19 refuses.

use std::fmt::Debug;

use palisade_replication::{Append, EntryKind};
use palisade_shard::{PeerBody, RangeMessage, Shard, ShardEffects};
use palisade_txn::{Command, Commands, TxnMessage};
use palisade_wire::{ClusterVersion, Evaluation, Operation, Outcome, RangeId};

#[derive(Debug)]
pub(crate) struct CommitForms {
    /// The newest version that a shard has used.
    version: ClusterVersion,
    batches: u64,
}

impl CommitForms {
    pub(crate) const NAME: &'static str = "commits have the forms of the cluster version";

    pub(crate) fn new(version: ClusterVersion) -> Self {
        Self { version, batches: 0 }
    }

    /// Returns how many batches were written to all logs.
    pub(crate) fn batches(&self) -> u64 {
        self.batches
    }

    /// Checks the entries, messages and replies of a turn.
    pub(crate) fn check_turn(
        &mut self,
        shard: &Shard,
        effects: &ShardEffects,
    ) -> Result<(), String> {
        self.version = self.version.max(shard.versions().cluster);
        for (range, append) in effects.appends.iter().filter(|(range, it)| is_batch(*range, it)) {
            if self.version < ClusterVersion::BATCHES {
                return Err(format!("version {} lacks {append:?} of {range}", self.version));
            }
            self.batches += 1;
        }
        for (_, message) in effects.sends.iter().filter(|_| self.version < ClusterVersion::BUNDLES)
        {
            if matches!(&message.body, PeerBody::Envelopes(all) if all.len() > 1) {
                return Err(format!("version {} lacks {message:?}", self.version));
            }
        }
        if self.version < ClusterVersion::KEY_OUTLINES
            && let Some((range, append)) = effects.appends.iter().find(|(_, it)| has_outline(it))
        {
            return Err(format!("version {} lacks {append:?} of {range}", self.version));
        }
        self.check(&effects.appends, |(range, it)| *range != RangeId::CONTROL && is_new_entry(it))?;
        self.check(&effects.relays, |envelope| is_new_message(&envelope.message))?;
        self.check(&effects.sends, |(_, message)| match &message.body {
            PeerBody::Envelopes(all) => all.iter().any(|it| is_new_message(&it.message)),
            PeerBody::Request { request, .. } => request.operation.check_for(self.version).is_err(),
            _ => false,
        })?;
        self.check(&effects.replies, |(_, response)| {
            matches!(response.outcome, Outcome::Computed { .. } | Outcome::PartsFailed { .. })
        })
    }

    /// Checks a request of a router.
    pub(crate) fn check_request(&self, operation: &Operation) -> Result<(), String> {
        self.check(&[operation], |operation| {
            !matches!(operation, Operation::Stage { .. } | Operation::Discard { .. })
                && operation.check_for(self.version).is_err()
        })
    }

    fn check<T: Debug>(&self, all: &[T], is_new: impl Fn(&T) -> bool) -> Result<(), String> {
        if self.version >= ClusterVersion::RECORDED_VERSIONS {
            return Ok(());
        }
        let new = all.iter().find(|it| is_new(it));
        new.map_or(Ok(()), |new| Err(format!("version {} lacks {new:?}", self.version)))
    }
}

fn is_batch(range: RangeId, append: &Append) -> bool {
    let Append::Entry(entry) = append else { return false };
    range != RangeId::CONTROL
        && entry.kind == EntryKind::Command
        && Commands::of(&entry.payload).is_batch()
}

fn has_outline(append: &Append) -> bool {
    let Append::Entry(entry) = append else { return false };
    let command = Command::of_distributed(&entry.payload);
    matches!(command, Some(Command::Stage { has_outline: true, .. }))
}

fn is_new_entry(append: &Append) -> bool {
    let Append::Entry(entry) = append else { return false };
    entry.kind == EntryKind::Command
        && match Command::from_payload(entry.payload.clone()) {
            Ok(Command::Commit(command)) => !command.request.commit.fits_oldest_version(),
            Ok(Command::Prepare(prepare)) => prepare.is_alone || !prepare.writes.is_plain(),
            Ok(Command::Decide(decide)) => !decide.request.commit.is_plain(),
            Ok(Command::Stage { .. } | Command::Install { .. }) => true,
            _ => false,
        }
}

fn is_new_message(message: &RangeMessage) -> bool {
    match message {
        RangeMessage::Txn(TxnMessage::Prepare(request)) => !request.part.commit.is_plain(),
        RangeMessage::Txn(TxnMessage::Vote(vote)) => vote.evaluation != Evaluation::PLAIN,
        _ => false,
    }
}
