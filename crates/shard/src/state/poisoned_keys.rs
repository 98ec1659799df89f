//! Applies entries whose outcome depends on rows that are lost.
//!
//! A commit with a condition on a damaged row may have been acknowledged before the damage. Its
//! writes can be neither applied nor dropped. So the keys that it writes are *poisoned* until a
//! later commit overwrites or deletes them. A commit that reads a poisoned key is poisoned too.
//!
//! ```text
//! if a = 1, put b     a is damaged       poisoned: b
//! if b = 2, put c                        poisoned: b, c
//! put b                                  poisoned: c
//! ```

use std::{collections::BTreeMap, mem};

use bytes::Bytes;
use palisade_base::Work;
use palisade_clock::Timestamp;
use palisade_storage::{Engine, RepairStep};
use palisade_txn::{Attempt, Command, CommitCommand, Decide, Verdict};
use palisade_wire::{Commit, Outcome, Span, TxnId};

use super::{
    data::DataState,
    effect::{Effect, NotApplied},
    key_spans::{KeySpans, written_by},
    large_values::writes_of,
};

/// The keys of a range that may lack a write.
#[derive(Debug, Default)]
pub(crate) struct PoisonedKeys {
    /// True if the rows that the next entry still lacks can't be read.
    pub(crate) lacks_rows: bool,
    keys: KeySpans,
    /// The poisoned commits until they expire. No outcome keeps their retries from running.
    commits: BTreeMap<TxnId, Timestamp>,
    /// All keys that have been poisoned. Their versions below `changed_ts` may be wrong.
    earlier_keys: KeySpans,
    changed_ts: Timestamp,
    /// The timestamp of the first poisoned write.
    first_ts: Option<Timestamp>,
}

impl PoisonedKeys {
    /// Returns true if no key is poisoned, and no poisoned commit can be retried.
    pub(crate) fn is_empty(&self) -> bool {
        self.keys.is_empty() && self.commits.is_empty()
    }

    /// Returns true if a read of a span depends on a poisoned write. It reads the latest versions,
    /// or those from a timestamp on.
    pub(crate) fn affect(&self, span: &Span, from_ts: Option<Timestamp>) -> bool {
        let is_early = from_ts.is_some_and(|from_ts| from_ts < self.changed_ts);
        if is_early { self.earlier_keys.overlaps(span) } else { self.keys.overlaps(span) }
    }

    /// Returns true if no key has ever been poisoned.
    pub(crate) fn were_none(&self) -> bool {
        self.first_ts.is_none()
    }

    /// Returns true if the outcome of a commit depends on a poisoned key.
    pub(crate) fn decide(&self, commit: &Commit) -> bool {
        !self.is_empty() && commit.keys_read().any(|key| self.keys.overlaps(&Span::key(key)))
    }

    /// Returns true if a commit is poisoned, and has not expired at `now_ts`.
    pub(crate) fn hide_outcome_of(&self, txn: TxnId, now_ts: Timestamp) -> bool {
        self.commits.get(&txn).is_some_and(|expires_ts| *expires_ts >= now_ts)
    }

    /// Returns the poisoned spans, each with a timestamp up to which it has all writes.
    pub(crate) fn spans(&self) -> impl Iterator<Item = (Span, Timestamp)> {
        self.keys.iter().map(|span| (span, self.first_ts.unwrap_or_default().previous()))
    }

    /// Begins the next entry. Returns false if no poisoned key can concern it.
    pub(crate) fn begin_entry(&mut self) -> bool {
        mem::take(&mut self.lacks_rows) || !self.is_empty()
    }

    /// Poisons the writes that an applied command has lost.
    #[inline]
    pub(crate) fn add_lost(&mut self, effect: &mut Effect) {
        if let Some((commit_ts, spans)) = effect.lost.take().map(|lost| *lost) {
            self.add(spans.into_iter(), commit_ts);
        }
    }

    /// Applies a command of that entry with `apply`, unless its outcome is poisoned.
    ///
    /// # Errors
    ///
    /// [`NotApplied`]. The state is unchanged then.
    #[cold]
    pub(crate) fn apply(
        &mut self,
        (state, engine): (&mut DataState, &mut Engine),
        payload: &Bytes,
        apply: impl FnOnce(&mut DataState, &mut Engine) -> Result<Effect, NotApplied>,
    ) -> Result<Effect, NotApplied> {
        let missing = state.missing_keys(engine, payload);
        let DataState { outcomes, distributed, .. } = state;
        self.commits.retain(|_, expires_ts| *expires_ts >= engine.last_ts());
        let mut resolved_ts = None;
        let command = match Command::from_payload(payload.clone())? {
            // Its outcome depends on the rows in the same way.
            Command::Decide(decide) if !decide.request.commit.is_plain() => {
                let Decide { proposed_ts, request, .. } = *decide;
                Command::Commit(CommitCommand { proposed_ts, request })
            }
            command => command,
        };
        let writes = match command {
            Command::Commit(CommitCommand { proposed_ts, request }) => {
                let commit_ts = proposed_ts.max(engine.last_ts().next());
                let runs = outcomes.look_up(&Attempt::new(&request), commit_ts) == Verdict::New;
                let is_retry = self.commits.contains_key(&request.txn);
                if runs && (is_retry || !missing.is_empty() || self.decide(&request.commit)) {
                    engine.begin(commit_ts);
                    if !is_retry {
                        self.commits.insert(request.txn, request.expires_ts);
                        self.add(written_by(&request.commit), commit_ts);
                    }
                    return Ok(Effect::of_skipped(payload));
                }
                request.commit
            }
            Command::Prepare(prepare) if self.decide(&prepare.writes) => {
                return apply(state, engine)
                    .inspect(|_| state.distributed.prepared.poison(prepare.txn));
            }
            Command::Install { txn, commit_ts, step } => {
                resolved_ts = Some(commit_ts);
                let writes = distributed.prepared.get(txn).and_then(|prepared| match step {
                    0 => Some(prepared.prepare.writes.clone()),
                    _ => writes_of(prepared.written_chunks(step), engine, &mut Work::new(u32::MAX)),
                });
                writes.unwrap_or_default()
            }
            Command::Decide(decide) => decide.request.commit,
            Command::Resolve { txn, commit_ts: Some(commit_ts) } => {
                missing.iter().for_each(|key| engine.repair(RepairStep::AssumeAbsent(key)));
                resolved_ts = Some(commit_ts);
                let prepared =
                    distributed.prepared.get(txn).filter(|it| it.prepare_ts <= commit_ts);
                // Its `Install` entries have written it, and may have lacked a chunk.
                let prepared = prepared.filter(|it| it.footprint.is_none());
                prepared.map(|prepared| prepared.prepare.writes.clone()).unwrap_or_default()
            }
            Command::InheritWrites { commit_ts, writes } => {
                missing.iter().for_each(|key| engine.repair(RepairStep::AssumeAbsent(key)));
                resolved_ts = Some(commit_ts);
                writes
            }
            _ => Commit::new(),
        };
        let effect = apply(state, engine)?;
        // The copy of an earlier commit has an earlier timestamp, and writes nothing.
        let has_committed = matches!(effect.outcome,
            Outcome::Committed { commit_ts, .. } | Outcome::Computed { commit_ts, .. }
                if commit_ts == engine.last_ts());
        if has_committed || resolved_ts.is_some() {
            for span in written_by(&writes) {
                if self.keys.overlaps(&span) {
                    self.keys.remove(&span);
                    self.changed_ts = engine.last_ts();
                }
            }
        }
        if let Some(commit_ts) = resolved_ts {
            // The damaged table may have a later version.
            self.add(missing.iter().map(|key| Span::key(key)), commit_ts);
        }
        Ok(effect)
    }

    fn add(&mut self, spans: impl Iterator<Item = Span>, ts: Timestamp) {
        for span in spans {
            self.earlier_keys.add(span.clone());
            self.keys.add(span);
            self.first_ts = Some(self.first_ts.map_or(ts, |first_ts| first_ts.min(ts)));
        }
    }
}
