//! Runs a commit as a transaction, if the nodes can't evaluate it: it is large, or the cluster may
//! have version 19.
//!
//! Its keys are known in advance, so they are read in waves. The first read goes alone: its grant
//! sets the age of the transaction, which must be the same in all ranges.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use palisade_router::has_expiries;
use palisade_wire::{Basis, Commit, Evaluation, Outcome, Write};

use super::{
    Transaction,
    many_reads::{Answer, Read, distinct},
};
use crate::{ClientError, error::unexpected};

/// Limit on the pending reads of one commit.
const MAX_CONCURRENT_READS: usize = 128;

/// So many conditions are read one by one, so that a false one never waits for a later key.
const SINGLE_CONDITIONS: usize = 8;

/// The stored value of each key that was read.
type Found<'a> = BTreeMap<&'a Bytes, Option<Bytes>>;

type Answers<'a> = BTreeMap<&'a Bytes, Answer>;

impl Transaction {
    /// Buffers the writes of a commit if all of its conditions hold. The transaction must be new.
    pub(super) async fn write_if_all_hold(&mut self, commit: &Commit) -> Result<(), ClientError> {
        let found = self.read_while_all_hold(commit).await.inspect_err(|error| {
            // A false condition needs its tokens to confirm reads of several ranges. Other locks
            // are released by key: a later read may have a newer token.
            if !matches!(error, ClientError::ConditionFailed { .. }) || self.locks.tokens.len() < 2
            {
                self.locks.tokens.clear();
            }
        })?;
        self.locks.unanswered.clear();
        for span in commit.deleted_spans() {
            self.buffer_deleted_span(span.clone())?;
        }
        for (at, write @ Write { key, value }) in commit.writes.iter().enumerate() {
            let value = if write.is_computed() {
                let before = self.writes.resolve(key, found.get(key).cloned().flatten())?;
                value.applied_to(before).ok_or(ClientError::NotInteger { write: at })?
            } else {
                value.clone().stored()
            };
            self.write(key.clone(), value)?;
        }
        self.has_expiries = has_expiries(commit);
        Ok(())
    }

    /// Reads and locks the keys of a commit. Returns at the first false condition or failed read in
    /// their order.
    async fn read_while_all_hold<'a>(
        &mut self,
        commit: &'a Commit,
    ) -> Result<Found<'a>, ClientError> {
        let (reads, mut answers) = (reads_of(commit), Answers::new());
        let (mut found, mut judged_ranges) = (Found::new(), BTreeSet::new());
        for (index, &(key, _)) in reads.iter().enumerate() {
            if !answers.contains_key(key) {
                let end = wave_end(index, commit.conditions.len()).min(reads.len());
                let wave = unanswered(&reads[index..end], &answers);
                let answered = self.read_wave(&wave, false, self.deadline).await;
                answers.extend(wave.into_iter().map(|(key, _)| key).zip(answered));
            }
            let (version_ts, value) = match &answers[key] {
                Ok(Outcome::Value { version_ts, value, basis: Basis::Locked(grant), .. }) => {
                    judged_ranges.insert(grant.token.range);
                    (*version_ts, value)
                }
                Ok(other) => return Err(unexpected(other)),
                Err(error) => {
                    self.record_failure(error);
                    return Err(error.clone());
                }
            };
            if let Some(condition) = commit.conditions.get(index)
                && !Evaluation::holds(condition, commit, version_ts, value.as_deref())
            {
                self.locks.tokens.retain(|token| judged_ranges.contains(&token.range));
                return Err(ClientError::ConditionFailed { condition: index });
            }
            found.insert(key, value.clone());
        }
        Ok(found)
    }
}

/// Returns the reads whose keys have no answer yet.
fn unanswered<'a>(reads: &[Read<'a>], answers: &Answers<'_>) -> Vec<Read<'a>> {
    distinct(reads.iter().filter(|(key, _)| !answers.contains_key(*key)).copied().collect())
}

/// Returns the end of the wave that begins once `judged` reads have passed. Waves of conditions
/// double, and the keys of computed writes wait for all of them.
fn wave_end(judged: usize, conditions: usize) -> usize {
    let end = judged + MAX_CONCURRENT_READS;
    match judged {
        0 => 1,
        _ if judged >= conditions => end,
        1..SINGLE_CONDITIONS => judged + 1,
        _ => end.min(2 * judged).min(conditions),
    }
}

/// Returns the key of each condition, and then those whose stored values the writes need. Each
/// comes with true if its lock is exclusive.
fn reads_of(commit: &Commit) -> Vec<(&Bytes, bool)> {
    let (mut computed, mut written) = (Vec::new(), BTreeSet::new());
    for write @ Write { key, .. } in &commit.writes {
        let is_first = written.insert(key);
        if is_first && write.is_computed() && !commit.deletes(key) {
            computed.push((key, true));
        }
    }
    let conditions = commit.conditions.iter().map(|it| (&it.key, written.contains(&it.key)));
    conditions.chain(computed).collect()
}
