//! The operations whose costs are counted, and their data.
//!
//! The callers of a batch use different rows. Conflicts would make the counts depend on which
//! transaction wins.

use std::cell::{Cell, RefCell};

use bytes::Bytes;
use clap::ValueEnum;
use palisade::{Client, ClientError, Commit, Index, Table, Transaction};
use palisade_sql::Shared;

use crate::{
    failure::Failure,
    sql::{self, Script, Sessions},
};

/// The largest batch.
pub(crate) const MAX_BATCH: usize = 64;

const ROWS_PER_LOAD: usize = 128;
const SCANNED_ROWS: usize = 100;

const VALUE: Bytes = Bytes::from_static(&[b'v'; 256]);

/// TPC-B has rows of 100 bytes, history rows of 50, and ten tellers for each branch.
const TPCB_ROW: Bytes = Bytes::from_static(&[b'b'; 100]);
const TPCB_HISTORY_ROW: Bytes = Bytes::from_static(&[b'h'; 50]);
const TELLERS: usize = 10 * BRANCHES;
const BRANCHES: usize = MAX_BATCH;

/// The value of a typed row: the indexed score, and a payload.
type Player = (u64, Bytes);
const SCORE: Index<u64, u64, Player> = Index::new("score", |_, (score, _)| *score);

/// A kind of operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Workload {
    /// Replaces a value of 256 bytes
    Put,
    /// The same in twelve ranges
    PutOverTwelve,
    /// Reads such a value
    Get,
    /// Reads 100 rows
    Scan,
    /// Reads two rows of one range for update, and writes both
    Transfer,
    /// The same with a row in each of two ranges
    TransferOverTwo,
    /// Updates an account, a teller and a branch, and adds a row, over twelve ranges
    Tpcb,
    /// The same through SQL, in one range, as pgbench does it
    Pgbench,
    /// The same with prepared statements, from a driver through the listener
    PgbenchPrepared,
    /// The same with the simple protocol
    PgbenchSimple,
    /// A transaction of TPC-C with its advisory locks, through the listener
    Tpcc,
    /// Selects, deletes, inserts and updates a row through SQL, in a transaction each
    SqlByKey,
    /// One row of a `count(*)` in memory
    SqlCount,
    /// One row of a sum in memory, whose filter keeps a tenth of the rows
    SqlFilteredSum,
    /// One row of a join in memory, to a table with a tenth of the rows
    SqlJoin,
    /// Replaces a row of a typed table, which moves its entry in an index
    TypedPut,
    /// Replaces a value in a directory. A batch is one commit
    EmbeddedPut,
}

impl Workload {
    pub(crate) fn writes(self) -> bool {
        !matches!(self, Self::Get | Self::Scan) && self.query().is_none()
    }

    /// Returns true if a [terminal](crate::listener::Terminal) runs it, and no [`Load`].
    pub(crate) fn uses_listener(self) -> bool {
        matches!(self, Self::PgbenchPrepared | Self::PgbenchSimple | Self::Tpcc)
    }

    /// Returns its query, if its operation is one row of that.
    pub(crate) fn query(self) -> Option<Script> {
        match self {
            Self::SqlCount => Some(sql::COUNT),
            Self::SqlFilteredSum => Some(sql::FILTERED_SUM),
            Self::SqlJoin => Some(sql::JOIN),
            _ => None,
        }
    }

    pub(crate) fn ranges(self) -> usize {
        match self {
            Self::TransferOverTwo => 2,
            Self::PutOverTwelve | Self::Tpcb => 12,
            _ => 1,
        }
    }

    /// Returns the length of a run, or `None` if it lasts from one flush to the next. Several
    /// ranges would take minutes for that. They run until each has more changes than the record of
    /// a checkpoint holds.
    pub(crate) fn fixed_operations(self) -> Option<usize> {
        match self {
            Self::Get | Self::Scan | Self::TransferOverTwo | Self::Pgbench | Self::SqlByKey => {
                Some(4_096)
            }
            // TPC-C runs whole decks of 23 transactions.
            Self::PgbenchPrepared | Self::PgbenchSimple | Self::Tpcc => Some(40 * 23),
            Self::PutOverTwelve | Self::Tpcb => Some(24_576),
            Self::SqlCount | Self::SqlFilteredSum | Self::SqlJoin => Some(10 * sql::QUERY_ROWS),
            Self::Put | Self::Transfer | Self::TypedPut | Self::EmbeddedPut => None,
        }
    }

    /// A run over several ranges ends with a compaction, which should write little more than a
    /// flush. With fewer rows, the ranges of TPC-B would be too small for SSTables.
    fn rows(self) -> usize {
        if self == Self::TransferOverTwo { 128 * MAX_BATCH } else { 512 * MAX_BATCH }
    }

    /// Returns a key such as `user/42`. With several ranges, two bytes before it select one, and a
    /// row lies in the range after that of the row [`MAX_BATCH`] before it.
    fn key(self, table: &str, row: usize) -> Bytes {
        let (name, ranges) = (format!("{table}/{row}"), self.ranges());
        if ranges == 1 {
            return name.into();
        }
        let range = (row / MAX_BATCH + row % MAX_BATCH) % ranges;
        let middle = ((2 * range + 1) << 15) / ranges;
        [&(middle as u16).to_be_bytes(), name.as_bytes()].concat().into()
    }
}

/// A workload on a database that holds its rows.
pub(crate) struct Load {
    workload: Workload,
    /// Caller `c` uses the rows whose numbers are `c` modulo this.
    batch: usize,
    db: Client,
    /// Made beforehand, so that they are not counted.
    users: Vec<Bytes>,
    tellers: Vec<Bytes>,
    branches: Vec<Bytes>,
    players: Option<Table<u64, Player>>,
    sessions: Option<Sessions>,
    history_rows: Cell<usize>,
    random: RefCell<fastrand::Rng>,
}

impl Load {
    /// Writes the rows of a workload, and compacts them.
    pub(crate) async fn prepare(
        workload: Workload,
        batch: usize,
        db: Client,
    ) -> Result<Self, Failure> {
        let mut load = Self {
            workload,
            batch,
            db,
            users: Vec::new(),
            tellers: Vec::new(),
            branches: Vec::new(),
            players: None,
            sessions: None,
            history_rows: Cell::new(0),
            random: RefCell::new(fastrand::Rng::with_seed(1)),
        };
        match workload {
            Workload::TypedPut => load.players = Some(load.fill_players().await?),
            Workload::Pgbench | Workload::SqlByKey => {
                let tables = sql::pgbench_tables(workload.rows(), TELLERS, BRANCHES);
                let is_pgbench = workload == Workload::Pgbench;
                let script = if is_pgbench { sql::DEFAULT_SCRIPT } else { sql::BY_KEY };
                load.sessions = Some(
                    Sessions::prepare(&load.db, Shared::default(), script, &tables, batch).await?,
                );
            }
            _ if let Some(query) = workload.query() => {
                let tables = sql::query_tables(sql::QUERY_ROWS);
                load.sessions = Some(
                    Sessions::prepare(&load.db, Shared::default(), query, &tables, batch).await?,
                );
            }
            Workload::Tpcb => {
                load.users = load.fill("account", workload.rows(), &TPCB_ROW).await?;
                load.tellers = load.fill("teller", TELLERS, &TPCB_ROW).await?;
                load.branches = load.fill("branch", BRANCHES, &TPCB_ROW).await?;
            }
            _ => load.users = load.fill("user", workload.rows(), &VALUE).await?,
        }
        load.db.compact().await?;
        Ok(load)
    }

    async fn fill(&self, table: &str, rows: usize, value: &Bytes) -> Result<Vec<Bytes>, Failure> {
        let keys: Vec<_> = (0..rows).map(|row| self.workload.key(table, row)).collect();
        let mut sorted = keys.clone();
        sorted.sort_unstable();
        for part in sorted.chunks(ROWS_PER_LOAD) {
            let put = |all: Commit, key: &Bytes| all.put(key.clone(), value.clone());
            self.db.commit(part.iter().fold(Commit::new(), put)).await?;
        }
        Ok(keys)
    }

    async fn fill_players(&self) -> Result<Table<u64, Player>, Failure> {
        let players = Table::open_with(&self.db, "players", &[&SCORE]).await?;
        for first in (0..self.workload.rows() as u64).step_by(ROWS_PER_LOAD) {
            let rows = || (first..).take(ROWS_PER_LOAD).map(|id| (id, (id, VALUE)));
            self.db.run(async |tx| players.put_many_in(tx, rows()).await).await?;
        }
        Ok(players)
    }

    /// Carries out one operation for a caller, or a whole query.
    pub(crate) async fn operate(&self, caller: usize) -> Result<(), Failure> {
        let (db, rows) = (&self.db, self.workload.rows());
        let row = self.choose(caller, rows);
        match self.workload {
            Workload::Put | Workload::PutOverTwelve | Workload::EmbeddedPut => {
                db.put(self.users[row].clone(), VALUE).await?;
            }
            Workload::Get => {
                db.get(self.users[row].clone()).await?.ok_or("a row is missing")?;
            }
            Workload::Scan => {
                // Thousands of keys follow one that has five digits.
                let first = self.users[rows / 2 + row / 2].clone();
                let found = db.scan(first..).limit(SCANNED_ROWS).all().await?;
                return (found.len() == SCANNED_ROWS)
                    .then_some(())
                    .ok_or("rows are missing".into());
            }
            Workload::Transfer | Workload::TransferOverTwo => {
                let keys = [&self.users[row], &self.users[(row + MAX_BATCH) % rows]];
                db.run(async |tx| update(tx, &keys).await).await?;
            }
            Workload::Tpcb => {
                let teller = &self.tellers[self.choose(caller, TELLERS)];
                let branch = &self.branches[self.choose(caller, BRANCHES)];
                let keys = [&self.users[row], teller, branch];
                let history_row = self.history_rows.replace(self.history_rows.get() + 1);
                let history = self.workload.key("history", history_row);
                let deposit = async |tx: &mut Transaction| {
                    update(tx, &keys).await?;
                    tx.put(history.clone(), TPCB_HISTORY_ROW)
                };
                db.run(deposit).await?;
            }
            Workload::Pgbench
            | Workload::SqlByKey
            | Workload::SqlCount
            | Workload::SqlFilteredSum
            | Workload::SqlJoin => {
                let values = [row, self.choose(caller, TELLERS), self.choose(caller, BRANCHES), 7];
                // Boxed, so that the futures of the other workloads keep their size.
                Box::pin(self.sessions.as_ref().expect("it was prepared").transact(caller, values))
                    .await?;
            }
            Workload::PgbenchPrepared | Workload::PgbenchSimple | Workload::Tpcc => {
                unreachable!("a terminal runs it")
            }
            Workload::TypedPut => {
                let player = (self.random.borrow_mut().u64(..), VALUE);
                self.players.as_ref().expect("it was filled").put(row as u64, &player).await?;
            }
        }
        Ok(())
    }

    /// Commits a put for each caller.
    pub(crate) async fn put_together(&self) -> Result<(), Failure> {
        let keys =
            (0..self.batch).map(|caller| self.users[self.choose(caller, self.users.len())].clone());
        self.db.commit(keys.fold(Commit::new(), |all, key| all.put(key, VALUE))).await?;
        Ok(())
    }

    /// Returns one of a caller's rows in a table.
    fn choose(&self, caller: usize, rows: usize) -> usize {
        self.random.borrow_mut().usize(..rows / self.batch) * self.batch + caller
    }
}

/// Reads rows for update, one after the other, and writes them again.
async fn update(tx: &mut Transaction, keys: &[&Bytes]) -> Result<(), ClientError> {
    for &key in keys {
        let value = tx.get_for_update(key.clone()).await?.expect("no row is deleted");
        tx.put(key.clone(), value)?;
    }
    Ok(())
}
