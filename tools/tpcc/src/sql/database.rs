//! The schema `tpcc` of a server, and runs on it.

use std::{sync::Arc, time::Instant};

use futures_util::future::LocalBoxFuture;
use palisade_load::{Cause, LoadError, Measured, OnMoment, Scenario, Schedule};

use super::{
    check::check,
    load::load,
    server::{connect, explained},
    session::Session,
};
use crate::{Consistency, Population, Terminals, spec::Terminal};

/// The schema `tpcc`. Each call fails with the error of the server or of the connection.
#[derive(Debug)]
pub struct SqlDataset {
    server: String,
    population: Population,
}

impl SqlDataset {
    /// Creates the schema and its tables, and fails if it exists. `server` is a connection string.
    pub async fn create(server: &str, population: Population) -> Result<Self, Cause> {
        let dataset = Self { server: server.to_owned(), population };
        dataset.execute(include_str!("texts/tables.sql")).await.map(|()| dataset)
    }

    /// Writes the rows, and builds the indexes.
    pub async fn load(&self) -> Result<(), Cause> {
        load(&self.server, &self.population).await.map_err(explained)
    }

    /// Returns a run. With `queues`, the writers of a hot row queue for an advisory lock.
    pub fn scenario(&self, seed: u64, think_times: bool, queues: bool) -> SqlTpcc {
        let terminals = Terminals::new(&self.population, seed, think_times);
        SqlTpcc { server: self.server.clone(), terminals, queues }
    }

    /// Evaluates the consistency conditions.
    pub async fn check(&self) -> Result<Consistency, Cause> {
        check(&self.server, self.population.scale).await.map_err(explained)
    }

    /// Drops the schema.
    pub async fn remove(self) -> Result<(), Cause> {
        self.execute("DROP SCHEMA tpcc CASCADE").await
    }

    async fn execute(&self, statements: &str) -> Result<(), Cause> {
        let client = connect(&self.server).await.map_err(explained)?;
        client.batch_execute(statements).await.map_err(explained)
    }
}

/// A run in which each terminal has its own connection.
#[derive(Debug)]
pub struct SqlTpcc {
    server: String,
    terminals: Terminals,
    queues: bool,
}

impl SqlTpcc {
    /// Runs the terminals with [`palisade_load::drive`], and returns its errors.
    pub fn drive<'a>(
        self,
        schedule: &'a Schedule,
        on: &'a dyn OnMoment,
    ) -> LocalBoxFuture<'a, Result<Measured, LoadError>> {
        let on = async move |moment| on.notify(moment).await;
        Box::pin(palisade_load::drive(Arc::new(self), schedule, Instant::now(), on))
    }
}

impl Scenario for SqlTpcc {
    type Local = ();
    type Session = Terminal<Session>;

    async fn connect(&self) -> Result<(), Cause> {
        Ok(())
    }

    async fn session(&self, (): &(), client: u32) -> Result<Self::Session, Cause> {
        let session = Session::connect(&self.server, self.queues).await.map_err(explained)?;
        Ok(self.terminals.connect(client, session))
    }
}
