//! An embedded database as a system of a contest.

use std::{ops::Range, path::Path, sync::Arc, time::Instant};

use anyhow::{Context, ensure};
use bytes::Bytes;
use palisade_bench::{Peer, Trial, results::Run};
use palisade_load::{Buckets, Cause, Keys, Store};

use super::database::{Database, Open};
use crate::contest::{Running, System};

#[derive(Clone, Copy)]
pub(super) struct Engine {
    pub(super) name: &'static str,
    /// The package that has its version.
    pub(super) package: &'static str,
    pub(super) settings: &'static str,
    pub(super) open: Open,
    pub(super) memory_bytes: u64,
}

impl Engine {
    /// Reads as many rows as fit in memory.
    fn fill_caches(&self, database: &dyn Database, trial: &Trial) -> anyhow::Result<()> {
        let keys = Keys::in_buckets(Buckets::USER, 1, trial.keys).context("there is no key")?;
        for number in (0..trial.keys).take(self.memory_bytes as usize / trial.value_bytes) {
            let key = trial.ycsb().map_or_else(|| keys.key(number), |it| it.key(&keys, number));
            ensure!(database.get(&key)?.is_some(), "a loaded row is lost");
        }
        Ok(())
    }

    fn version(&self) -> Option<&'static str> {
        let entry = format!("name = \"{}\"\nversion = \"", self.package);
        let (_, rest) = include_str!("../../Cargo.lock").split_once(&entry)?;
        // The version of a binding ends with that of its library, as in 0.19.0+11.8.1.
        rest.split('"').next()?.rsplit('+').next()
    }
}

impl System for Engine {
    type Running = Opened;

    fn name(&self) -> &'static str {
        self.name
    }

    async fn start(&self, dir: &Path, trial: &Trial) -> anyhow::Result<Opened> {
        let open = || (self.open)(&dir.join("database"), self.memory_bytes).map(Arc::from);
        let (peer, start) = (Peer::new(self.name, None), Instant::now());
        peer.load(&Handle(open()?), trial).await?;
        println!("{}: {} keys loaded in {:.1?}", self.name, trial.keys, start.elapsed());
        let start = Instant::now();
        let handle = Handle(open()?);
        println!("{}: opened again in {:.1?}", self.name, start.elapsed());
        self.fill_caches(&*handle.0, trial)?;
        Ok(Opened { engine: *self, handle: Arc::new(handle), peer })
    }
}

pub(super) struct Opened {
    engine: Engine,
    handle: Arc<Handle>,
    peer: Peer,
}

impl Running for Opened {
    fn settings(&self) -> String {
        let Engine { settings, memory_bytes, .. } = self.engine;
        let version = self.engine.version().unwrap_or("unknown");
        format!("Version {version}, with {} MiB for rows. {settings}", memory_bytes >> 20)
    }

    async fn measure(&mut self, trial: &Trial) -> anyhow::Result<Run> {
        // The calls block, so each client needs a thread.
        let trial = Trial { threads: Some(trial.clients), ..trial.clone() };
        Ok(self.peer.measure(self.handle.clone(), &trial).await?)
    }
}

/// The access of the load's loops to a database.
#[derive(Clone)]
struct Handle(Arc<dyn Database>);

impl palisade_load::Database for Handle {
    type Store = Self;

    async fn connect(&self) -> Result<Self, Cause> {
        Ok(self.clone())
    }
}

impl Store for Handle {
    async fn get(&mut self, key: Bytes) -> Result<Option<Bytes>, Cause> {
        Ok(self.0.get(&key)?)
    }

    async fn put(&mut self, key: Bytes, value: Bytes) -> Result<(), Cause> {
        Ok(self.0.put(&key, &value)?)
    }

    async fn put_many(&mut self, rows: Vec<(Bytes, Bytes)>) -> Result<(), Cause> {
        self.0.update(&[], &|_| rows.clone())?;
        Ok(())
    }

    async fn scan(&mut self, span: Range<Bytes>, limit: u32) -> Result<usize, Cause> {
        Ok(self.0.scan(&span.start[..]..&span.end[..], limit as usize)?)
    }

    async fn update(
        &mut self,
        keys: &[Bytes],
        change: impl Fn(&[Option<Bytes>]) -> Vec<(Bytes, Bytes)>,
        aborts: &mut u32,
    ) -> Result<(), Cause> {
        *aborts += self.0.update(keys, &change)?;
        Ok(())
    }
}
