//! Keeps other clients from the data while all of it is replaced.

use std::{mem, sync::OnceLock};

use futures_util::future::try_join_all;
use palisade_clock::Timestamp;
use palisade_router::Call;
use palisade_wire::{Outcome, RangeId, RestoreMark};

use crate::{Client, ClientError, Rejection, error::unexpected};

/// Ranges that are marked side by side.
const MAX_CONCURRENT_MARKS: usize = 64;

/// How often the same keys are tried, if their range retires each time.
const MAX_ROUNDS: u32 = 16;

/// A restore of all data; see [`Client::prepare_restore`].
///
/// From [`Restore::begin`] to [`Restore::end`], the database refuses the reads and commits of other
/// clients with [`Rejection::Restoring`]. That outlasts this value,
/// its process and any restart: only the end of this restore or of a later one stops it.
#[derive(Debug)]
pub struct Restore {
    client: Client,
    begun: RestoreMark,
    /// A repeated end has the same timestamp: some ranges may serve since the first one.
    ended_ts: OnceLock<Timestamp>,
}

impl Client {
    /// Returns a restore that has not begun yet. The crate `palisade-backup` calls this.
    ///
    /// # Errors
    ///
    /// As for [`Client::get`]. Nothing was changed.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// let restore = client.prepare_restore().await?;
    /// restore.begin().await?;
    /// restore.client().put("key", "value").await?;
    /// assert_eq!(client.get("key").await, Err(ClientError::Rejected(Rejection::Restoring)));
    /// restore.end().await?;
    /// assert!(client.get("key").await?.is_some());
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn prepare_restore(&self) -> Result<Restore, ClientError> {
        let client = Self { is_restore: true, ..self.clone() };
        let begun = RestoreMark { begun_ts: client.present_ts().await?, ended_ts: None };
        Ok(Restore { client, begun, ended_ts: OnceLock::new() })
    }

    /// Returns a timestamp that has passed, and is not below that of any acknowledged commit.
    pub(crate) async fn present_ts(&self) -> Result<Timestamp, ClientError> {
        let snapshot = self.snapshot();
        snapshot.get([0]).await?;
        Ok(snapshot.at_ts().expect("a read has set it"))
    }
}

impl Restore {
    /// Returns the client whose calls are served during the restore.
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// Makes all ranges refuse other clients, and takes the locks of their transactions.
    ///
    /// # Errors
    ///
    /// - [`ClientError::Deadline`]: a range does not answer, or is replaced 16 times in a row.
    ///   Others may refuse clients already. Retryable.
    /// - [`ClientError::Rejected`] with `Restoring`: a later restore has begun. With
    ///   `NotPermitted`: the key is not that of an administrator. Not retryable.
    /// - [`ClientError::Closed`] and [`ClientError::Protocol`]. Not retryable.
    pub async fn begin(&self) -> Result<(), ClientError> {
        self.mark(self.begun).await
    }

    /// Makes all ranges serve other clients again. Their reads at earlier timestamps fail with
    /// [`ClientError::SnapshotTooOld`]. It waits up to 2 s for earlier read leases to end.
    ///
    /// # Errors
    ///
    /// As for [`Restore::begin`]: some ranges may still refuse clients. Repeat the call, without
    /// another write before it.
    pub async fn end(&self) -> Result<(), ClientError> {
        let present_ts = self.client.present_ts().await?;
        let ended_ts = *self.ended_ts.get_or_init(|| present_ts);
        self.client.state.note_restore(ended_ts);
        self.mark(RestoreMark { ended_ts: Some(ended_ts), ..self.begun }).await
    }

    /// Marks all keys. Children inherit a mark, and a merge keeps the higher one, so the keys of
    /// a marked range stay marked.
    async fn mark(&self, mark: RestoreMark) -> Result<(), ClientError> {
        let mut unmarked = vec![(Vec::new(), None::<Vec<u8>>)];
        let begun_at = self.client.now();
        for _ in 0..MAX_ROUNDS {
            let map = self.client.internal().topology().await?.ranges;
            let mut ranges = Vec::new();
            for (start, end) in mem::take(&mut unmarked) {
                ranges.extend(map.overlapping(&start, end.as_deref()));
            }
            ranges.dedup_by_key(|known| known.range);
            for batch in ranges.chunks(MAX_CONCURRENT_MARKS) {
                let marks = batch.iter().map(|known| self.mark_range(known.range, mark));
                let results = try_join_all(marks).await?;
                let retired = batch.iter().zip(results).filter(|(_, is_marked)| !is_marked);
                unmarked.extend(retired.map(|(known, _)| (known.start.clone(), known.end.clone())));
            }
            if unmarked.is_empty() {
                return Ok(());
            }
        }
        let reason = "the ranges keep changing: pause that with `palisade range auto off`";
        let after = self.client.now() - begun_at;
        Err(ClientError::Deadline { after, reason, outcome_unknown: true })
    }

    /// Marks a range. Returns false if it is retired; the client knows its children then.
    async fn mark_range(&self, range: RangeId, mark: RestoreMark) -> Result<bool, ClientError> {
        match self.client.call(Call::MarkRestore { range, mark }).await {
            Ok(Outcome::ControlDone) => Ok(true),
            Ok(other) => Err(unexpected(&other)),
            Err(ClientError::Rejected(Rejection::WrongRange)) => Ok(false),
            Err(error) => Err(error),
        }
    }
}
