//! The queue of a lock or an election. Each contender has an *entry*, and the oldest entry holds.
//!
//! | key | value | use |
//! | --- | --- | --- |
//! | `q` | the slot of the newest entry | the *tail*: finds the predecessor in a long queue |
//! | `qe` SLOT | a claim | an entry. Its version is its place, and its fencing token |
//!
//! A contender writes its entry and the tail at timestamp 20, and reads the queue at 19. The newest
//! entry there, say that of 12, is its predecessor, which it watches after 19. Only a holder
//! replaces its entry by a *receipt*. After that, no entry below 20 is left, and none can appear:
//! the contender holds, without a read. If the entry is deleted, it reads the whole queue again.
//!
//! - An entry is never rewritten, so the entries before a contender only become fewer.
//! - A contender gives up only while an older entry exists. So the oldest one holds, even if all
//!   have short limits.
//! - The tail and the receipt only save reads. Without them, the result is the same.

use std::time::Duration;

use futures_lite::future;
use palisade_client::{
    Bytes, Client, ClientError, Commit, Condition, DataChange, Expected, Prefix, Row, Snapshot,
    Timestamp,
};

use super::{
    claim::{Claim, FreeKeys, is_receipt},
    error::RecipeError,
    holding::Holding,
    namespace::Namespace,
    recipe_client::RecipeClient,
    record::{RecordReader, RecordWriter, random_id},
    shared_lease::SharedLease,
    time::{sleep, snapshot_ts},
    waiting::{next_changes, pause_before_retry},
};
use crate::names::Tag;

const TAIL: &[u8] = b"q";
const ENTRY: &[u8] = b"qe";

/// The first read of a contender has at most this many rows. That is all of a short queue.
const FIRST_ROWS: usize = 8;

#[derive(Clone, Debug)]
pub(super) struct WaitQueue {
    client: Client,
    namespace: Namespace,
    free_keys: FreeKeys,
}

/// The newest entry before that of a contender.
#[derive(Debug)]
struct Predecessor {
    key: Bytes,
    version_ts: Timestamp,
    /// The timestamp of the read that has found it.
    seen_ts: Timestamp,
}

/// A contender whose entry is written.
struct Waiter<'a> {
    queue: &'a WaitQueue,
    claim: Claim,
    version_ts: Timestamp,
}

impl WaitQueue {
    pub(super) fn new(client: &Client, tag: Tag, name: &str) -> Result<Self, RecipeError> {
        let namespace = Namespace::new(tag, name)?;
        Ok(Self { client: client.clone(), namespace, free_keys: FreeKeys::default() })
    }

    pub(super) fn client(&self) -> &Client {
        &self.client
    }

    pub(super) fn entries(&self) -> Prefix<Bytes> {
        self.namespace.span(&[ENTRY])
    }

    /// Joins the queue, and waits until the entry is the oldest.
    pub(super) async fn hold<C: RecipeClient>(
        &self,
        announced: &[u8],
        lease: SharedLease,
    ) -> Result<Holding<C>, RecipeError> {
        let waiter = self.join(announced, lease).await?;
        waiter.wait(waiter.first_predecessor().await).await?;
        Ok(waiter.into_holding())
    }

    /// Like [`WaitQueue::hold`], but leaves the queue after a wait of `limit`.
    pub(super) async fn hold_within<C: RecipeClient>(
        &self,
        lease: SharedLease,
        limit: Duration,
    ) -> Result<Option<Holding<C>>, RecipeError> {
        let mut waiter = self.join(&[], lease).await?;
        let predecessor = waiter.first_predecessor().await;
        let is_first = async { waiter.wait(predecessor).await.map(|()| true) };
        let timed_out = async {
            sleep(limit).await;
            Ok(false)
        };
        let holds = future::or(is_first, timed_out).await? || waiter.hold_or_leave().await?;
        Ok(holds.then(|| waiter.into_holding()))
    }

    async fn join(&self, announced: &[u8], lease: SharedLease) -> Result<Waiter<'_>, RecipeError> {
        let key = match self.free_keys.take() {
            Some(key) => key,
            None => self.namespace.key(&[ENTRY, &random_id()?.to_be_bytes()]),
        };
        let slot = RecordWriter::new().bytes(&self.namespace.rest(&key)[ENTRY.len()..]).finish();
        let tail = Commit::new().put_expiring(self.namespace.key(&[TAIL]), slot, lease.id());
        let mut claim = Claim::new(&self.client, &self.namespace, key, announced, lease)?;
        claim.recycle_into(self.free_keys.clone());
        let version_ts = claim.write(tail).await?;
        Ok(Waiter { queue: self, claim, version_ts })
    }

    /// Returns the newest entry of a snapshot, unless that has left or the tail is gone. `first` is
    /// the first row of the queue.
    async fn entry_of_tail(
        &self,
        snapshot: &Snapshot,
        first: &Row,
    ) -> Result<Option<Bytes>, RecipeError> {
        if !self.is_tail(first) {
            return Ok(None);
        }
        let slot = RecordReader::decode(&first.key, &first.value, RecordReader::bytes)?;
        let key = self.namespace.key(&[ENTRY, &slot]);
        let entry = snapshot.get(&key).await?;
        Ok(entry.is_some_and(|entry| entry.version_ts == first.version_ts).then_some(key))
    }

    fn is_tail(&self, row: &Row) -> bool {
        self.namespace.rest(&row.key) == TAIL
    }
}

impl Waiter<'_> {
    /// Finds the predecessor with one or two small reads, unless the last contender has left.
    async fn first_predecessor(&self) -> Result<Option<Predecessor>, RecipeError> {
        match self.predecessor_before_entry().await {
            Err(RecipeError::Client(ClientError::SnapshotTooOld { .. })) => {
                self.current_predecessor().await
            }
            found => found,
        }
    }

    async fn predecessor_before_entry(&self) -> Result<Option<Predecessor>, RecipeError> {
        let (queue, seen_ts) = (self.queue, self.version_ts.previous());
        let snapshot = queue.client.snapshot_at(seen_ts);
        let mut rows = snapshot.scan(queue.namespace.span(&[TAIL])).limit(FIRST_ROWS).all().await?;
        if rows.len() == FIRST_ROWS {
            if let Some(key) = queue.entry_of_tail(&snapshot, &rows[0]).await? {
                return Ok(Some(Predecessor { key, version_ts: rows[0].version_ts, seen_ts }));
            }
            rows = snapshot.scan(queue.entries()).all().await?;
        }
        Ok(self.predecessor_among(rows, seen_ts))
    }

    /// Reads the whole queue. Fails if the waiter's own entry is gone, or has lost its place.
    async fn current_predecessor(&self) -> Result<Option<Predecessor>, RecipeError> {
        let snapshot = self.queue.client.snapshot();
        let rows = snapshot.scan(self.queue.entries()).all().await?;
        if !rows.iter().any(|row| row.key == self.claim.key() && row.version_ts == self.version_ts)
        {
            return Err(RecipeError::Lost);
        }
        Ok(self.predecessor_among(rows, snapshot_ts(&snapshot, self.claim.key()).await?))
    }

    fn predecessor_among(&self, rows: Vec<Row>, seen_ts: Timestamp) -> Option<Predecessor> {
        let is_ahead = |row: &Row| {
            row.version_ts < self.version_ts && !self.queue.is_tail(row) && !is_receipt(&row.value)
        };
        let newest = rows.into_iter().filter(is_ahead).max_by_key(|row| row.version_ts)?;
        Some(Predecessor { key: newest.key, version_ts: newest.version_ts, seen_ts })
    }

    /// Waits until no older entry is left, and the lease is known to hold. `found` is the result of
    /// the first search for the predecessor.
    async fn wait(
        &self,
        mut found: Result<Option<Predecessor>, RecipeError>,
    ) -> Result<(), RecipeError> {
        let lease = self.claim.lease();
        let lease_ended = async {
            lease.ended().await;
            Err(RecipeError::Lost)
        };
        let is_first = async {
            loop {
                found = match found {
                    Ok(None) => break,
                    Ok(Some(ahead)) => self.next_predecessor(&ahead).await,
                    Err(error) if may_search_again(&error) => {
                        pause_before_retry().await;
                        self.current_predecessor().await
                    }
                    Err(error) => return Err(error),
                };
            }
            // The entry may have expired. If a renewal succeeds after all, it has not.
            while lease.time_left().is_none() {
                pause_before_retry().await;
            }
            Ok(())
        };
        future::or(lease_ended, is_first).await
    }

    /// Waits until the entry `ahead` ends, and returns the next one to wait for.
    async fn next_predecessor(
        &self,
        ahead: &Predecessor,
    ) -> Result<Option<Predecessor>, RecipeError> {
        if ahead.is_released(&self.queue.client).await? {
            return Ok(None);
        }
        self.current_predecessor().await
    }

    /// Returns true if the waiter holds. Otherwise removes its entry.
    async fn hold_or_leave(&mut self) -> Result<bool, RecipeError> {
        // Each round finds fewer older entries.
        while let Some(Predecessor { key, version_ts, .. }) = self.current_predecessor().await? {
            let is_ahead = Condition { key, expected: Expected::Version(version_ts) };
            if self.claim.remove_if(is_ahead).await? {
                return Ok(false);
            }
        }
        if self.claim.lease().time_left().is_some() {
            return Ok(true);
        }
        self.claim.remove().await?;
        Ok(false)
    }

    fn into_holding<C: RecipeClient>(mut self) -> Holding<C> {
        self.claim.leave_receipt();
        Holding::new(self.claim, self.version_ts)
    }
}

/// Returns true if a new snapshot may find the predecessor.
fn may_search_again(error: &RecipeError) -> bool {
    error.is_retryable() || matches!(error, RecipeError::Client(ClientError::SnapshotTooOld { .. }))
}

impl Predecessor {
    /// Waits until the entry ends. Returns true if it is known to have ended as the holder.
    async fn is_released(&self, client: &Client) -> Result<bool, ClientError> {
        let mut watch = client.watch_after(&self.key..=&self.key, self.seen_ts)?;
        let events = match next_changes(&mut watch).await {
            Err(ClientError::WatchTooOld { .. }) => return Ok(false),
            events => events?,
        };
        // Later changes belong to a later entry with the same key.
        let ending = events.first().map(|event| &event.change);
        Ok(matches!(ending, Some(DataChange::Put { value, .. }) if is_receipt(value)))
    }
}

#[cfg(feature = "embedded")]
#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::locks::{lease, run};

    async fn join<'a>(queue: &'a WaitQueue, lease: &SharedLease) -> Waiter<'a> {
        queue.join(&[], lease.clone()).await.unwrap()
    }

    async fn release(holder: Waiter<'_>) {
        holder.into_holding::<Client>().release().await.unwrap();
    }

    #[test]
    fn each_waiter_watches_only_the_entry_before_its_own() {
        run(async |db| {
            let (queue, lease) = (WaitQueue::new(&db, Tag::Lock, "a").unwrap(), lease(&db).await);
            let mut waiters: Vec<Waiter<'_>> = Vec::new();
            for turn in 0..6 * FIRST_ROWS {
                let mut waiter = join(&queue, &lease).await;
                let watched = waiter.first_predecessor().await.unwrap().map(|it| it.key);
                assert_eq!(watched.as_ref(), waiters.last().map(|last| last.claim.key()));
                match turn % 4 {
                    // The tail names an entry that has left, or is gone.
                    1 => assert!(waiter.claim.remove().await.unwrap()),
                    3 => {
                        db.delete(queue.namespace.key(&[TAIL])).await.unwrap();
                        waiters.push(waiter);
                    }
                    _ => waiters.push(waiter),
                }
            }
        });
    }

    #[test]
    fn only_the_release_of_a_holder_saves_the_read() {
        run(async |db| {
            let (queue, lease) = (WaitQueue::new(&db, Tag::Lock, "a").unwrap(), lease(&db).await);
            let (holder, mut quitter) = (join(&queue, &lease).await, join(&queue, &lease).await);
            let last = join(&queue, &lease).await;
            let _keeps_changes = db.watch_after(.., holder.version_ts).unwrap();
            let of_quitter = quitter.first_predecessor().await.unwrap().unwrap();
            let of_last = last.first_predecessor().await.unwrap().unwrap();
            quitter.claim.remove().await.unwrap();
            // A later entry with the key of the quitter ends as a holder.
            let later = join(&queue, &lease).await;
            assert_eq!(later.claim.key(), &of_last.key);
            release(holder).await;
            release(later).await;
            assert_eq!(of_quitter.is_released(&db).await, Ok(true));
            assert_eq!(of_last.is_released(&db).await, Ok(false));
        });
    }

    #[test]
    fn oldest_entry_holds_although_all_give_up() {
        run(async |db| {
            let (queue, lease) = (WaitQueue::new(&db, Tag::Lock, "a").unwrap(), lease(&db).await);
            let holder = join(&queue, &lease).await;
            let (mut second, mut third) = (join(&queue, &lease).await, join(&queue, &lease).await);
            let ahead = second.first_predecessor().await.unwrap().unwrap();
            release(holder).await;
            let expected = Expected::Version(ahead.version_ts);
            let is_ahead = Condition { key: ahead.key, expected };
            assert_eq!(second.claim.remove_if(is_ahead).await, Ok(false));
            assert_eq!(third.hold_or_leave().await, Ok(false));
            assert_eq!(db.get(third.claim.key()).await, Ok(None));
            assert_eq!(second.hold_or_leave().await, Ok(true));
        });
    }

    #[test]
    fn rows_keep_their_bytes() {
        run(async |db| {
            let (queue, lease) = (WaitQueue::new(&db, Tag::Lock, "a").unwrap(), lease(&db).await);
            let waiter = queue.join(b"v", lease.clone()).await.unwrap();
            let [tail, entry] = &db.scan(..).all().await.unwrap()[..] else { panic!("two rows") };
            let slot = entry.key.strip_prefix(b"a\0lqe").unwrap();
            assert_eq!(tail.key, "a\0lq");
            assert_eq!(tail.value, [b"\x01\0\0\0\0\0\0\0\x08", slot].concat());
            assert_eq!((entry.value[0], &entry.value[9..]), (1, &b"\0\0\0\0\0\0\0\x01v"[..]));
            let mut watch = db.watch(..).await.unwrap();
            release(waiter).await;
            let receipt = DataChange::Put { key: entry.key.clone(), value: "\x01".into() };
            assert_eq!(watch.next_changes().await.unwrap()[0].change, receipt);
        });
    }
}
