//! The queries of TPC-H against the recorded answers of PostgreSQL.

use std::fs;

use palisade_tpch::{QUERIES, TABLES, chunks, query};

use crate::{
    answers::{data, postgres},
    support::{Wire, server},
};

/// That of the recorded answers.
const SCALE: f64 = 0.01;

/// Returns a connection to a new database with the tables.
fn loaded(port: u16) -> Wire {
    let mut wire = Wire::fresh(port, "tpch");
    assert_eq!(wire.ask(TABLES), "CREATE INDEX");
    for chunk in chunks(SCALE) {
        wire.begin(&chunk.statement());
        wire.send(b"d", chunk.lines.as_bytes());
        wire.send(b"c", b"");
        assert_eq!(wire.end(), format!("COPY {}", chunk.lines.lines().count()));
    }
    assert_eq!(wire.ask("ANALYZE"), "ANALYZE");
    wire
}

/// Returns the number of the rows of a query, and a checksum of its whole answer.
fn digest(wire: &mut Wire, number: usize) -> String {
    let answer = wire.answer(&query(number));
    let tag = answer.split(" ; ").find(|part| part.starts_with("SELECT ")).unwrap_or(&answer);
    format!("{number}: {tag} {:08x}\n", crc32fast::hash(answer.as_bytes()))
}

fn digests(port: u16) -> String {
    let mut wire = loaded(port);
    QUERIES.map(|number| digest(&mut wire, number)).collect()
}

#[test]
fn queries_have_the_recorded_answers() {
    assert_eq!(digests(server()), fs::read_to_string(data("tpch.txt")).unwrap());
}

#[test]
#[ignore = "needs PostgreSQL"]
fn record() {
    fs::write(data("tpch.txt"), digests(postgres())).unwrap();
}
