//! Isolation, replay, and changes of the catalog beside other transactions.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::SeqCst};

use palisade_base::Planted;
use palisade_sql::Fault;

use crate::support::{Wire, server, server_of, server_with};

/// Runs lines such as `a: SELECT 1 => 1` on connections `a`, `b` and `c`. A line that ends in `&`
/// waits for a lock, and `a: => 1` takes its answer. Returns the first line with another answer.
fn run(port: u16, script: &str) -> Option<String> {
    drop(Wire::fresh(port, "script"));
    let mut wires = [(); 3].map(|()| Wire::connect(port, "script"));
    wires[2]
        .ask("CREATE TABLE t (id int PRIMARY KEY, v int); INSERT INTO t VALUES (1, 10), (2, 20)");
    script
        .lines()
        .map(str::trim)
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
        .find_map(|line| {
            let (wire, (query, expected)) = (
                &mut wires[usize::from(line.as_bytes()[0] - b'a')],
                line[2..].split_once("=>").unwrap_or((&line[2..], "")),
            );
            if !query.trim().is_empty() {
                wire.begin(query.trim_end_matches('&'));
            }
            let answer = (!query.ends_with('&')).then(|| wire.end())?;
            let is_error = answer.len() == 5
                && answer.starts_with(char::is_numeric)
                && !answer.contains(['|', ' ']);
            (if expected.is_empty() {
                is_error
            } else {
                answer != expected.trim().replace("none", "")
            })
            .then(|| format!("{line}, but it is {answer}"))
        })
}

fn scripts() -> impl Iterator<Item = &'static str> {
    include_str!("scripts.txt").split("\n\n").skip(1)
}

#[test]
fn scripts_have_their_answers() {
    let port = server();
    assert_eq!(
        Vec::from_iter(
            scripts().filter_map(|script| Some((script.lines().next(), run(port, script)?)))
        ),
        []
    );
}

#[test]
fn scripts_catch_planted_faults() {
    for (fault, title) in [
        (Fault::UncheckedGuard, "# A new index"),
        (Fault::IgnoredDigest, "# P4"),
        (Fault::WriteWithoutReplay, "# G2-item"),
        (Fault::UncheckedParent, "# A child waits"),
    ] {
        let script = scripts().find(|it| it.starts_with(title)).unwrap();
        assert!(run(server_with(Planted::new(fault)).0, script).is_some(), "{fault:?}");
    }
}

#[test]
fn conflicts_that_no_client_has_seen_are_retried() {
    let port = server();
    let mut wire = Wire::connect(port, "postgres");
    wire.ask(
        "CREATE TABLE t (id int PRIMARY KEY, v int); INSERT INTO t VALUES (0, 0), (1, 0); \
        CREATE TABLE log (id serial, r float8)",
    );
    std::thread::scope(|scope| {
        for client in 0..6 {
            scope.spawn(move || {
                let mut wire = Wire::connect(port, "postgres");
                let update =
                    |id| format!("UPDATE t SET v = v + 1 WHERE id = {}", (client + id) % 2);
                for _ in 0..40 {
                    wire.ask("BEGIN");
                    let inserted =
                        wire.ask("INSERT INTO log (r) VALUES (random()) RETURNING id, r");
                    assert_eq!([0, 1].map(|id| wire.ask(&update(id))), ["UPDATE 1"; 2]);
                    assert_eq!(wire.ask("COMMIT"), "COMMIT");
                    assert_eq!(wire.ask("SELECT * FROM log WHERE id = lastval()"), inserted);
                }
            });
        }
    });
    assert_eq!(wire.ask("SELECT v FROM t"), "240 240");
    assert_eq!(wire.ask("SELECT count(*), max(id) FROM log"), "240|240");
}

#[test]
fn error_does_not_rest_on_a_lock_that_is_lost_in_another_range() {
    // This lies between the rows and the index of the script's second table.
    let split = [palisade_wire::SQL_PREFIX, b"\x22\xe2\x40\x02\x22"].concat();
    let client = palisade::DatabaseBuilder::new().split_keys([split]).open_memory().unwrap();
    let script = "
        a: CREATE TABLE u (id int PRIMARY KEY, twin int UNIQUE)
        a: BEGIN; SELECT FROM u WHERE twin = 1 FOR UPDATE
        b: INSERT INTO u VALUES (1, 1) ON CONFLICT (id) DO NOTHING &
        a: SELECT pg_sleep(0.2); INSERT INTO u VALUES (1, 1); COMMIT
        b: => INSERT 0 0";
    assert_eq!(run(server_of(&client, Planted::default()), script), None);
}

/// Each thread always has a waiting session, so it could pass the lock on for ever.
#[test]
fn busy_advisory_lock_has_one_holder_and_reaches_each_session() {
    let (port, is_held, unserved) = (server(), AtomicBool::new(false), AtomicU32::new(6));
    let overlaps = AtomicU32::new(0);
    let contend = || {
        let mut wire = Wire::connect(port, "postgres");
        for round in (0..).take_while(|_| unserved.load(SeqCst) > 0) {
            assert_eq!(wire.ask("SELECT 1 FROM pg_advisory_lock(1)"), "1");
            let was_held = is_held.swap(true, SeqCst);
            wire.ask("SELECT pg_sleep(0.005)");
            is_held.store(false, SeqCst);
            assert_eq!(wire.ask("SELECT pg_advisory_unlock(1)"), "t");
            unserved.fetch_sub((round == 20).into(), SeqCst);
            overlaps.fetch_add(was_held.into(), SeqCst);
        }
    };
    std::thread::scope(|scope| (0..6).for_each(|_| _ = scope.spawn(contend)));
    assert_eq!(overlaps.load(SeqCst), 0);
    assert_eq!(Wire::connect(port, "postgres").ask("SELECT pg_try_advisory_lock(1)"), "t");
}

#[test]
fn waiter_whose_lease_ends_gets_the_advisory_lock_and_leaves_no_key() {
    let (port, client) = server_with(Planted::default());
    let [mut holder, mut waiter] = [(); 2].map(|()| Wire::connect(port, "postgres"));
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let prefix = [palisade_wire::SQL_PREFIX, b"\x21\x20\x22"].concat();
    let queues = || runtime.block_on(client.scan_prefix(&prefix).all()).unwrap();
    holder.ask("SELECT pg_advisory_lock(1)");
    waiter.begin("SELECT 1 FROM pg_advisory_lock(1)");
    let mut second =
        std::iter::repeat_with(|| palisade::LeaseId::from_bytes(&queues()[0].value[16..]))
            .flatten();
    runtime.block_on(client.revoke_lease(second.next().unwrap())).unwrap();
    holder.ask("SELECT pg_advisory_unlock_all()");
    assert_eq!(waiter.end(), "1");
    assert_eq!(holder.ask("SET statement_timeout = 50; SELECT pg_advisory_lock(1)"), "57014");
    waiter.ask("SELECT pg_advisory_unlock_all()");
    assert_eq!(queues(), []);
}
