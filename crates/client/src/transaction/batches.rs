//! Runs a commit whose conditions or computed values lie in several ranges, as a transaction.
//!
//! Its keys are known in advance, so they are read side by side. The first read goes alone: its
//! grant sets the age of the transaction, which must be the same in all ranges.
//! Answers are judged in the order of the conditions, so a false one never waits for a later key.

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

/// The stored value of each key that was read.
type Found<'a> = BTreeMap<&'a Bytes, Option<Bytes>>;

impl Transaction {
    /// Buffers the writes of a commit if all of its conditions hold. The transaction must be new.
    pub(super) async fn write_if_all_hold(&mut self, commit: &Commit) -> Result<(), ClientError> {
        let found = self.read_while_all_hold(commit).await.inspect_err(|error| {
            // A false condition needs its tokens to confirm reads of several ranges. Other locks
            // are released by key: a pending read may have a newer token.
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
    /// their order, while later reads may be pending.
    async fn read_while_all_hold<'a>(
        &mut self,
        commit: &'a Commit,
    ) -> Result<Found<'a>, ClientError> {
        let (client, reads) = (self.client.clone(), reads_of(commit));
        let (mut pending, mut answers) = (FuturesUnordered::new(), BTreeMap::new());
        let (mut requested, mut judged_ranges) = (BTreeSet::new(), BTreeSet::new());
        let (mut found, mut next) = (Found::new(), 0);
        for (index, &(key, _)) in reads.iter().enumerate() {
            let end = if client.transport.is_blocking() {
                next.max(index + 1)
            } else {
                read_ahead_end(index, commit.conditions.len()).min(reads.len())
            };
            for &(key, exclusive) in &reads[next..end] {
                if requested.insert(key) {
                    match self.begin_read(key, exclusive).await {
                        Ok(call) => {
                            let read = client.call_until(call, self.deadline);
                            pending.push(read.map(move |result| (key, result)));
                        }
                        Err(error) => drop(answers.insert(key, Err(error))),
                    }
                }
            }
            next = end;
            while !answers.contains_key(key) {
                let _in_progress =
                    client.state.transactions.call(self.locks.owner, &self.locks.tokens);
                let (key, result) = pending.next().await.expect("the key was requested");
                let result = result.and_then(|outcome| self.check_token(outcome));
                if result.is_ok() {
                    self.record(&result);
                }
                answers.insert(key, result);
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

/// Returns how many reads may have begun once `judged` have passed. Conditions go in waves of 1, 2,
/// 4 and so on. The keys of computed writes wait for all of them.
fn read_ahead_end(judged: usize, conditions: usize) -> usize {
    let end = judged + MAX_CONCURRENT_READS;
    match judged {
        0 => 1,
        _ if judged < conditions => end.min(2 * judged + 1).min(conditions),
        _ => end,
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
