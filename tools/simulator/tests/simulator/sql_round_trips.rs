//! The round trips of the transactions of benchmarks, on links that delay each message by 5 ms.
//!
//! `--nocapture` shows the report. A commit counts as one round trip, although the leader also
//! waits for one to its followers.

use std::{future::pending, rc::Rc};

use bytes::Bytes;
use palisade_replication::Planted;
use palisade_simulator::{Parameters, Trace, World};
use palisade_sql::{
    Admission, Error, Header, Output, Portal, Session, Settings, Shared, Statement, Store,
};
use palisade_wire::Mode;

use crate::support::{
    SECOND_US,
    driver::{Counts, Driver},
};

const DELAY_US: u64 = 5_000;

/// The runs of a transaction before it is counted. They make its advisory lock busy, and are too
/// few for a read lease.
const WARM_UP_RUNS: u32 = 8;

/// The fastest of these runs counts. Once a second, one also looks at the counter of a table's
/// keys.
const COUNTED_RUNS: u32 = 2;

macro_rules! tpcc_text {
    ($($name:literal),+) => {
        concat!($(include_str!(concat!("../../../tpcc/src/sql/texts/", $name, ".sql"))),+)
    };
}

/// One warehouse with 100 customers and 30 orders in each district.
const TPCC_ROWS: &str = "
    CREATE VIEW districts AS SELECT generate_series(1, 10) AS d;
    CREATE VIEW customers AS SELECT d, generate_series(1, 100) AS c FROM districts;
    INSERT INTO warehouse (w, name, tax) VALUES (1, 'w', 1);
    INSERT INTO warehouse_ytd VALUES (1, 0);
    INSERT INTO district (w, d, name, tax) SELECT 1, d, 'd', 1 FROM districts;
    INSERT INTO district_ytd SELECT 1, d, 0 FROM districts;
    INSERT INTO next_order SELECT 1, d, 31 FROM districts;
    INSERT INTO customer (w, d, c, first, last, credit)
        SELECT 1, d, c, 'first' || c, 'last' || c % 33, 'BC' FROM customers;
    INSERT INTO account SELECT 1, d, c, 0, 0, 0, 0 FROM customers;
    INSERT INTO customer_data SELECT 1, d, c, '' FROM customers;
    INSERT INTO orders (w, d, o, c) SELECT 1, d, c, c FROM customers WHERE c <= 30;
    INSERT INTO new_order SELECT w, d, o FROM orders;
    INSERT INTO order_line (w, d, o, number, i, amount)
        SELECT w, d, o, n, o * 10 + n, 1 FROM orders, generate_series(1, 10) n;
    INSERT INTO item (i, price) SELECT generate_series(1, 2000), 1;
    INSERT INTO stock SELECT 1, i, 5, 0, 0, 0 FROM item;
    INSERT INTO stock_info (w, i) SELECT 1, i FROM item;
    INSERT INTO history (c) SELECT generate_series(1, 600);
    ANALYZE;
    SET enable_seqscan = off";

const PGBENCH_ROWS: &str = "
    CREATE TABLE accounts (id int PRIMARY KEY, balance int);
    CREATE TABLE tellers (id int PRIMARY KEY, balance int);
    CREATE TABLE branches (id int PRIMARY KEY, balance int);
    CREATE TABLE history (account int, delta int);
    INSERT INTO accounts SELECT generate_series(1, 100), 0;
    INSERT INTO history SELECT generate_series(1, 600);
    INSERT INTO tellers VALUES (1, 0);
    INSERT INTO branches VALUES (1, 0)";

const SYSBENCH_ROWS: &str = "
    CREATE TABLE sb (id serial PRIMARY KEY, k int NOT NULL, c char(120) NOT NULL);
    INSERT INTO sb SELECT i, i, i FROM generate_series(1, 2000) i;
    CREATE INDEX ON sb (k);
    ANALYZE";

const LOCK: &str = "SELECT pg_advisory_lock($1::int, $2::int)";
const UNLOCK: &str = "SELECT pg_advisory_unlock_all()";

/// Statements, each with the values of its parameters. Spaces divide those, and `-` is NULL.
type Script = Vec<(&'static str, String)>;

fn script<const N: usize>(statements: [(&'static str, &str); N]) -> Script {
    statements.into_iter().map(|(text, values)| (text, values.to_owned())).collect()
}

fn without_parameters(texts: &[&'static str]) -> Script {
    texts.iter().map(|text| (*text, String::new())).collect()
}

/// A client that drops its rows, with the statements that it has sent behind the present one.
struct Discard<'a>(&'a [Portal]);

impl Output for Discard<'_> {
    fn may_have_next_statement(&self) -> bool {
        !self.0.is_empty()
    }

    fn next_statements(&self) -> impl Iterator<Item = Portal> {
        self.0.iter().cloned()
    }

    async fn send(&mut self, _: Option<Header<'_>>, _: &[u8], _: u64) -> Result<bool, Error> {
        Ok(true)
    }
}

/// Runs a statement as the listener does. It must find a row.
async fn execute(session: &mut Session, portal: &Portal, behind: &[Portal]) {
    let tag =
        session.execute(portal, &mut Discard(behind), true, pending()).await.unwrap().tag.unwrap();
    assert!(!tag.ends_with(" 0"), "{}", portal.statement.text());
    session.sync(pending()).await.unwrap();
    session.release_locks().await;
}

/// A session of a cluster with one range for its tables.
struct Terminal {
    driver: Driver,
    session: Session,
    /// True if it sends all statements of a transaction at once.
    is_pipelining: bool,
}

impl Terminal {
    fn after(preparation: &str) -> Self {
        let quiet = Parameters::quiet(7, 3, 1, 1, Some(Mode::Raft));
        let parameters = Parameters { callers: 0, delay_us: DELAY_US, delay_tail_us: 0, ..quiet };
        let mut world = World::new(parameters, Trace::Off);
        world.run_for(2 * SECOND_US);
        let mut driver = Driver::new(world);
        let client = driver.client.clone();
        let store = driver.run(Store::connect(&client, Shared::default(), Planted::default()));
        let (store, settings) = (Rc::new(store.unwrap()), Settings::new("ada"));
        let open = Session::open(store.clone(), "postgres", settings, Admission::unconnected(1));
        let mut session = driver.run(open).unwrap();
        driver.spawn(async move { match store.keep_advisory_locks().await {} });
        for statement in Statement::parse(preparation).unwrap() {
            driver.run(execute(&mut session, &statement.into(), &[]));
        }
        Self { driver, session, is_pipelining: false }
    }

    fn prepare(&mut self, script: Script) -> Vec<Portal> {
        let prepare = |(text, values): (&str, String)| {
            let mut statement = Statement::parse(text).unwrap().remove(0);
            self.driver.run(self.session.prepare(&mut statement, &[])).unwrap();
            let value = |text: &str| ((text != "-").then(|| Bytes::from(text.to_owned())), false);
            Portal::new(Rc::new(statement), values.split_whitespace().map(value).collect())
        };
        script.into_iter().map(prepare).collect()
    }

    /// Returns the time and the counts of a transaction.
    fn run(&mut self, script: Script) -> (u64, Counts) {
        let portals = self.prepare(script);
        let began_us = self.driver.world.now_us() + Driver::PAUSE_US;
        let ((), counts) = self.driver.count(async {
            for (at, portal) in portals.iter().enumerate() {
                let behind = if self.is_pipelining { &portals[at + 1..] } else { &[] };
                execute(&mut self.session, portal, behind).await;
            }
        });
        (self.driver.world.now_us() - began_us, counts)
    }

    /// Runs a transaction several times, and reports its round trips.
    #[expect(clippy::print_stdout, reason = "a report")]
    fn round_trips(&mut self, name: &str, script_of_run: impl Fn(u32) -> Script) -> u32 {
        let runs = (0..WARM_UP_RUNS + COUNTED_RUNS).map(|run| self.run(script_of_run(run)));
        let counted = Vec::from_iter(runs).split_off(WARM_UP_RUNS as usize);
        let (took_us, Counts { round_trips, requests }) =
            counted.into_iter().min_by_key(|(took_us, _)| *took_us).unwrap();
        let took_ms = took_us / 1000;
        println!("{name:24} {round_trips:2} round trips {requests:3} requests {took_ms:4} ms");
        // The count must explain the time: no other wait may hide behind it.
        assert!(took_us < u64::from(round_trips + 2) * 2 * DELAY_US, "{name} takes {took_ms} ms");
        round_trips
    }
}

#[test]
fn transactions_of_pgbench_keep_their_round_trips() {
    const SELECT: &str = "SELECT balance FROM accounts WHERE id = 7";
    const INCREMENT: &str = "UPDATE accounts SET balance = balance + 1 WHERE id = 7";
    const TPCB: &[&str] = &[
        "BEGIN",
        INCREMENT,
        SELECT,
        "UPDATE tellers SET balance = balance + 1 WHERE id = 1",
        "UPDATE branches SET balance = balance + 1 WHERE id = 1",
        "INSERT INTO history VALUES (7, 1)",
        "END",
    ];
    let mut terminal = Terminal::after(PGBENCH_ROWS);
    let mut count = |name, texts| terminal.round_trips(name, |_| without_parameters(texts));
    let read_and_write = ["BEGIN", SELECT, "UPDATE accounts SET balance = 5 WHERE id = 7", "END"];
    let counts = [
        count("select by key", &[SELECT]),
        count("lone increment", &[INCREMENT]),
        count("SELECT, UPDATE, commit", &read_and_write),
        count("TPC-B", TPCB),
    ];
    assert_eq!(counts, [1, 1, 3, 5]);
}

#[test]
fn pipelined_statements_share_their_round_trips() {
    let mut terminal = Terminal::after(&format!(
        "{PGBENCH_ROWS}; CREATE TABLE users (id int PRIMARY KEY, name text UNIQUE, at timestamp)"
    ));
    terminal.is_pipelining = true;
    let mut count = |name, text: &'static str, values: fn(u32, u32) -> String| {
        terminal.round_trips(name, |run| {
            let batch = (1..=100).map(|number| (text, values(run, number)));
            [script([("BEGIN", "")]), batch.collect(), script([("COMMIT", "")])].concat()
        })
    };
    let (id, new_id) =
        (|_: u32, id: u32| id.to_string(), |run: u32, id: u32| (100 * run + id).to_string());
    let counts = [
        count("100 selects", "SELECT balance FROM accounts WHERE id = $1", id),
        count("100 updates", "UPDATE accounts SET balance = 0 WHERE id = $1", id),
        count("one row 100 times", "SELECT FROM accounts WHERE id = $1 FOR UPDATE", |_, _| {
            "7".into()
        }),
        count("100 inserts", "INSERT INTO users VALUES ($1::int, $1::text, now())", new_id),
        count("100 deletes", "DELETE FROM users WHERE id = $1", new_id),
    ];
    assert_eq!(counts, [1, 2, 2, 2, 2]);
}

#[test]
fn transaction_of_sysbench_keeps_its_round_trips() {
    let transaction = |run: u32| {
        let mut all = without_parameters(&["BEGIN"]);
        let point = |at: u32| ("SELECT c FROM sb WHERE id = $1", (100 * at + run + 1).to_string());
        all.extend((0..10).map(point));
        all.extend(script([
            ("SELECT c FROM sb WHERE id BETWEEN $1 AND $2", "1001 1100"),
            ("SELECT sum(k) FROM sb WHERE id BETWEEN $1 AND $2", "1101 1200"),
            ("SELECT c FROM sb WHERE id BETWEEN $1 AND $2 ORDER BY c", "1201 1300"),
            ("SELECT DISTINCT c FROM sb WHERE id BETWEEN $1 AND $2 ORDER BY c", "1301 1400"),
            ("UPDATE sb SET k = k + 1 WHERE id = $1", "1500"),
            ("UPDATE sb SET c = $1 WHERE id = $2", "new 1600"),
            ("DELETE FROM sb WHERE id = $1", "1700"),
            ("INSERT INTO sb VALUES ($1, $2, $3)", "1700 7 new"),
            ("COMMIT", ""),
        ]));
        all
    };
    assert_eq!(Terminal::after(SYSBENCH_ROWS).round_trips("oltp_read_write", transaction), 20);
}

#[test]
fn transactions_of_tpcc_keep_their_round_trips() {
    const ONES: &str = "{1,1,1,1,1}";
    const ITEMS: &str = "{100,400,700,1000,1300}";
    let new_order = |run: u32| {
        let order =
            format!("1 1 {} 7 2027-01-01 5 t {ITEMS} {ONES} {ONES} {ONES} {ONES}", 31 + run);
        script([
            (LOCK, "1 1"),
            ("BEGIN", ""),
            (tpcc_text!("order_header"), "1 1 7"),
            (tpcc_text!("offers"), &format!("1 {ONES} {ITEMS}")),
            (tpcc_text!("update_stock"), &format!("{ONES} {ITEMS} {ONES} {ONES} {ONES} {ONES}")),
            (tpcc_text!("insert_order"), &order),
            ("COMMIT", ""),
            (UNLOCK, ""),
        ])
    };
    let payment = |customer: &str| {
        let values = format!("1 2 {customer} 1 2 500 2027-01-01 note");
        script([(LOCK, "1 0"), (tpcc_text!("customer", "payment"), &values), (UNLOCK, "")])
    };
    let delivery = |run: u32| {
        let values = format!("1 3 2027-01-01 {{{}}}", vec![run.to_string(); 10].join(","));
        script([(LOCK, "1 -1"), (tpcc_text!("delivery"), &values), (UNLOCK, "")])
    };
    let query = |text, values| script([("BEGIN READ ONLY", ""), (text, values), ("COMMIT", "")]);
    let mut terminal = Terminal::after(&[tpcc_text!("tables", "indexes"), TPCC_ROWS].concat());
    let order_status = tpcc_text!("customer", "order_status");
    let counts = [
        terminal.round_trips("New-Order", new_order),
        terminal.round_trips("Payment by id", |_| payment("7 -")),
        terminal.round_trips("Payment by name", |_| payment("- last7")),
        terminal.round_trips("Order-Status", |_| query(order_status, "1 2 7 -")),
        terminal.round_trips("Delivery", delivery),
        terminal.round_trips("Stock-Level", |_| query(tpcc_text!("stock_level"), "1 2 10")),
    ];
    assert_eq!(counts, [5, 4, 6, 7, 6, 4]);
}
