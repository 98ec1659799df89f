//! The reads of a transaction.

use std::{cell::Cell, rc::Rc, slice};

use bytes::Bytes;
use futures_util::future::try_join;
use palisade_client::{ClientError, FirstPage, PageSource, Rejection, Snapshot};
use palisade_sql_plan::syntax::ast::{Lock, WaitPolicy};
use palisade_sql_values::error::{Error, Result, Retry};
use palisade_wire::{MAX_READ_ITEMS, Strength};
use smallvec::SmallVec;

use super::{
    cursor::{Cursor, Pair},
    errors::of_client,
    guards::WHOLE_CATALOG,
    transaction::{Access, ReadSetCheck, Shortcut, Traffic, Transaction},
};

impl Transaction {
    /// Returns the counts of its reads from now on.
    pub(crate) fn count_traffic(&mut self) -> Rc<Cell<Traffic>> {
        self.traffic.get_or_insert_default().clone()
    }

    /// Counts some requests that are sent together.
    pub(super) fn note_round_trip(&self, requests: usize) {
        if let Some(traffic) = self.traffic.as_ref().filter(|_| requests > 0) {
            let Traffic { requests: earlier, round_trips } = traffic.get();
            traffic
                .set(Traffic { requests: earlier + requests as u64, round_trips: round_trips + 1 });
        }
    }

    /// Counts reads that are sent together. Those that share a request count as if all of them lay
    /// in one range, and needed no disk.
    fn note_reads(&self, reads: usize) {
        if self.traffic.is_some() {
            let shares = self.store.shares_requests();
            self.note_round_trip(if shares { reads.div_ceil(MAX_READ_ITEMS) } else { reads });
        }
    }

    /// Counts reads of a snapshot. Its first request goes alone, because that sets its timestamp.
    pub(super) fn note_reads_of(&self, snapshot: &Snapshot, reads: usize) {
        if self.traffic.is_some() {
            let in_one = if self.store.shares_requests() { MAX_READ_ITEMS } else { 1 };
            let first = if snapshot.at_ts().is_none() { reads.min(in_one) } else { 0 };
            self.note_reads(first);
            self.note_reads(reads - first);
        }
    }

    /// Without a lock, reads the snapshot of the try or of the statement, or else takes a shared
    /// lock. With `SKIP LOCKED`, reads the latest values and locks nothing.
    pub(crate) async fn get_many(
        &mut self,
        keys: &[Bytes],
        lock: Option<Lock>,
    ) -> Result<Vec<Option<Bytes>>> {
        let Lock { strength, policy } = lock.unwrap_or_default();
        if let (None, Some(own)) = (lock, &self.statement_snapshot) {
            self.note_reads_of(&own.snapshot, keys.len());
        }
        match (&mut self.access, policy, keys) {
            (_, _, []) => Ok(Vec::new()),
            (Access::Snapshot(_), _, [key]) if self.shortcut == Some(Shortcut::OneRead) => {
                self.note_round_trip(1);
                Ok(vec![self.read_alone(key).await?])
            }
            (Access::Snapshot(_), ..) => {
                // Boxed, so that the futures of lone lookups stay small.
                let values = match self.values_read_ahead(keys) {
                    Some(values) => values,
                    None => Box::pin(self.snapshot_values(keys)).await?,
                };
                self.add_keys_to_read_set(keys, &values);
                Ok(values)
            }
            (Access::Locking(tx), ..)
                if let (None, Some(own)) = (lock, &self.statement_snapshot) =>
            {
                Box::pin(tx.get_many_in(&own.snapshot, keys)).await.map_err(of_client)
            }
            (_, WaitPolicy::Wait, _) => {
                let reads: SmallVec<_, 4> = keys.iter().map(|key| (key, strength)).collect();
                self.get_locked(&reads).await
            }
            _ => Box::pin(self.get_without_waiting(keys, Lock { strength, policy })).await,
        }
    }

    /// Locks keys in their order. The unchecked guards share their round trip.
    pub(crate) async fn get_locked(
        &mut self,
        reads: &[(&Bytes, Strength)],
    ) -> Result<Vec<Option<Bytes>>> {
        if self.read_set_check == ReadSetCheck::Due {
            return Box::pin(self.lock_read_set(reads)).await;
        }
        let guards = self.keys_of_unchecked_guards();
        self.note_reads(reads.len());
        self.wait_for(async |tx| tx.get_locked(&guards, reads).await).await
    }

    pub(super) fn keys_of_unchecked_guards(&self) -> SmallVec<Bytes, 1> {
        let objects = self.guards.unchecked().filter(|id| *id != WHOLE_CATALOG);
        objects.map(|id| self.catalog.keys.guard(id)).collect()
    }

    /// Finds out which keys exist, and keeps that true. The values of those may change.
    pub(crate) async fn find_keys(&mut self, keys: &[Bytes]) -> Result<Vec<Option<Bytes>>> {
        if !self.store.has_patient_locks() {
            return self.get_many(keys, Some(Lock::new(Strength::Shared))).await;
        }
        let values = self.get_many(keys, Some(Lock::new(Strength::KeyShared))).await?;
        self.lock_absent(keys, values, Strength::Shared).await
    }

    /// Reads the keys that `DO NOTHING` may insert. At `READ COMMITTED`, it locks none that exists
    /// in the snapshot of its statement.
    pub(crate) async fn lock_absent_keys(&mut self, keys: &[Bytes]) -> Result<Vec<Option<Bytes>>> {
        let values = match self.statement_snapshot {
            Some(_) => self.get_many(keys, None).await?,
            None => vec![None; keys.len()],
        };
        self.lock_absent(keys, values, Strength::Update).await
    }

    /// Locks the keys that have no value yet, and fills in their newest ones.
    async fn lock_absent(
        &mut self,
        keys: &[Bytes],
        mut values: Vec<Option<Bytes>>,
        strength: Strength,
    ) -> Result<Vec<Option<Bytes>>> {
        let absent = keys.iter().zip(&values).filter(|(_, value)| value.is_none());
        let absent = Vec::from_iter(absent.map(|(key, _)| key.clone()));
        let newest = self.get_many(&absent, Some(Lock::new(strength))).await?;
        for (place, value) in values.iter_mut().filter(|value| value.is_none()).zip(newest) {
            *place = value;
        }
        Ok(values)
    }

    async fn get_without_waiting(
        &mut self,
        keys: &[Bytes],
        Lock { strength, policy }: Lock,
    ) -> Result<Vec<Option<Bytes>>> {
        if policy == WaitPolicy::SkipLocked && keys.len() > 1 {
            let snapshot = self.store.client.snapshot();
            self.note_reads_of(&snapshot, keys.len());
            return self.locking().await?.get_many_in(&snapshot, keys).await.map_err(of_client);
        }
        let mut values = Vec::new();
        for key in keys {
            values.push(if policy == WaitPolicy::NoWait {
                let held = || error!(LockNotAvailable, "could not obtain lock on row");
                self.try_lock(key, strength).await?.ok_or_else(held)?
            } else {
                self.note_round_trip(1);
                let scan = self.locking().await?.scan(key.clone()..=key.clone()).without_locks();
                scan.all().await.map_err(of_client)?.pop().map(|(_, value)| value)
            });
        }
        Ok(values)
    }

    /// Locks a key, and returns its value. Returns `None` if that would have to wait for others.
    pub(crate) async fn try_lock(
        &mut self,
        key: &Bytes,
        strength: Strength,
    ) -> Result<Option<Option<Bytes>>> {
        self.note_round_trip(1);
        // After a failover, it may have to wait for its earlier locks.
        self.wait_for(async |tx| match tx.try_get_locked(key, strength).await {
            Err(ClientError::Rejected(Rejection::LockHeld)) => Ok(None),
            result => result.map(Some),
        })
        .await
    }

    /// Reads the only key of a transaction, together with its only guard. The guard was current
    /// before, so it is current for a row that is older than its own check or the end of its lease.
    async fn read_alone(&mut self, key: &Bytes) -> Result<Option<Bytes>> {
        let client = &self.store.client;
        let Some(id) = self.guards.unchecked().next_back() else {
            return Ok(client.get(key).await.map_err(of_client)?.map(|it| it.value));
        };
        self.guards.set_checked(id, true);
        let (guard, version) = self.guard(id);
        let is_current = async || {
            if client.get(&guard).await.map_err(of_client)?.is_some_and(|it| it.value == version) {
                Ok(())
            } else {
                Err(Error::from(Retry::StaleCatalog))
            }
        };
        let read = async { client.get(key).await.map_err(of_client) };
        let (lease, seen_ts) =
            (self.store.lease_of(&self.catalog, id).await, client.session_token());
        let row = if lease.is_some() { read.await? } else { try_join(read, is_current()).await?.0 };
        let is_old = |ts| lease.as_ref().map_or(ts <= seen_ts, |lease| lease.covers(ts));
        if !row.as_ref().is_some_and(|row| is_old(row.version_ts)) {
            is_current().await?;
        }
        Ok(row.map(|it| it.value))
    }

    /// Returns the next rows of a span, about so many.
    pub(crate) async fn page(
        &mut self,
        cursor: &mut Cursor,
        max_rows: u32,
        lock: Option<Lock>,
    ) -> Result<Vec<Pair>> {
        // A scan can only wait for locks, so those of its rows are taken before.
        if let Some(lock) = lock.filter(|it| it.policy == WaitPolicy::NoWait) {
            let unlocked = Some(Lock { policy: WaitPolicy::SkipLocked, ..lock });
            let rows = Box::pin(self.page(&mut cursor.clone(), max_rows, unlocked)).await?;
            self.get_many(&Vec::from_iter(rows.into_iter().map(|it| it.0)), Some(lock)).await?;
        }
        if let Access::Snapshot(_) = &self.access {
            let page = self.snapshot_page(cursor, max_rows).await?;
            return Ok(self.add_to_read_set(page));
        }
        if lock.is_none_or(|it| it.policy != WaitPolicy::SkipLocked) {
            return Ok(self.pages(slice::from_mut(cursor), max_rows, lock).await?.remove(0));
        }
        self.note_round_trip(1);
        let [begin, end] = cursor.bounds.clone();
        let scan = self.locking().await?.scan(begin..end).page_rows(max_rows).without_locks();
        let mut scan = if cursor.is_backward { scan.backward() } else { scan };
        let rows = scan.next_page().await.map_err(of_client)?.unwrap_or_default();
        cursor.advance(rows.last().filter(|_| !scan.has_ended()).map(|(key, _)| key));
        Ok(rows)
    }

    /// Returns true if [`Transaction::pages`] takes one round trip for all spans.
    pub(crate) fn reads_spans_together(&self) -> bool {
        !self.has_locks() || self.store.shares_requests()
    }

    /// Returns the next rows of each span, about so many. It waits for its locks, in their order.
    pub(crate) async fn pages(
        &mut self,
        cursors: &mut [Cursor],
        max_rows: u32,
        lock: Option<Lock>,
    ) -> Result<Vec<Vec<Pair>>> {
        if let Access::Snapshot(_) = &self.access {
            let pages = Box::pin(self.snapshot_pages(cursors, max_rows)).await?;
            return Ok(pages.into_iter().map(|page| self.add_to_read_set(page)).collect());
        }
        assert!(self.has_locks(), "an insert that commits blindly reads nothing");
        if self.store.shares_requests() {
            self.note_reads(cursors.len());
        } else {
            cursors.iter().for_each(|_| self.note_round_trip(1));
        }
        let spans = cursors.iter().map(|cursor| cursor.to_span(max_rows)).collect();
        let pages = match (&mut self.access, &self.statement_snapshot) {
            (Access::Locking(tx), Some(own)) if lock.is_none() => {
                let source = PageSource::Snapshot(&own.snapshot);
                Box::pin(tx.first_pages(&[], spans, source)).await.map_err(of_client)?
            }
            _ => {
                let guards = self.keys_of_unchecked_guards();
                let source = PageSource::Locked(lock.unwrap_or_default().strength);
                Box::pin(self.wait_for(async |tx| tx.first_pages(&guards, spans, source).await))
                    .await?
            }
        };
        let advance = |(cursor, FirstPage { rows, has_ended }): (&mut Cursor, _)| {
            cursor.advance(rows.last().filter(|_| !has_ended).map(|(key, _)| key));
            rows
        };
        Ok(cursors.iter_mut().zip(pages).map(advance).collect())
    }

    /// Returns the error for an index entry that has no row. Usually, the locks are lost.
    pub(crate) async fn missing_row(&self, entry: &Bytes, row_key: &Bytes, row: &Bytes) -> Error {
        match self.store.client.get_many([entry, row]).await.as_deref() {
            Ok([Some(entry), None]) if entry.value == row_key => {
                error!(DataCorrupted, "an index has an entry without a row")
            }
            _ => Retry::Conflict.into(),
        }
    }
}
