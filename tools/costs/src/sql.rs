//! Scripts of SQL, as prepared statements in sessions without a socket.

use std::{cell::RefCell, future::pending, rc::Rc};

use palisade::Client;
use palisade_sql::{
    Admission, Header, Output, Portal, Session, Settings, Shared, Statement, Store,
};

use crate::failure::Failure;

const PGBENCH_TABLES: &str = "
    CREATE TABLE accounts (aid int PRIMARY KEY, bid int, abalance int, filler char(84));
    CREATE TABLE tellers (tid int PRIMARY KEY, bid int, tbalance int, filler char(84));
    CREATE TABLE branches (bid int PRIMARY KEY, bbalance int, filler char(88));
    CREATE TABLE history (tid int, bid int, aid int, delta int, mtime timestamp, filler char(22))";

/// The rows of the larger table that the queries read.
pub(crate) const QUERY_ROWS: usize = 20_000;

/// Statements, each with the positions of its parameters among account, teller, branch and amount.
pub(crate) type Script = &'static [(&'static str, &'static [usize])];

/// These take one, two, one and two round trips.
pub(crate) const BY_KEY: Script = &[
    ("SELECT abalance FROM accounts WHERE aid = $1", &[0]),
    ("DELETE FROM accounts WHERE aid = $1", &[0]),
    ("INSERT INTO accounts VALUES ($1, $2, 0, '')", &[0, 2]),
    ("UPDATE accounts SET abalance = abalance + $1 WHERE aid = $2", &[3, 0]),
];

pub(crate) const DEFAULT_SCRIPT: Script = &[
    ("BEGIN", &[]),
    ("UPDATE accounts SET abalance = abalance + $1 WHERE aid = $2", &[3, 0]),
    ("SELECT abalance FROM accounts WHERE aid = $1", &[0]),
    ("UPDATE tellers SET tbalance = tbalance + $1 WHERE tid = $2", &[3, 1]),
    ("UPDATE branches SET bbalance = bbalance + $1 WHERE bid = $2", &[3, 2]),
    ("INSERT INTO history VALUES ($1, $2, $3, $4, CURRENT_TIMESTAMP)", &[1, 2, 0, 3]),
    ("END", &[]),
];

pub(crate) const COUNT: Script = &[("SELECT count(*) FROM t", &[])];
pub(crate) const FILTERED_SUM: Script = &[("SELECT sum(amount) FROM t WHERE kind < 200", &[])];
pub(crate) const JOIN: Script = &[("SELECT count(u.name) FROM t JOIN u ON u.id = t.kind", &[])];

/// Returns the statements that create the tables of pgbench with so many rows.
pub(crate) fn pgbench_tables(accounts: usize, tellers: usize, branches: usize) -> String {
    format!(
        "{PGBENCH_TABLES};
        INSERT INTO accounts SELECT i, 1, 0, '' FROM generate_series(0, {accounts} - 1) i;
        INSERT INTO tellers SELECT i, 1, 0 FROM generate_series(0, {tellers} - 1) i;
        INSERT INTO branches SELECT i, 0 FROM generate_series(0, {branches} - 1) i"
    )
}

/// Returns the statements that create the tables of the queries. Ten rows of `t` name one of `u`.
pub(crate) fn query_tables(rows: usize) -> String {
    format!(
        "CREATE TABLE t (id int PRIMARY KEY, kind int, amount numeric(12,2), at timestamptz,
            note text);
        CREATE TABLE u (id int PRIMARY KEY, name text);
        INSERT INTO t SELECT i, i * 7 % ({rows} / 10), i * 0.37, to_timestamp(i), 'note ' || i
            FROM generate_series(1, {rows}) i;
        INSERT INTO u SELECT i, 'name ' || i FROM generate_series(0, {rows} / 10 - 1) i;
        ANALYZE"
    )
}

/// A client that drops its rows.
struct Discard;

impl Output for Discard {
    async fn send(
        &mut self,
        _: Option<Header<'_>>,
        _: &[u8],
        _: u64,
    ) -> Result<bool, palisade_sql::Error> {
        Ok(true)
    }
}

pub(crate) struct Sessions {
    sessions: Vec<RefCell<Session>>,
    script: Vec<(Rc<Statement>, &'static [usize])>,
}

async fn run(
    session: &mut Session,
    statement: Rc<Statement>,
    values: impl Iterator<Item = usize>,
) -> Result<(), Failure> {
    let parameters = values.map(|it| (Some(it.to_string().into()), false)).collect();
    let done = session
        .execute(
            &Portal::new(statement, parameters).for_client(Default::default()),
            &mut Discard,
            true,
            pending(),
        )
        .await?;
    if done.tag.is_none_or(|tag| tag.ends_with(" 0")) {
        return Err("a row is missing".into());
    }
    Ok(())
}

impl Sessions {
    /// Runs the statements `tables`, and prepares a session for each caller.
    pub(crate) async fn prepare(
        db: &Client,
        shared: Shared,
        texts: Script,
        tables: &str,
        callers: usize,
    ) -> Result<Self, Failure> {
        let (store, mut sessions, mut script) = (
            Rc::new(Store::connect(db, shared, Default::default()).await?),
            Vec::new(),
            Vec::new(),
        );
        for _ in 0..callers {
            sessions.push(
                Session::open(
                    store.clone(),
                    "postgres",
                    Settings::new("postgres"),
                    Admission::unconnected(1),
                )
                .await?,
            );
        }
        for statement in Statement::parse(tables)? {
            run(&mut sessions[0], Rc::new(statement), [].into_iter()).await?;
        }
        for &(text, positions) in texts {
            let mut statement = Statement::parse(text)?.remove(0);
            sessions[0].prepare(&mut statement, &[]).await?;
            script.push((Rc::new(statement), positions));
        }
        Ok(Self { sessions: sessions.into_iter().map(RefCell::new).collect(), script })
    }

    /// Runs a statement without parameters in the first session.
    pub(crate) async fn run(&mut self, text: &str) -> Result<(), Failure> {
        let statement = Rc::new(Statement::parse(text)?.remove(0));
        run(self.sessions[0].get_mut(), statement, [].into_iter()).await
    }

    #[expect(clippy::await_holding_refcell_ref, reason = "each caller has its own session")]
    pub(crate) async fn transact(&self, caller: usize, values: [usize; 4]) -> Result<(), Failure> {
        let session = &mut *self.sessions[caller].borrow_mut();
        for (statement, positions) in &self.script {
            run(session, statement.clone(), positions.iter().map(|at| values[*at])).await?;
        }
        Ok(())
    }
}
