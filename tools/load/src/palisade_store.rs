//! Palisade as a [`Store`].

use std::{mem, ops::Range, time::Duration};

use bytes::Bytes;
use palisade_client::{Client, ClientError, Commit, Transaction};

use crate::{
    error::Cause,
    store::{Database, Store},
};

/// The calls of one client. Each error is a [`ClientError`].
#[derive(Debug)]
pub struct PalisadeStore {
    pub(crate) client: Client,
    /// True if gets are linearizable for their key alone.
    reads_by_key: bool,
    /// The commit wait of the last commit outside a transaction.
    pub(crate) commit_wait: Option<Duration>,
    /// True if its transactions allow speculative reads.
    pub(crate) speculates: bool,
}

impl PalisadeStore {
    pub(crate) fn new(client: Client, reads_by_key: bool) -> Self {
        Self { client, reads_by_key, commit_wait: None, speculates: false }
    }

    pub(crate) async fn one_shot(&mut self, commit: Commit) -> Result<(), Cause> {
        self.commit_wait = Some(self.client.commit_returning(commit).await?.committed.waited);
        Ok(())
    }

    /// Runs a transaction, and counts how often it runs again.
    pub(crate) async fn transact(
        &self,
        body: impl AsyncFn(&mut Transaction) -> Result<(), ClientError>,
        aborts: &mut u32,
    ) -> Result<(), Cause> {
        let mut is_retry = false;
        let counted = async |tx: &mut Transaction| {
            *aborts += u32::from(mem::replace(&mut is_retry, true));
            if self.speculates {
                tx.allow_speculative_reads();
            }
            body(tx).await
        };
        // The box keeps the futures of gets and puts small.
        Ok(Box::pin(self.client.run(counted)).await?)
    }
}

impl Database for Client {
    type Store = PalisadeStore;

    async fn connect(&self) -> Result<PalisadeStore, Cause> {
        Ok(PalisadeStore::new(self.clone(), false))
    }
}

impl Store for PalisadeStore {
    async fn get(&mut self, key: Bytes) -> Result<Option<Bytes>, Cause> {
        let found = match self.reads_by_key {
            false => self.client.get(key).await?,
            true => self.client.get_linearizable_by_key(key).await?,
        };
        Ok(found.map(|found| found.value))
    }

    async fn get_many(&mut self, keys: Vec<Bytes>) -> Result<Vec<Option<Bytes>>, Cause> {
        let found = self.client.get_many(keys).await?;
        Ok(found.into_iter().map(|found| Some(found?.value)).collect())
    }

    async fn put(&mut self, key: Bytes, value: Bytes) -> Result<(), Cause> {
        self.commit_wait = Some(self.client.put(key, value).await?.waited);
        Ok(())
    }

    async fn put_many(&mut self, rows: Vec<(Bytes, Bytes)>) -> Result<(), Cause> {
        let commit = rows.into_iter().fold(Commit::new(), |all, (key, value)| all.put(key, value));
        self.commit_wait = Some(self.client.commit(commit).await?.waited);
        Ok(())
    }

    async fn scan(&mut self, span: Range<Bytes>, limit: u32) -> Result<usize, Cause> {
        let (mut scan, mut rows) = (self.client.scan(span).limit(limit as usize), 0);
        while let Some(page) = scan.next_page().await? {
            rows += page.len();
        }
        Ok(rows)
    }

    async fn update(
        &mut self,
        keys: &[Bytes],
        change: impl Fn(&[Option<Bytes>]) -> Vec<(Bytes, Bytes)>,
        aborts: &mut u32,
    ) -> Result<(), Cause> {
        let body = async |tx: &mut Transaction| {
            let mut values = Vec::with_capacity(keys.len());
            for key in keys {
                values.push(tx.get_for_update(key.clone()).await?);
            }
            change(&values).into_iter().try_for_each(|(key, value)| tx.put(key, value))
        };
        self.transact(body, aborts).await
    }
}
