//! Runs a commit whose conditions or computed values lie in several ranges, as a transaction.
//!
//! Its keys are known in advance, so they are read in waves. The first read goes alone: its grant
//! sets the age of the transaction, which must be the same in all ranges. Each wave is awaited
//! whole, because a range does not vote on a transaction whose read still waits for a lock.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use futures_util::{FutureExt, StreamExt, stream::FuturesUnordered};
use palisade_wire::{Basis, Commit, NewValue, Outcome, Write};

use super::{Transaction, matches};
use crate::{
    ClientError,
    calls::{Call, Locks, ReadMode, ScanSpan},
    error::unexpected,
};

/// Limit on the pending reads of one commit.
const MAX_CONCURRENT_READS: usize = 128;

/// So many conditions are read one by one, so that a false one never waits for a later key.
const SINGLE_CONDITIONS: usize = 8;

/// The answer to the read of each key.
type Answers<'a> = BTreeMap<&'a Bytes, Result<Outcome, ClientError>>;

/// The stored value of each key that was read.
type Found<'a> = BTreeMap<&'a Bytes, Option<Bytes>>;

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
        for (write, Write { key, value }) in commit.writes.iter().enumerate() {
            let value = match value {
                NewValue::Computed(change) => {
                    let before = match self.writes.get(key) {
                        Some(own) => own.as_deref(),
                        None if is_in_deleted_span(commit, key) => None,
                        None => found[key].as_deref(),
                    };
                    Some(change.new_value(before).ok_or(ClientError::NotInteger { write })?)
                }
                known => known.clone().stored(),
            };
            self.write(key.clone(), value)?;
        }
        self.deleted_spans = commit.deleted_spans().to_vec();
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
                self.read_wave(&reads[index..end], &mut answers).await;
            }
            let (version_ts, value) = match &answers[key] {
                Ok(Outcome::Value { version_ts, value, basis: Basis::Locked(grant), .. }) => {
                    judged_ranges.insert(grant.token.range);
                    (*version_ts, value)
                }
                Ok(other) => return Err(unexpected(other)),
                failed @ Err(error) => {
                    self.record(failed);
                    return Err(error.clone());
                }
            };
            if let Some(condition) = commit.conditions.get(index)
                && !matches(&condition.expected, Some(version_ts), value.as_ref())
            {
                self.locks.tokens.retain(|token| judged_ranges.contains(&token.range));
                return Err(ClientError::ConditionFailed { condition: index });
            }
            found.insert(key, value.clone());
        }
        Ok(found)
    }

    /// Reads those keys side by side that have no answer yet, and waits for all of them.
    async fn read_wave<'a>(&mut self, reads: &[(&'a Bytes, bool)], answers: &mut Answers<'a>) {
        let client = self.client.clone();
        let (mut pending, mut requested) = (FuturesUnordered::new(), BTreeSet::new());
        for &(key, exclusive) in reads {
            if answers.contains_key(key) || !requested.insert(key) {
                continue;
            }
            match self.begin_read(key, exclusive).await {
                Ok(call) => {
                    pending.push(client.call_until(call, self.deadline).map(move |it| (key, it)));
                }
                Err(error) => drop(answers.insert(key, Err(error))),
            }
        }
        while !pending.is_empty() {
            let _in_progress = client.state.transactions.call(self.locks.owner, &self.locks.tokens);
            let (key, result) = pending.next().await.expect("a read is pending");
            let result = result.and_then(|outcome| self.check_token(outcome));
            if result.is_ok() {
                self.record(&result);
            }
            answers.insert(key, result);
        }
    }

    /// Returns the call that locks a key, and notes the key for a rollback.
    async fn begin_read(&mut self, key: &Bytes, exclusive: bool) -> Result<Call, ClientError> {
        let (tokens, unanswered) = (self.locks.tokens.clone(), Vec::new());
        let mode = ReadMode::Locked(Locks { tokens, exclusive, unanswered, ..self.locks });
        let call = Call::Get { key: key.clone(), mode };
        self.admit(&call).await?;
        self.read_for_update.extend(exclusive.then(|| key.clone()));
        self.locks.unanswered.push(ScanSpan::new(key.clone(), None));
        Ok(call)
    }

    /// Fails if a range has granted two tokens, because the locks of one are lost. The range can't
    /// detect that in a read which was sent before its first token arrived.
    fn check_token(&self, outcome: Outcome) -> Result<Outcome, ClientError> {
        if let Outcome::Value { basis: Basis::Locked(grant), .. } = &outcome
            && self.locks.claim_in(grant.token.range).token.is_some_and(|it| it != grant.token)
        {
            return Err(ClientError::Aborted);
        }
        Ok(outcome)
    }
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
    for Write { key, value } in &commit.writes {
        let is_first = written.insert(key);
        if is_first && matches!(value, NewValue::Computed(_)) && !is_in_deleted_span(commit, key) {
            computed.push((key, true));
        }
    }
    let conditions = commit.conditions.iter().map(|it| (&it.key, written.contains(&it.key)));
    conditions.chain(computed).collect()
}

fn is_in_deleted_span(commit: &Commit, key: &[u8]) -> bool {
    commit.deleted_spans().iter().any(|span| span.holds(key))
}
