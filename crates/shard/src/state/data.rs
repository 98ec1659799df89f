//! The state of a range with keys, beside its rows, and the commands that change both.

use std::mem;

use bytes::Bytes;
use palisade_base::{Planted, Work};
use palisade_clock::Timestamp;
use palisade_storage::{Engine, Wanted};
use palisade_txn::{
    Attempt, BlindCommit, BlindCommits, Command, Commands, CommitCommand, OutcomeTable, Settled,
    SpareParts, Verdict,
};
use palisade_wire::{Commit, Evaluation, Outcome, Rejection, RestoreMark, Write};

use super::{
    change_feeds::ChangeFeeds,
    deadlines::RowsAt,
    distributed::{Distributed, Parts},
    effect::{Effect, NotApplied},
    large_values,
    read_leases::ReadLeases,
    writes::{
        PerKey, WRITE_KEYS, collected_versions, evaluate, keep, prefetch, write, write_blind,
        write_inherited,
    },
};
use crate::fault::TestFault;

/// What a range with keys knows of its transactions.
#[derive(Debug)]
pub(crate) struct DataState {
    pub(crate) outcomes: OutcomeTable,
    pub(crate) distributed: Distributed,
    pub(crate) restore: RestoreMark,
    pub(crate) change_feeds: ChangeFeeds,
    pub(crate) read_leases: ReadLeases,
    /// True in a child until it has applied all that it inherits. It serves nothing until then.
    pub(crate) is_pending_child: bool,
}

impl Default for DataState {
    fn default() -> Self {
        Self {
            outcomes: OutcomeTable::new(),
            distributed: Distributed::default(),
            restore: RestoreMark::NONE,
            change_feeds: ChangeFeeds::default(),
            read_leases: ReadLeases::default(),
            is_pending_child: false,
        }
    }
}

/// What the commands of one entry share while they are applied.
pub(super) struct EntryContext<'a> {
    pub(super) index: u64,
    pub(super) payload: &'a Bytes,
    pub(super) planted: Planted<TestFault>,
    pub(super) work: &'a mut Work,
    pub(super) spare: &'a mut SpareParts,
    /// How much garbage to collect after the last command. An earlier collection could drop a row
    /// that was fetched for a later command.
    pub(super) garbage: usize,
}

impl DataState {
    /// Takes a command, applies it, and completes an `effect` that is [done](Effect::done). Both
    /// stay in place, because they are costly to move. Only a batch states the `fingerprint`.
    ///
    /// # Errors
    ///
    /// [`NotApplied`]. The state is unchanged then.
    #[inline(always)]
    pub(super) fn apply(
        &mut self,
        engine: &mut Engine,
        (command, fingerprint): (&mut Command, Option<u32>),
        cx: &mut EntryContext<'_>,
        effect: &mut Effect,
    ) -> Result<(), NotApplied> {
        let Self { outcomes, distributed, .. } = self;
        let parts =
            Parts { engine, outcomes, distributed, garbage: &mut cx.garbage, planted: cx.planted };
        let take = |command| mem::replace(command, Command::Batch(Vec::new()));
        match *command {
            Command::Resolve { txn, commit_ts } => parts.resolve(txn, commit_ts, cx.spare, effect),
            Command::Prepare(_) => {
                let Command::Prepare(mut prepare) = take(command) else { unreachable!() };
                keep(&mut prepare.writes, cx.payload.len(), cx.work);
                parts.prepare((cx.index, fingerprint), prepare, effect)
            }
            _ => self.apply_other(engine, take(command), cx).map(|other| *effect = other),
        }
    }

    #[inline(never)]
    fn apply_other(
        &mut self,
        engine: &mut Engine,
        command: Command,
        cx: &mut EntryContext<'_>,
    ) -> Result<Effect, NotApplied> {
        let Self { outcomes, distributed, restore, change_feeds, read_leases, is_pending_child } =
            self;
        let EntryContext { index, payload, planted, ref mut work, ref mut garbage, .. } = *cx;
        let payload_bytes = payload.len();
        let parts = Parts { engine, outcomes, distributed, garbage, planted };
        let mut command = match command {
            Command::Commit(command) => command,
            Command::Batch(_) => unreachable!("its commands are applied one by one"),
            Command::Prepare(_) | Command::Resolve { .. } => unreachable!("it is applied in place"),
            Command::Decide(mut decide) => {
                keep(&mut decide.request.commit, payload_bytes, work);
                return parts.decide(*decide);
            }
            Command::Prevent { proposed_ts, txn, expires_ts, coordinator } => {
                return Ok(parts.prevent(proposed_ts, (txn, expires_ts), coordinator));
            }
            Command::Stage { request, has_outline } => {
                return Ok(parts.stage((index, payload.clone()), &request, has_outline, work));
            }
            Command::Install { txn, commit_ts, step } => {
                return parts.install(txn, commit_ts, step, work);
            }
            Command::MarkRestore(mark) => {
                // A pending child inherits the mark of an earlier restore.
                if restore.begun_ts < mark.begun_ts && !*is_pending_child {
                    change_feeds.clear(engine);
                }
                *restore = mark.max(*restore);
                if mark.begun_ts < restore.begun_ts {
                    let outcome = Outcome::Rejected(Rejection::Restoring);
                    return Ok(Effect { outcome, ..Effect::done() });
                }
                return Ok(Effect::done());
            }
            Command::ChangeFeed(command) => {
                work.keys(change_feeds.records().len(), 0);
                let outcome = Outcome::ChangeFeed(Box::new(change_feeds.apply(*command, engine)));
                return Ok(Effect { outcome, ..Effect::done() });
            }
            Command::ReadLease { proposed_ts, key, until_ts } => {
                engine.raise(proposed_ts);
                read_leases.grant(&key, until_ts, proposed_ts);
                return Ok(Effect::done());
            }
            Command::EndReadLease { proposed_ts, key } => {
                engine.raise(proposed_ts);
                read_leases.end(&key);
                return Ok(Effect::done());
            }
            Command::InheritWrites { .. }
            | Command::InheritChangeFeeds(_)
            | Command::InheritOutcomes(_)
            | Command::InheritPiece(..)
                if !*is_pending_child =>
            {
                return Err(NotApplied::Contradiction("a range inherits after it has begun"));
            }
            Command::InheritWrites { commit_ts, mut writes } => {
                keep(&mut writes, payload_bytes, work);
                write_inherited(engine, commit_ts, &mut writes, garbage);
                return Ok(Effect::done());
            }
            Command::InheritPiece(commit_ts, piece) => {
                return Ok(large_values::inherit(engine, commit_ts, piece, garbage, work));
            }
            Command::InheritChangeFeeds(records) => {
                change_feeds.inherit(records, engine);
                return Ok(Effect::done());
            }
            Command::InheritOutcomes(pieces) => {
                work.keys(WRITE_KEYS * pieces.len(), 0);
                pieces.into_iter().try_for_each(|piece| outcomes.inherit(piece))?;
                return Ok(Effect::done());
            }
            Command::Forget(txns) => {
                txns.into_iter().for_each(|txn| drop(parts.distributed.decided.remove(txn)));
                return Ok(Effect::done());
            }
        };
        distributed.check_free(&command.request.commit)?;
        if planted.is(TestFault::IgnoreConditions) {
            command.request.commit.conditions.clear();
        }
        keep(&mut command.request.commit, payload_bytes, work);
        let outcome = apply_commit(engine, outcomes, command, garbage, planted);
        Ok(Effect { outcome, ..Effect::done() })
    }

    /// Applies blind commits in place: see [`Applied::apply_blind`](super::Applied::apply_blind).
    /// Returns `None` and changes nothing for any other payload, or if a prepared transaction has
    /// locked a key.
    #[inline]
    pub(super) fn apply_blind(
        &mut self,
        engine: &mut Engine,
        payload: &Bytes,
        oldest_ts: Timestamp,
        planted: Planted<TestFault>,
        mut answer: impl FnMut(Outcome),
    ) -> Option<usize> {
        let mut keys = PerKey::new();
        let commits = BlindCommits::decode(payload, |key| keys.push(key))?;
        if self.distributed.prepared.writes_any(keys.iter().copied()) {
            return None;
        }
        let (mut hints, mut written) = (PerKey::new(), 0);
        prefetch(engine, &keys, &mut hints);
        let mut last_ts = engine.last_ts();
        let commits = commits.map(|BlindCommit { proposed_ts, mut attempt, writes }| {
            last_ts = commit_ts_after(last_ts, proposed_ts, &mut attempt, planted);
            (attempt, last_ts, writes)
        });
        self.outcomes.record_each(
            commits,
            #[inline(always)]
            |verdict, commit_ts, writes| {
                let hints = hints.get(written..).unwrap_or_default();
                written += writes.len();
                engine.begin(commit_ts);
                if verdict == Verdict::New {
                    write_blind(engine, commit_ts, (writes, hints), payload);
                }
                answer(settled(verdict).unwrap_or(Outcome::Committed { commit_ts, waited_us: 0 }));
            },
        );
        engine.collect(oldest_ts, collected_versions(written));
        Some(WRITE_KEYS * written)
    }

    /// Returns the rows or the chunks that must be fetched before an entry is applied.
    pub(crate) fn missing(&self, engine: &Engine, payload: &Bytes) -> Vec<Wanted> {
        if let Some((txn, step)) = Command::step_of(payload) {
            // An installed chunk is dropped. A snapshot may overtake the entry of its step.
            let prepared = self.distributed.prepared.get(txn);
            let pending = prepared.filter(|it| it.installed.is_none_or(|done| done.steps <= step));
            let chunks = pending.iter().flat_map(|it| it.written_chunks(step));
            let missing = chunks.filter(|chunk| engine.staged(chunk.index).is_none());
            return missing.map(|chunk| Wanted::Staged(chunk.index)).collect();
        }
        if self.is_pending_child
            && let Some(Command::InheritPiece(commit_ts, piece)) = Command::of_distributed(payload)
        {
            return large_values::missing_for(engine, commit_ts, &piece);
        }
        self.missing_keys(engine, payload).into_iter().map(Wanted::Key).collect()
    }

    pub(super) fn missing_keys(&self, engine: &Engine, payload: &Bytes) -> Vec<Bytes> {
        if engine.status().is_in_memory || BlindCommits::decode(payload, drop).is_some() {
            return Vec::new();
        }
        if Commands::of(payload).is_batch() {
            let commands = Commands::of(payload).map(|it| payload.slice_ref(it.payload));
            let single = commands.filter(|command| !Commands::of(command).is_batch());
            return single.flat_map(|command| self.missing_keys(engine, &command)).collect();
        }
        let unread = |commit: &Commit| {
            commit.keys_read().filter(|key| engine.newest(key).is_none()).cloned().collect()
        };
        match Command::from_payload(payload.clone()) {
            Ok(Command::Commit(CommitCommand { request, .. })) => unread(&request.commit),
            Ok(Command::Prepare(prepare)) => unread(&prepare.writes),
            Ok(Command::Decide(decide)) => unread(&decide.request.commit),
            Ok(Command::Resolve { txn, commit_ts: Some(commit_ts) }) => {
                // After a restart, the tables may have what later entries wrote to the same keys.
                let lacks_row = |write: &&Write| match write.keeps_value() {
                    true => engine.newest(&write.key).is_none(),
                    false => engine.lacks_row_for_replay(commit_ts, &write.key),
                };
                let prepared = self.distributed.prepared.get(txn);
                let writes = prepared.iter().flat_map(|prepared| &prepared.prepare.writes.writes);
                writes.filter(lacks_row).map(|write| write.key.clone()).collect()
            }
            Ok(Command::InheritWrites { commit_ts, writes }) => writes
                .keys()
                .filter(|key| engine.lacks_row_for_replay(commit_ts, key))
                .cloned()
                .collect(),
            _ => Vec::new(),
        }
    }

    /// Returns what the outcome table knows of a commit that is about to be proposed. Looks it up
    /// at the range's `last_ts` if that is above `now_ts`: outcomes up to it may be forgotten.
    pub(crate) fn look_up(
        &self,
        attempt: &Attempt,
        now_ts: Timestamp,
        last_ts: Timestamp,
    ) -> Verdict {
        match self.outcomes.look_up(attempt, now_ts.max(last_ts)) {
            // Applying the commit makes room first: it forgets expired outcomes.
            Verdict::Full if self.outcomes.expires(now_ts) => Verdict::New,
            verdict => verdict,
        }
    }

    /// Returns about how many bytes the state takes in a snapshot.
    pub(super) fn bytes(&self) -> u64 {
        self.outcomes.pieces_bytes()
            + self.distributed.bytes()
            + self.change_feeds.bytes()
            + self.read_leases.bytes()
    }

    /// Drops what a planted fault drops when the range changes its replication mode.
    pub(crate) fn forget_at_switch(&mut self, fault: TestFault) {
        match fault {
            TestFault::SwitchWithoutPrepared => self.distributed = Distributed::default(),
            TestFault::SwitchWithoutOutcomes => self.outcomes = OutcomeTable::new(),
            _ => {}
        }
    }
}

/// Returns the outcome of a commit that must not run, or `None` if it may.
#[inline]
pub(crate) fn settled(verdict: Verdict) -> Option<Outcome> {
    match verdict {
        Verdict::New => None,
        Verdict::Settled(Settled::Committed(commit_ts)) => {
            Some(Outcome::Committed { commit_ts, waited_us: 0 })
        }
        Verdict::Settled(Settled::Failed { condition, as_of_ts }) => {
            Some(Outcome::ConditionFailed { condition, as_of_ts })
        }
        Verdict::Settled(Settled::Aborted) => Some(Outcome::Rejected(Rejection::Aborted)),
        Verdict::Expired => Some(Outcome::Rejected(Rejection::Expired)),
        Verdict::Reused => Some(Outcome::Rejected(Rejection::IdReused)),
        Verdict::Full => Some(Outcome::Rejected(Rejection::TooManyOutcomes)),
    }
}

/// Returns the timestamp of the commit after the one at `last_ts`. The range advances to it even if
/// the commit is refused: outcomes forgotten up to there must stay expired.
#[inline]
fn commit_ts_after(
    last_ts: Timestamp,
    proposed_ts: Timestamp,
    attempt: &mut Attempt,
    planted: Planted<TestFault>,
) -> Timestamp {
    if planted.is(TestFault::RunExpired) {
        attempt.expires_ts = attempt.expires_ts.max(proposed_ts);
    }
    // The proposer may not have applied the range's last commit when it chose its timestamp.
    proposed_ts.max(last_ts.next())
}

fn apply_commit(
    engine: &mut Engine,
    outcomes: &mut OutcomeTable,
    command: CommitCommand,
    garbage: &mut usize,
    planted: Planted<TestFault>,
) -> Outcome {
    let CommitCommand { proposed_ts, request } = command;
    let (as_of_ts, mut attempt) = (engine.last_ts(), Attempt::new(&request));
    let commit_ts = commit_ts_after(as_of_ts, proposed_ts, &mut attempt, planted);
    engine.begin(commit_ts);
    outcomes.forget_expired(commit_ts);
    let mut commit = request.commit;
    if let Some(outcome) = settled(outcomes.look_up(&attempt, commit_ts)) {
        return outcome;
    }
    let rows = RowsAt::new(commit_ts);
    let evaluation = evaluate(engine, &commit, &rows);
    if let Evaluation::Fails(condition) = evaluation {
        let as_of_ts = as_of_ts.max(rows.passed_ts().unwrap_or_default());
        outcomes.record(&attempt, Settled::Failed { condition, as_of_ts });
        return Outcome::ConditionFailed { condition, as_of_ts };
    }
    outcomes.record(&attempt, Settled::Committed(commit_ts));
    let outcome = if commit.wants_results {
        let results = evaluation.results(&commit).into_iter().collect();
        Outcome::Computed { commit_ts, waited_us: 0, results }
    } else {
        Outcome::Committed { commit_ts, waited_us: 0 }
    };
    write(
        engine,
        commit_ts,
        evaluation.fill_in(&mut commit).expect("its rows were fetched"),
        garbage,
    );
    outcome
}

#[cfg(test)]
mod tests {
    use palisade_wire::{CommitRequest, SessionId, TxnId};

    use super::*;
    use crate::state::{Applied, RangeState};

    #[test]
    fn small_value_does_not_keep_its_commit() {
        let commit = Commit::new().put("small", "1").put("large", vec![2; 1 << 20]);
        let request = CommitRequest {
            txn: TxnId { session: SessionId(1), sequence: 1 },
            settled_below: 0,
            expires_ts: Timestamp::MAX,
            commit,
        };
        let proposed_ts = Timestamp::from_physical_us(1);
        let payload = CommitCommand { proposed_ts, request }.to_payload();
        let [mut decoded, mut in_place] = [(); 2]
            .map(|()| Applied::in_memory(RangeState::Data(Box::default()), Default::default(), 0));
        decoded.apply_command(payload.clone(), Timestamp::ZERO);
        let (engine, planted) = (&mut in_place.engine, Planted::default());
        DataState::default().apply_blind(engine, &payload, Timestamp::ZERO, planted, drop);
        for state in [decoded, in_place] {
            let shares = |key: &str| {
                let value = state.engine.newest(key.as_bytes()).unwrap().value.unwrap();
                payload.as_ptr_range().contains(&value.as_ptr())
            };
            assert!(!shares("small") && shares("large"));
        }
    }
}
