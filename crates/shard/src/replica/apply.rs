//! Applies the committed entries of a replica, and answers the requests that have proposed them.

use std::mem;

use palisade_clock::Timestamp;
use palisade_replication::{Entry, InvalidMessage};
use palisade_storage::Request;
use palisade_txn::{Commands, Settling};
use palisade_wire::{Outcome, Rejection, WireError};

use super::{Parts, Replica, backlog};
use crate::{
    config::UnreadableEntry,
    state::{Effect, NotApplied},
    turn::Turn,
};

/// Applying so many commands takes longer than a further turn.
const MANY_COMMANDS: usize = 16;

impl Replica {
    /// Returns true if applying the committed entries would delay the writes and messages of this
    /// turn, and no request waits for them. They are then applied while the disk syncs.
    pub(super) fn applies_in_next_turn(&self) -> bool {
        self.backlog.commands() >= MANY_COMMANDS && !self.group.holds_proposals() && self.is_idle()
    }

    /// Applies committed entries, and drops replaced states, as far as the turn's work allows.
    /// Reads that can be answered get a half.
    pub(super) fn apply_committed(&mut self, oldest_ts: Timestamp, turn: &mut Turn<'_>) {
        let for_reads = if self.owes_reads() { turn.work.left() / 2 } else { 0 };
        let mut prefetched = 0;
        while turn.work.left() > for_reads && !self.backlog.is_blocked(&self.repair, &self.group) {
            if prefetched == 0 {
                prefetched = self.applied.prefetch(self.backlog.committed());
            }
            self.backlog.set_held(self.must_hold_chunk(turn));
            let Parts { mut member, backlog, fetches, repair, .. } = self.parts();
            if backlog.is_held() || !backlog.has_rows_for_entry(fetches, repair, &mut member, turn)
            {
                break;
            }
            let Some(entry) = backlog.pop() else { break };
            prefetched -= 1;
            // A snapshot that was installed since may include this entry.
            if entry.index > self.applied.index {
                self.apply(entry, oldest_ts, turn);
            }
        }
        if let Some(leader) = &mut self.leader {
            leader.applied(self.applied.index);
        }
        self.applied.engine.request(Request::DropReplaced(turn.work));
    }

    fn apply(&mut self, entry: Entry, oldest_ts: Timestamp, turn: &mut Turn<'_>) {
        let (range, oldest_ts) = (self.descriptor.range, self.oldest_ts(oldest_ts));
        let (at, commands) = ((entry.index, entry.term), Commands::of(&entry.payload).count_left());
        turn.work.apply(commands, entry.payload.len());
        let is_awaited = !self.proposals.is_empty();
        let answer = |outcome| {
            if is_awaited {
                self.proposals.answer(range, at, outcome, turn);
            }
        };
        match self.applied.apply_blind(&entry, oldest_ts, self.config.planted, answer) {
            Some(read_keys) => turn.work.keys(read_keys, 0),
            None => {
                if let Err(cause) = self.apply_any(&entry, oldest_ts, turn) {
                    let unreadable = UnreadableEntry { range, index: entry.index, cause };
                    let Parts { mut member, repair, backlog, .. } = self.parts();
                    repair.stop_before(unreadable, &mut member, turn);
                    return backlog.put_back(entry);
                }
            }
        }
        self.proposals.applied(range, entry.index, turn);
        self.backlog.applied(&entry);
        turn.metrics.applied += commands as u64;
        let Parts { mut member, comparison, plan_role, .. } = self.parts();
        plan_role.applied(&mut member);
        comparison.compare_if_due(turn.version, &member);
    }

    /// Applies an entry of any kind, and carries out what follows from it. Returns an error if the
    /// entry can't be read.
    #[inline(never)]
    fn apply_any(
        &mut self,
        entry: &Entry,
        oldest_ts: Timestamp,
        turn: &mut Turn<'_>,
    ) -> Result<(), WireError> {
        turn.scratch.skips_steps =
            self.leader.is_none() && self.proposals.is_empty() && self.reads.is_empty();
        match self.applied.apply(entry, oldest_ts, self.config.planted, turn.work, turn.scratch) {
            Ok(()) => {}
            Err(NotApplied::Contradiction(reason)) => {
                turn.invalid(self.descriptor.range, InvalidMessage { from: None, reason });
            }
            Err(NotApplied::Unreadable(cause)) => {
                turn.scratch.effects.clear();
                return Err(cause);
            }
        }
        if turn.scratch.effects.is_empty() {
            return Ok(());
        }
        let mut effects = mem::take(&mut turn.scratch.effects);
        for effect in &mut effects {
            self.carry_out(effect, (entry.index, entry.term), turn);
        }
        effects.clear();
        turn.scratch.effects = effects;
        Ok(())
    }

    /// Carries out the effect of a command in the entry `at`, and answers its proposer.
    #[inline]
    fn carry_out(&mut self, effect: &mut Effect, at: (u64, u64), turn: &mut Turn<'_>) {
        if let Some((update, decision)) = effect.changed.take().map(|changed| *changed) {
            turn.effects.installs.push(update);
            turn.effects.notices().decisions.push(decision);
        }
        let answer = effect.settling.as_ref().and_then(|settling| self.settle(settling, turn));
        if self.proposals.wait_for(at.0) {
            let outcome = mem::replace(&mut effect.outcome, Outcome::ControlDone);
            // An earlier try may have committed, and the range may have forgotten that.
            let answer = answer.filter(|_| outcome != Outcome::Rejected(Rejection::Expired));
            self.proposals.answer(self.descriptor.range, at, answer.unwrap_or(outcome), turn);
        }
    }

    /// Continues after a step of two-phase commit. Returns the answer to its client, if the leader
    /// knows more than the entry.
    #[inline]
    fn settle(&mut self, settling: &Settling, turn: &mut Turn<'_>) -> Option<Outcome> {
        let answer = self.leading().and_then(|mut leading| leading.settle(settling, turn));
        match *settling {
            Settling::Decided { txn, .. } | Settling::Resolved { txn, .. }
                if !self.reads.is_empty() =>
            {
                let (reads, mut cx) = self.reading();
                reads.answer_reads_behind(txn, &mut cx, turn);
            }
            Settling::Installed { txn, step, written_bytes, .. } => {
                self.checkpoints.add_late_rows(self.late_rows_bytes(txn, step));
                turn.metrics.installed_bytes += u64::from(written_bytes);
                let Parts { mut member, fetches, repair, .. } = self.parts();
                backlog::fetch_later_chunk((txn, step), fetches, repair, &mut member, turn);
            }
            _ => {}
        }
        answer
    }
}
