//! Keys and values in one table of PostgreSQL, through prepared statements.
//!
//! A transaction locks each key that it reads until it commits. That is serializable at the level
//! READ COMMITTED, without the aborts of SERIALIZABLE. A row with a NULL value stands for an absent
//! key, which could else not be locked.

use std::{collections::BTreeMap, ops::Range, rc::Rc};

use bytes::Bytes;
use futures_util::future::try_join_all;
use palisade_load::{Cause, Database, Store};
use tokio_postgres::{Client, Error, Row, Statement, error::SqlState};

use super::{
    group_commit::{Batch, GroupCommit},
    postgres::connect,
};

pub(super) const SCHEMA: &str = "CREATE TABLE pairs (key bytea PRIMARY KEY, value bytea)";

const GET: &str = "SELECT value FROM pairs WHERE key = $1";
const GET_MANY: &str = "SELECT (SELECT value FROM pairs WHERE key = wanted) \
    FROM unnest($1::bytea[]) WITH ORDINALITY AS keys (wanted, at) ORDER BY at";
const LOCK: &str = "SELECT value FROM pairs WHERE key = $1 FOR UPDATE";
const LOCK_ABSENT: &str = "INSERT INTO pairs VALUES ($1, NULL) \
    ON CONFLICT (key) DO UPDATE SET value = pairs.value RETURNING value";
const PUT: &str =
    "INSERT INTO pairs VALUES ($1, $2) ON CONFLICT (key) DO UPDATE SET value = excluded.value";
/// In the order of the keys, because two of these could else wait for each other.
const PUT_MANY: &str = "INSERT INTO pairs SELECT * FROM unnest($1::bytea[], $2::bytea[]) \
    ORDER BY 1 ON CONFLICT (key) DO UPDATE SET value = excluded.value";
const PATCH: &str = "UPDATE pairs SET value = overlay(value PLACING $2 FROM $3 + 1) WHERE key = $1";
const SCAN: &str = "SELECT key, value FROM pairs \
    WHERE key >= $1 AND key < $2 AND value IS NOT NULL ORDER BY key LIMIT $3";

/// The table on the server with this connection string.
pub(super) struct Pairs(pub(super) String);

impl Database for Pairs {
    type Store = Session;

    async fn connect(&self) -> Result<Session, Cause> {
        let client = connect(&self.0).await.map_err(cause)?;
        let prepare = async |sql| client.prepare(sql).await.map_err(cause);
        Ok(Session {
            get: prepare(GET).await?,
            lock: prepare(LOCK).await?,
            put: prepare(PUT).await?,
            put_many: prepare(PUT_MANY).await?,
            scan: prepare(SCAN).await?,
            patch: prepare(PATCH).await?,
            client: client.into(),
            writer: None,
        })
    }

    async fn connect_shared(&self) -> Result<Option<Box<dyn Fn() -> Session>>, Cause> {
        let own = self.connect().await?;
        let writer = GroupCommit::start(async move |batch| own.commit(batch).await.map_err(cause));
        let session = Session { writer: Some(writer), ..self.connect().await? };
        Ok(Some(Box::new(move || session.clone())))
    }
}

/// A connection with the statements that runs measure.
#[derive(Clone)]
pub(super) struct Session {
    client: Rc<Client>,
    /// Set if the connection is shared. It then runs no transaction.
    writer: Option<GroupCommit>,
    patch: Statement,
    get: Statement,
    lock: Statement,
    put: Statement,
    put_many: Statement,
    scan: Statement,
}

impl Session {
    /// Writes the batch of several clients, in which a key may repeat.
    async fn commit(&self, Batch { rows, patches }: Batch) -> Result<(), Error> {
        if !rows.is_empty() {
            self.write(&Vec::from_iter(BTreeMap::from_iter(rows))).await?;
        }
        if !patches.is_empty() {
            let all =
                try_join_all(patches.iter().map(|(key, at, part)| self.overlay(key, *at, part)));
            let patched = tokio::try_join!(biased; self.client.batch_execute("BEGIN"), all);
            // After an error, this rolls back.
            patched.and(self.client.batch_execute("COMMIT").await)?;
        }
        Ok(())
    }

    async fn overlay(&self, key: &[u8], offset: usize, part: &[u8]) -> Result<u64, Error> {
        self.client.execute(&self.patch, &[&key, &part, &(offset as i32)]).await
    }

    async fn write(&self, rows: &[(Bytes, Bytes)]) -> Result<u64, Error> {
        if let [(key, value)] = rows {
            return self.client.execute(&self.put, &[&&key[..], &&value[..]]).await;
        }
        let (keys, values): (Vec<_>, Vec<_>) =
            rows.iter().map(|(key, value)| (&key[..], &value[..])).unzip();
        self.client.execute(&self.put_many, &[&keys, &values]).await
    }

    async fn lock(&self, keys: &[Bytes]) -> Result<Vec<Option<Bytes>>, Error> {
        let mut values = Vec::new();
        for key in keys {
            let row = match self.client.query_opt(&self.lock, &[&&key[..]]).await? {
                Some(row) => row,
                None => self.client.query_one(LOCK_ABSENT, &[&&key[..]]).await?,
            };
            values.push(value(&row));
        }
        Ok(values)
    }

    /// Pipelines BEGIN and COMMIT, so that it takes as many round trips as in the other systems.
    async fn transact(
        &self,
        keys: &[Bytes],
        change: impl Fn(&[Option<Bytes>]) -> Vec<(Bytes, Bytes)>,
    ) -> Result<(), Error> {
        let begin = self.client.batch_execute("BEGIN");
        let ((), values) = tokio::try_join!(biased; begin, self.lock(keys))?;
        let rows = change(&values);
        tokio::try_join!(biased; self.write(&rows), self.client.batch_execute("COMMIT")).map(drop)
    }
}

impl Store for Session {
    async fn get(&mut self, key: Bytes) -> Result<Option<Bytes>, Cause> {
        let row = self.client.query_opt(&self.get, &[&&key[..]]).await.map_err(cause)?;
        Ok(row.as_ref().and_then(value))
    }

    async fn get_many(&mut self, keys: Vec<Bytes>) -> Result<Vec<Option<Bytes>>, Cause> {
        let keys: Vec<_> = keys.iter().map(|key| &key[..]).collect();
        Ok(self.client.query(GET_MANY, &[&keys]).await.map_err(cause)?.iter().map(value).collect())
    }

    async fn put_many(&mut self, rows: Vec<(Bytes, Bytes)>) -> Result<(), Cause> {
        match &self.writer {
            Some(writer) => writer.write(Batch::of_rows(rows)).await,
            None => self.write(&rows).await.map(drop).map_err(cause),
        }
    }

    async fn patch(&mut self, key: Bytes, offset: usize, part: Bytes) -> Result<(), Cause> {
        match &self.writer {
            Some(writer) => writer.write(Batch::of_patch(key, offset, part)).await,
            None => self.overlay(&key, offset, &part).await.map(drop).map_err(cause),
        }
    }

    async fn scan(&mut self, span: Range<Bytes>, limit: u32) -> Result<usize, Cause> {
        let (start, end, limit) = (&span.start[..], &span.end[..], i64::from(limit));
        Ok(self.client.query(&self.scan, &[&start, &end, &limit]).await.map_err(cause)?.len())
    }

    async fn update(
        &mut self,
        keys: &[Bytes],
        change: impl Fn(&[Option<Bytes>]) -> Vec<(Bytes, Bytes)>,
        aborts: &mut u32,
    ) -> Result<(), Cause> {
        while let Err(error) = self.transact(keys, &change).await {
            let is_rolled_back = self.client.batch_execute("ROLLBACK").await.is_ok();
            if !is_rolled_back || error.code() != Some(&SqlState::T_R_DEADLOCK_DETECTED) {
                return Err(cause(error));
            }
            *aborts += 1;
        }
        Ok(())
    }
}

fn value(row: &Row) -> Option<Bytes> {
    row.get::<_, Option<&[u8]>>(0).map(Bytes::copy_from_slice)
}

/// Adds the server's message, which only the source of the error has.
fn cause(error: impl Into<anyhow::Error>) -> Cause {
    format!("{:#}", error.into()).into()
}
