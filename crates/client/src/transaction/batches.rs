//! Runs a commit whose conditions or computed values lie in several ranges, as a transaction.
//!
//! Its keys are known in advance, so they are read side by side. The first read goes alone: its
//! grant sets the age of the transaction, which must be the same in all ranges.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use futures_util::{FutureExt, StreamExt, stream::FuturesUnordered};
use palisade_clock::Timestamp;
use palisade_wire::{Basis, Commit, Condition, NewValue, Outcome, Write};

use super::{Transaction, matches};
use crate::{
    ClientError,
    calls::{Call, Locks, ReadMode, ScanSpan},
    error::unexpected,
};

/// Limit on the pending reads of one commit.
const MAX_CONCURRENT_READS: usize = 128;

/// The keys to read, each with true if its lock is exclusive.
type Reads<'a> = BTreeMap<&'a Bytes, bool>;

/// The version and the value of each key that was read.
type Found<'a> = BTreeMap<&'a Bytes, (Timestamp, Option<Bytes>)>;

impl Transaction {
    /// Buffers the writes of a commit if all of its conditions hold. The transaction must be new.
    pub(super) async fn write_if_all_hold(&mut self, commit: &Commit) -> Result<(), ClientError> {
        let reads = reads_of(commit);
        // After a failure, the locks are released by key: a pending read may have a newer token.
        self.locks.unanswered = reads.keys().map(|&key| ScanSpan::new(key.clone(), None)).collect();
        let found = self.read_all(reads).await.inspect_err(|_| self.locks.tokens.clear())?;
        self.locks.unanswered.clear();
        for (condition, Condition { key, expected }) in commit.conditions.iter().enumerate() {
            let (version_ts, value) = &found[key];
            if !matches(expected, Some(*version_ts), value.as_ref()) {
                return Err(ClientError::ConditionFailed { condition });
            }
        }
        for (write, Write { key, value }) in commit.writes.iter().enumerate() {
            let value = match value {
                NewValue::Computed(change) => {
                    let before = match self.writes.get(key) {
                        Some(own) => own.as_deref(),
                        None if is_in_deleted_span(commit, key) => None,
                        None => found[key].1.as_deref(),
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

    /// Reads and locks keys. Returns at the first error, while other reads may be pending.
    async fn read_all<'a>(&mut self, mut reads: Reads<'a>) -> Result<Found<'a>, ClientError> {
        let client = self.client.clone();
        let (mut pending, mut found) = (FuturesUnordered::new(), Found::new());
        loop {
            let _in_progress = client.state.transactions.call(self.locks.owner, &self.locks.tokens);
            let width = if found.is_empty() { 1 } else { MAX_CONCURRENT_READS };
            while pending.len() < width
                && let Some((key, exclusive)) = reads.pop_first()
            {
                let (tokens, unanswered) = (self.locks.tokens.clone(), Vec::new());
                let mode = ReadMode::Locked(Locks { tokens, exclusive, unanswered, ..self.locks });
                let call = Call::Get { key: key.clone(), mode };
                self.admit(&call).await?;
                self.read_for_update.extend(exclusive.then(|| key.clone()));
                let read = client.call_until(call, self.deadline);
                pending.push(read.map(move |result| (key, result)));
            }
            let Some((key, result)) = pending.next().await else { return Ok(found) };
            let result = result.and_then(|outcome| self.check_token(outcome));
            self.record(&result);
            match result? {
                Outcome::Value { version_ts, value, .. } => found.insert(key, (version_ts, value)),
                other => return Err(unexpected(&other)),
            };
        }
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

/// Returns the keys on whose stored values a commit depends.
fn reads_of(commit: &Commit) -> Reads<'_> {
    let (mut reads, mut written) = (Reads::new(), BTreeSet::new());
    for Write { key, value } in &commit.writes {
        let is_first = written.insert(key);
        if is_first && matches!(value, NewValue::Computed(_)) && !is_in_deleted_span(commit, key) {
            reads.insert(key, true);
        }
    }
    reads.extend(commit.conditions.iter().map(|it| (&it.key, written.contains(&it.key))));
    reads
}

fn is_in_deleted_span(commit: &Commit, key: &[u8]) -> bool {
    commit.deleted_spans().iter().any(|span| span.holds(key))
}
