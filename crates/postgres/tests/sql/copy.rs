//! The binary format of `COPY`, and the encodings of clients.

use std::iter::from_fn;

use crate::support::{Wire, server};

/// Returns the bodies of the messages with a tag that a query gets.
fn bodies(wire: &mut Wire, query: &[u8], wanted: u8) -> Vec<Vec<u8>> {
    wire.send(b"Q", &[query, b"\0"].concat());
    let messages = from_fn(|| wire.receive_bytes().filter(|(tag, _)| *tag != b'Z'));
    messages.filter(|(tag, _)| *tag == wanted).map(|(_, body)| body).collect()
}

fn copy_in(wire: &mut Wire, options: &str, data: &[u8]) -> String {
    wire.begin(&format!("COPY t FROM STDIN {options}"));
    data.iter().for_each(|byte| wire.send(b"d", &[*byte]));
    wire.send(b"c", b"");
    wire.end()
}

fn with_rows() -> (Wire, Vec<Vec<u8>>) {
    let mut wire = Wire::connect(server(), "postgres");
    wire.ask("CREATE TABLE t (id int PRIMARY KEY, v varchar(3), a numeric[])");
    wire.ask("INSERT INTO t VALUES (1, 'é', '{1.50,NULL}'), (2, NULL, NULL), (3, '', '{}')");
    let messages = bodies(&mut wire, b"COPY t TO STDOUT (FORMAT binary)", b'd');
    (wire, messages)
}

#[test]
fn binary_rows_return_unchanged_in_batches_of_any_size() {
    let (mut wire, messages) = with_rows();
    assert!(messages[0].starts_with(b"PGCOPY\n\xff\r\n\0\0\0\0\0\0\0\0\0\0\x03"));
    assert_eq!((messages.len(), &messages[3][..]), (4, &b"\xff\xff"[..]));
    let rows = wire.ask("TABLE t");
    for batch_rows in 0..5 {
        wire.ask(&format!("TRUNCATE t; SET palisade.copy_batch_rows = {batch_rows}"));
        assert_eq!(copy_in(&mut wire, "BINARY", &messages.concat()), "COPY 3");
        assert_eq!(wire.ask("TABLE t"), rows);
    }
}

#[test]
fn binary_data_that_is_cut_or_changed_is_refused_or_read() {
    let (mut wire, messages) = with_rows();
    let data = messages.concat();
    for batch_rows in [0, 2] {
        wire.ask(&format!("SET palisade.copy_batch_rows = {batch_rows}"));
        for position in 0..data.len() {
            let mut changed = data.clone();
            changed[position] ^= 0x81;
            for data in [&data[..position], &changed] {
                wire.ask("DELETE FROM t");
                let answer = copy_in(&mut wire, "BINARY", data);
                let is_expected = ["COPY ", "22", "23", "08P01", "42804", "0A000", "54000"];
                assert!(is_expected.iter().any(|start| answer.starts_with(start)), "{answer}");
            }
        }
        wire.ask("DELETE FROM t");
        assert_eq!(copy_in(&mut wire, "BINARY", &data[..messages[0].len() - 1]), "22P04");
    }
}

#[test]
fn client_sends_and_receives_its_encoding() {
    let mut wire = Wire::connect(server(), "postgres");
    wire.ask("CREATE TABLE t (v text); SET client_encoding = 'windows-1252'");
    assert_eq!(wire.ask("SHOW client_encoding"), "WIN1252");
    bodies(&mut wire, b"INSERT INTO t VALUES ('\x80')", b'C');
    assert_eq!(copy_in(&mut wire, "", b"\xe9\n"), "COPY 1");
    assert_eq!(copy_in(&mut wire, "(ENCODING 'koi8-r')", b"\xd6\n"), "COPY 1");
    assert_eq!(wire.ask("SELECT ascii(v) FROM t"), "8364 233 1078");

    let first = [b"\0\x01\0\0\0\x01\x80"];
    assert_eq!(bodies(&mut wire, b"TABLE t LIMIT 1", b'D'), first);
    assert_eq!(bodies(&mut wire, b"BEGIN; DECLARE c CURSOR FOR TABLE t; FETCH c", b'D'), first);
    assert_eq!(
        bodies(&mut wire, b"COPY (TABLE t LIMIT 2) TO STDOUT", b'd'),
        [b"\x80\n", b"\xe9\n"]
    );
    assert!(bodies(&mut wire, b"SELECT 1 AS \"\xe9\"", b'T')[0].starts_with(b"\0\x01\xe9\0"));
    assert_eq!(wire.ask("TABLE t"), "22P05");
}

#[test]
fn binary_data_is_not_read_as_a_new_type_of_its_column() {
    let port = server();
    let [mut wire, mut other] = [(); 2].map(|()| Wire::connect(port, "postgres"));
    wire.ask("CREATE TABLE t (a int); SET palisade.copy_batch_rows = 1");
    let messages = bodies(&mut wire, b"COPY (VALUES (1), (2)) TO STDOUT BINARY", b'd');
    wire.begin("COPY t FROM STDIN BINARY");
    wire.send(b"d", &messages[0]);
    while other.ask("TABLE t") != "1" {}
    assert_eq!(other.ask("ALTER TABLE t ALTER a TYPE real"), "ALTER TABLE");
    wire.send(b"d", &messages[1..].concat());
    wire.send(b"c", b"");
    assert_eq!([wire.end(), other.ask("TABLE t")], ["40001", "1"]);
}
