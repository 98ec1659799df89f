//! Scripts on the tables of pgbench, as prepared statements in sessions without a socket.

use std::{cell::RefCell, future::pending, rc::Rc};

use palisade::Client;
use palisade_sql::{Admission, Header, Output, Portal, Session, Settings, Statement, Store};

use crate::failure::Failure;

const TABLES: &str = "
    CREATE TABLE accounts (aid int PRIMARY KEY, bid int, abalance int, filler char(84));
    CREATE TABLE tellers (tid int PRIMARY KEY, bid int, tbalance int, filler char(84));
    CREATE TABLE branches (bid int PRIMARY KEY, bbalance int, filler char(88));
    CREATE TABLE history (tid int, bid int, aid int, delta int, mtime timestamp, filler char(22))";

/// Statements, each with the positions of its parameters among account, teller, branch and amount.
type Script = &'static [(&'static str, &'static [usize])];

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

pub(crate) struct Pgbench {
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

impl Pgbench {
    /// Creates so many accounts, tellers and branches, and a session for each caller.
    pub(crate) async fn prepare(
        db: &Client,
        texts: Script,
        rows: [usize; 3],
        callers: usize,
    ) -> Result<Self, Failure> {
        let (store, mut sessions, mut script) = (
            Rc::new(Store::connect(db, Default::default(), Default::default()).await?),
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
        let fill =
            ["accounts SELECT i, 1, 0, ''", "tellers SELECT i, 1, 0", "branches SELECT i, 0"]
                .iter()
                .zip(rows);
        let fill = fill.map(|(rest, rows)| {
            format!("; INSERT INTO {rest} FROM generate_series(0, {rows} - 1) i")
        });
        for statement in Statement::parse(&(TABLES.to_owned() + &String::from_iter(fill)))? {
            run(&mut sessions[0], Rc::new(statement), [].into_iter()).await?;
        }
        for &(text, positions) in texts {
            let mut statement = Statement::parse(text)?.remove(0);
            sessions[0].prepare(&mut statement, &[]).await?;
            script.push((Rc::new(statement), positions));
        }
        Ok(Self { sessions: sessions.into_iter().map(RefCell::new).collect(), script })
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
