//! Transactions that a driver sends through the listener's socket, one at a time.

use std::array;

use palisade::Client;
use palisade_load::{Scenario, Session};
use palisade_postgres::{Metrics, Options, Source, serve_on_this_thread};
use palisade_tpcc::{
    Population, Scale,
    sql::{SqlDataset, SqlTpcc, connect},
};
use tokio::{net::TcpListener, task::spawn_local};
use tokio_postgres::{Statement, types::ToSql};

use crate::{
    failure::Failure,
    sql::{DEFAULT_SCRIPT, pgbench_tables},
    workload::Workload,
};

/// The rows of the tables of pgbench: accounts, tellers and branches.
const PGBENCH_ROWS: [usize; 3] = [4_096, 10, 1];

/// One connection, with its workload.
pub(crate) enum Terminal {
    Pgbench(Box<Pgbench>),
    Tpcc(Box<<SqlTpcc as Scenario>::Session>),
}

pub(crate) struct Pgbench {
    client: tokio_postgres::Client,
    /// One for each statement of the script, or none for the simple protocol.
    prepared: Vec<Statement>,
    random: fastrand::Rng,
}

impl Terminal {
    /// Starts a listener in the present set of tasks, and loads the tables of a workload.
    pub(crate) async fn prepare(workload: Workload, db: &Client) -> Result<Self, Failure> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        // The tables of TPC-C are so small that plans would scan them.
        let server = format!(
            "host=127.0.0.1 port={} user=postgres options='-c enable_seqscan=off'",
            listener.local_addr()?.port()
        );
        let metrics = Metrics::new(&mut Default::default());
        let options = Options::new(Source::Client(db.clone()), 1, metrics);
        spawn_local(serve_on_this_thread(listener, options));
        let terminal = if workload == Workload::Tpcc {
            let dataset = SqlDataset::create(&server, Population::new(Scale::small(1)?, 1)).await?;
            dataset.load().await?;
            Self::Tpcc(Box::new(dataset.scenario(1, false, true).session(&(), 0).await?))
        } else {
            let is_prepared = workload == Workload::PgbenchPrepared;
            Self::Pgbench(Box::new(Pgbench::prepare(&server, is_prepared).await?))
        };
        db.compact().await?;
        Ok(terminal)
    }

    pub(crate) async fn transact(&mut self) -> Result<(), Failure> {
        match self {
            Self::Pgbench(pgbench) => pgbench.transact().await,
            Self::Tpcc(terminal) => Ok(terminal.run().await.result?),
        }
    }
}

impl Pgbench {
    async fn prepare(server: &str, is_prepared: bool) -> Result<Self, Failure> {
        let (client, [accounts, tellers, branches]) = (connect(server).await?, PGBENCH_ROWS);
        client.batch_execute(&pgbench_tables(accounts, tellers, branches)).await?;
        let mut prepared = Vec::new();
        for (text, _) in DEFAULT_SCRIPT.iter().filter(|_| is_prepared) {
            prepared.push(client.prepare(text).await?);
        }
        Ok(Self { client, prepared, random: fastrand::Rng::with_seed(1) })
    }

    async fn transact(&mut self) -> Result<(), Failure> {
        let limits = [PGBENCH_ROWS[0], PGBENCH_ROWS[1], PGBENCH_ROWS[2], 5_000];
        let values: [i32; 4] = array::from_fn(|at| self.random.usize(..limits[at]) as i32);
        for (at, (text, positions)) in DEFAULT_SCRIPT.iter().enumerate() {
            let values = positions.iter().map(|position| &values[*position]);
            if let Some(statement) = self.prepared.get(at) {
                let parameters = Vec::from_iter(values.map(|value| value as &(dyn ToSql + Sync)));
                self.client.query(statement, &parameters).await?;
                continue;
            }
            let mut text = (*text).to_owned();
            for (value, number) in values.zip(1..) {
                text = text.replace(&format!("${number}"), &value.to_string());
            }
            self.client.simple_query(&text).await?;
        }
        Ok(())
    }
}
