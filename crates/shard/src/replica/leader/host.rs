//! Connects two-phase commit to the log, the state and the turn of a replica.

use palisade_clock::Timestamp;
use palisade_txn::{
    Admission, Batchable, Command, Effect, EntryId, Host, MAX_DEFERRAL_US, Prepare, View,
};
use palisade_wire::{Encode, Rejection, TxnId};

use super::sequencer::{Locks, Sequencer};
use crate::{
    TestFault,
    metrics::SlowRequest,
    protocol::range_messages::RangeMessage,
    replica::{
        proposals::refused,
        reads::pending::{Confirmation, PendingRead},
    },
    turn::{RequestOrigin, Turn},
    work::TICK_US,
};

const _: () = assert!(TICK_US <= MAX_DEFERRAL_US, "a tick sends all that was deferred");

/// The leader of a range with keys, during one input.
pub(super) struct LeaderHost<'a, 's, 't> {
    sequencer: &'a mut Sequencer<'s>,
    turn: &'a mut Turn<'t>,
}

impl<'s> Sequencer<'s> {
    pub(super) fn host<'a, 't>(&'a mut self, turn: &'a mut Turn<'t>) -> LeaderHost<'a, 's, 't> {
        LeaderHost { sequencer: self, turn }
    }
}

// Most callers use one field or one variant. Inlining removes the others.
impl Host for LeaderHost<'_, '_, '_> {
    type Client = RequestOrigin;
    type Read = PendingRead;

    #[inline(always)]
    fn view(&self) -> View<'_> {
        let Sequencer { descriptor, config, group, applied, unapplied, .. } = &*self.sequencer;
        let data = applied.state.data().expect("range 0 has no transactions");
        View {
            range: descriptor.range,
            term: group.term(),
            replicas: descriptor.members.len(),
            was_recovered: descriptor.was_recovered(),
            is_draining: self.sequencer.drains_since_us.is_some(),
            is_caught_up: applied.index >= unapplied.begun_at(),
            applied_index: applied.index,
            applied_ts: applied.engine.last_ts(),
            prepared: &data.distributed.prepared,
            decided: &data.distributed.decided,
            stages: &data.distributed.stages,
            outcomes: &data.outcomes,
            now: self.turn.now,
            round_trip_us: config.round_trip_us,
            planted: config.planted.and_then(TestFault::of_txn),
        }
    }

    fn locks(&mut self) -> &mut Locks {
        self.sequencer.locks
    }

    fn tick_clock(&mut self) -> Timestamp {
        self.turn.hlc.tick(self.turn.now.wall)
    }

    fn next_commit_ts(&self) -> Result<Timestamp, Rejection> {
        self.sequencer.next_commit_ts(self.turn)
    }

    fn lease_ts(&self) -> Option<Timestamp> {
        self.sequencer.lease_ts(self.turn)
    }

    fn may_have_lost_outcome(&self, txn: TxnId) -> bool {
        self.sequencer.applied.poisoned.hide_outcome_of(txn, self.turn.hlc.last())
    }

    #[inline(always)]
    fn admit(&mut self, admission: Admission<'_>) -> Result<(), Rejection> {
        let Self { sequencer, turn } = self;
        match admission {
            Admission::Keys(part) if sequencer.descriptor.holds_all_of(part) => Ok(()),
            Admission::Keys(_) => Err(Rejection::WrongRange),
            Admission::Writes(part) => sequencer.check_room(part, turn),
            Admission::Prepare(part) => {
                if part.is_staged() {
                    sequencer.check_not_retiring()?;
                }
                turn.budget.check_commit(part)
            }
            Admission::Outcome { txn, undecided } => {
                sequencer.check_outcome_room(txn, undecided, turn)
            }
            Admission::Install { bytes, makes_room } => {
                sequencer.admit_install(bytes, makes_room, turn)
            }
        }
    }

    fn propose(&mut self, command: &Command) -> Result<EntryId, Rejection> {
        let Self { sequencer, turn } = self;
        let (writes, batchable) = match command {
            Command::Decide(decide) => {
                (Some((decide.request.txn, &decide.request.commit)), Batchable::decide(decide))
            }
            Command::Resolve { txn, commit_ts: Some(_) } => {
                let state = sequencer.applied.state.distributed();
                let writes = state.and_then(|it| Some(&it.prepared.get(*txn)?.prepare.writes));
                (writes.map(|it| (*txn, it)), writes.and_then(Batchable::resolve))
            }
            _ => (None, None),
        };
        let (may_batch, group) = (sequencer.may_batch(turn), &mut *sequencer.group);
        let proposed = match batchable.filter(|_| may_batch) {
            Some(it) => group.propose_in_batch(it, |out| command.encode(out), turn.context()),
            None => group.propose(command.to_payload(), turn.context()),
        };
        let entry @ (index, _) = proposed.map_err(refused)?;
        let is_resolve = matches!(command, Command::Resolve { .. });
        if !(is_resolve && sequencer.config.planted.is(TestFault::LowDecisions)) {
            sequencer.commit_timestamps.raise(command.proposed_ts());
        }
        // The part of a `Resolve` is counted among the prepared ones.
        if !is_resolve {
            sequencer.unapplied.count_step(index);
        }
        if let Some((txn, writes)) = writes {
            sequencer.unapplied.push_part(index, txn, writes, sequencer.applied);
        }
        Ok(entry)
    }

    fn propose_prepare(&mut self, prepare: &Prepare) -> Result<EntryId, Rejection> {
        let Self { sequencer, turn } = self;
        let entry @ (index, _) = match Batchable::prepare(prepare) {
            Some(command) if sequencer.may_batch(turn) => {
                sequencer.propose_new_in_batch(command, |out| prepare.encode(out), turn)?
            }
            _ => sequencer.propose_new(prepare.to_payload(), turn)?,
        };
        sequencer.commit_timestamps.raise(prepare.proposed_ts);
        sequencer.unapplied.count_step(index);
        // The transaction may commit at a timestamp from before a read that arrives now.
        sequencer.unapplied.push_part(index, prepare.txn, &prepare.writes, sequencer.applied);
        Ok(entry)
    }

    #[inline(always)]
    fn emit(&mut self, effect: Effect<RequestOrigin>) {
        let Self { sequencer, turn } = self;
        let range = sequencer.descriptor.range;
        match effect {
            Effect::Send { to, tries, message } => {
                turn.send_to_range(range, to, tries, RangeMessage::Txn(message));
            }
            Effect::Reply(client, outcome) => turn.reply(client, outcome),
            Effect::ReplyCommitted { client, outcome, since_us } => {
                turn.metrics.done(SlowRequest::Commit {
                    range,
                    ordered_after_us: since_us.saturating_sub(client.since_us),
                    done_after_us: turn.now.monotonic_us.saturating_sub(client.since_us),
                });
                turn.reply(client, outcome);
            }
            Effect::ReplyWhenApplied(client, entry) => {
                sequencer.proposals.push(entry, client, turn);
            }
            // After an error, the decision is sent again.
            Effect::ConfirmDone(coordinator, txn) => {
                let done = Confirmation::Done { coordinator, txn };
                let _ = sequencer.check_read_room().and_then(|()| sequencer.confirm(done));
            }
            Effect::RaiseTimestamps(ts) => sequencer.commit_timestamps.raise(ts),
            Effect::HoldReads(index) => sequencer.unapplied.hold_reads(index),
            // A range that is to retire waits for this entry.
            Effect::DeferLastEntry if sequencer.drains_since_us.is_some() => {}
            Effect::DeferLastEntry => sequencer.group.defer_last_entry(),
        }
    }
}
