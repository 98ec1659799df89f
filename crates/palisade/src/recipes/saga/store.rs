//! The rows of the sagas of one definition.
//!
//! ```text
//! key            value
//! ss ID          the progress
//! su DUE_TS ID   nothing: the entry of an unfinished saga in the schedule
//! ```

use std::ops::Bound;

use palisade_client::{Bytes, Client, KeySpan, Snapshot, Timestamp, Transaction};

use super::progress::{Policy, Progress, SagaStatus};
use crate::{
    names::Tag,
    recipes::{
        error::RecipeError,
        namespace::{Namespace, check_length},
        schedule::Schedule,
        time,
    },
};

#[derive(Clone, Debug)]
pub(super) struct Store {
    pub(super) client: Client,
    pub(super) schedule: Schedule,
    namespace: Namespace,
}

impl Store {
    pub(super) fn new(client: &Client, name: &str) -> Result<Self, RecipeError> {
        let namespace = Namespace::new(Tag::Sagas, name)?;
        let schedule = Schedule::new(Namespace::new(Tag::SagaSchedule, name)?.key(&[]));
        Ok(Self { client: client.clone(), schedule, namespace })
    }

    pub(super) fn key(&self, id: &str) -> Result<Bytes, RecipeError> {
        check_length("the id of the saga", id.as_bytes())?;
        Ok(self.namespace.key(&[id.as_bytes()]))
    }

    /// Converts an id that was read from a key.
    pub(super) fn stored_id<'a>(&self, id: &'a [u8]) -> Result<&'a str, RecipeError> {
        str::from_utf8(id).map_err(|_| RecipeError::invalid_row(&self.namespace.key(&[id])))
    }

    pub(super) async fn now_ts(&self) -> Result<Timestamp, RecipeError> {
        Ok(time::snapshot_ts(&self.client.snapshot(), &self.namespace.key(&[])).await?)
    }

    pub(super) async fn read(
        &self,
        snapshot: &Snapshot,
        id: &str,
    ) -> Result<Option<Progress>, RecipeError> {
        let key = self.key(id)?;
        snapshot.get(&key).await?.map(|row| Progress::decode(&key, &row.value)).transpose()
    }

    pub(super) async fn lock(
        &self,
        tx: &mut Transaction,
        id: &str,
    ) -> Result<Option<Progress>, RecipeError> {
        let key = self.key(id)?;
        let value = tx.get_for_update(key.clone()).await?;
        value.map(|value| Progress::decode(&key, &value)).transpose()
    }

    /// Locks the saga. Returns its progress if the attempt `at` is still the current one.
    pub(super) async fn lock_attempt(
        &self,
        tx: &mut Transaction,
        id: &str,
        at: &Progress,
    ) -> Result<Option<Progress>, RecipeError> {
        Ok(self.lock(tx, id).await?.filter(|stored| stored.is_attempt(at)))
    }

    /// Restarts the lease of the attempt `at`, if that is still the current one.
    pub(super) async fn renew(
        &self,
        id: &str,
        at: &Progress,
        policy: &Policy,
    ) -> Result<(), RecipeError> {
        let body = async move |tx: &mut Transaction| {
            let Some(stored) = self.lock_attempt(tx, id, at).await? else { return Ok(()) };
            let renewed = stored.clone().leased_from(self.now_ts().await?, policy);
            self.write(tx, id, Some(&stored), &renewed)
        };
        self.client.transact(body).await
    }

    /// Writes the progress of a saga that `tx` has locked, and whose stored progress is `old`.
    pub(super) fn write(
        &self,
        tx: &mut Transaction,
        id: &str,
        old: Option<&Progress>,
        new: &Progress,
    ) -> Result<(), RecipeError> {
        if let Some(old) = old {
            tx.delete(self.schedule.key(old.due_ts, id.as_bytes()))?;
        }
        if !new.state.is_finished() {
            tx.put(self.schedule.key(new.due_ts, id.as_bytes()), "")?;
        }
        Ok(tx.put(self.key(id)?, new.encode())?)
    }

    pub(super) async fn remove(&self, tx: &mut Transaction, id: &str) -> Result<bool, RecipeError> {
        let Some(progress) = self.lock(tx, id).await? else { return Ok(false) };
        if !progress.state.is_finished() {
            return Err(RecipeError::SagaUnfinished { id: id.to_owned() });
        }
        tx.delete(self.key(id)?)?;
        Ok(true)
    }

    pub(super) async fn list(
        &self,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Vec<SagaStatus>, RecipeError> {
        let (prefix, end) = self.namespace.span(&[]).into_bounds();
        let begin = Bound::Excluded(after.map_or_else(|| Ok(prefix.clone()), |id| self.key(id))?);
        let scan = self.client.scan((begin, end.map_or(Bound::Unbounded, Bound::Excluded)));
        let mut sagas = Vec::new();
        for row in scan.limit(limit).all().await? {
            let id = self.stored_id(&row.key[prefix.len()..])?;
            sagas.push(Progress::decode(&row.key, &row.value)?.status(id));
        }
        Ok(sagas)
    }

    pub(super) async fn unfinished(&self, limit: usize) -> Result<Vec<SagaStatus>, RecipeError> {
        let (snapshot, mut sagas) = (self.client.snapshot(), Vec::new());
        for row in snapshot.scan(self.schedule.span()).limit(limit).all().await? {
            let (_, id) = self.schedule.entry(&row.key)?;
            let id = self.stored_id(&id)?;
            let progress = self.read(&snapshot, id).await?;
            sagas.push(progress.ok_or_else(|| RecipeError::invalid_row(&row.key))?.status(id));
        }
        Ok(sagas)
    }
}
