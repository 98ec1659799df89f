//! The round trips and the requests of statements, as the router of production sends them.

use std::{future::pending, rc::Rc};

use palisade_replication::Planted;
use palisade_simulator::{Parameters, Trace, World};
use palisade_sql::{Admission, Error, Header, Output, Session, Settings, Shared, Statement, Store};
use palisade_wire::Mode;

use crate::support::{
    SECOND_US,
    driver::{Counts, Driver},
};

/// Counts the rows of a result.
struct Rows(u64);

impl Output for Rows {
    async fn send(&mut self, _: Option<Header<'_>>, _: &[u8], rows: u64) -> Result<bool, Error> {
        self.0 += rows;
        Ok(true)
    }
}

/// Runs a statement as the listener does, and returns the number of its rows.
async fn execute(session: &mut Session, text: &str) -> u64 {
    let (portal, mut rows) = (Statement::parse(text).unwrap().remove(0).into(), Rows(0));
    session.execute(&portal, &mut rows, true, pending()).await.unwrap();
    session.sync(pending()).await.unwrap();
    rows.0
}

/// Returns a session of a database in one range, with 2,000 parents that have three children each.
fn family() -> (Driver, Session) {
    let parameters = Parameters { callers: 0, ..Parameters::quiet(7, 3, 1, 1, Some(Mode::Raft)) };
    let mut world = World::new(parameters, Trace::Off);
    world.run_for(2 * SECOND_US);
    let mut driver = Driver::new(world);
    let client = driver.client.clone();
    let session = driver.run(async {
        let store = Store::connect(&client, Shared::default(), Planted::default()).await.unwrap();
        let (settings, admission) = (Settings::new("ada"), Admission::unconnected(1));
        let mut session =
            Session::open(Rc::new(store), "postgres", settings, admission).await.unwrap();
        for text in [
            "CREATE TABLE parents (id int PRIMARY KEY, name text UNIQUE, age int)",
            "CREATE TABLE children (id int PRIMARY KEY, parent int, age int)",
            "CREATE INDEX ON children (parent)",
            "CREATE TABLE log (id int PRIMARY KEY)",
            "INSERT INTO parents SELECT i, 'p' || i, i FROM generate_series(0, 1999) i",
            "INSERT INTO children SELECT i, i % 2000, i FROM generate_series(1, 6000) i",
            "ANALYZE",
        ] {
            execute(&mut session, text).await;
        }
        session
    });
    (driver, session)
}

fn children_of_100_parents() -> String {
    let parents = Vec::from_iter((0..100).map(|parent| (parent * 7).to_string()));
    format!("SELECT * FROM children WHERE parent IN ({})", parents.join(", "))
}

const BY_KEY: &str = "SELECT * FROM parents WHERE id = 7";
const BY_INDEX: &str = "SELECT * FROM children WHERE parent = 7";
const BY_UNIQUE_INDEX: &str = "SELECT * FROM parents WHERE name = 'p7'";
const SUBQUERY: &str =
    "SELECT (SELECT max(age) FROM children WHERE parent = parents.id) FROM parents WHERE id < 100";

fn counts(round_trips: u32, requests: u64) -> Counts {
    Counts { round_trips, requests }
}

/// No table is used so often that it would get a read lease, so each statement reads its guards.
#[test]
fn queries_keep_their_counts_without_read_leases() {
    let (mut driver, mut session) = family();
    for (query, expected) in [
        (BY_KEY, (1, counts(1, 2))),
        (BY_INDEX, (3, counts(2, 2))),
        (BY_UNIQUE_INDEX, (1, counts(2, 2))),
        (&children_of_100_parents(), (300, counts(2, 2))),
        (SUBQUERY, (100, counts(3, 3))),
    ] {
        // The first run may load the catalog and the statistics.
        driver.run(execute(&mut session, query));
        assert_eq!(driver.count(execute(&mut session, query)), expected, "{query}");
    }
}

#[test]
fn queries_keep_their_counts_in_a_transaction_that_has_written() {
    let (mut driver, mut session) = family();
    for (query, expected) in [
        (BY_KEY, (1, counts(1, 1))),
        (BY_INDEX, (3, counts(2, 2))),
        (&children_of_100_parents(), (300, counts(2, 2))),
        (SUBQUERY, (100, counts(3, 3))),
    ] {
        for text in [query, "BEGIN", "INSERT INTO log VALUES (1)"] {
            driver.run(execute(&mut session, text));
        }
        assert_eq!(driver.count(execute(&mut session, query)), expected, "{query}");
        driver.run(execute(&mut session, "ROLLBACK"));
    }
}
