//! What an idle snapshot or watch costs a writer, at one and ten times the size, in an embedded
//! database with the default options. A run takes seconds, so the cases are interleaved.
#![allow(clippy::print_stdout, clippy::disallowed_methods, reason = "a benchmark")]

use std::{ops::Range, time::Instant};

use palisade::{BlockingClient, Commit, DatabaseBuilder};

const ROUNDS: usize = 5;
const VALUE_BYTES: usize = 1_000;
const BATCH_ROWS: usize = 500;

/// Rows that exist before the reader begins.
const FIRST_ROWS: usize = 100_000;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Reader {
    None,
    Snapshot,
    Watch,
}

const READERS: [Reader; 3] = [Reader::None, Reader::Snapshot, Reader::Watch];

/// Returns the key of a row.
type KeyOf = fn(usize) -> String;

const ORDERS: [(&str, KeyOf); 2] = [
    ("ascending", |row| format!("user/{row:010}")),
    ("scattered", |row| format!("user/{}", (row as u32).wrapping_mul(2_654_435_761))),
];

fn insert(client: &BlockingClient, rows: Range<usize>, key_of: KeyOf) {
    for first in rows.step_by(BATCH_ROWS) {
        let put = |commit: Commit, row| commit.put(key_of(row), vec![row as u8; VALUE_BYTES]);
        let commit = (first..first + BATCH_ROWS).fold(Commit::new(), put);
        client.commit(commit).expect("the disk has room");
    }
}

/// Inserts rows beside a reader, which must still work afterwards. Returns megabytes a second.
fn run(reader: Reader, rows: usize, key_of: KeyOf) -> f64 {
    let directory = tempfile::tempdir().expect("a directory can be created");
    let path = directory.path().join("db");
    let client = DatabaseBuilder::new().open_directory(path);
    let client = BlockingClient::from(client.expect("the directory is usable"));
    insert(&client, 0..FIRST_ROWS, key_of);
    let snapshot = (reader == Reader::Snapshot).then(|| client.snapshot());
    snapshot.iter().for_each(|it| assert!(it.get(key_of(0)).expect("it is new").is_some()));
    let watch = (reader == Reader::Watch).then(|| client.watch(..).expect("the database is open"));

    let start = Instant::now();
    insert(&client, FIRST_ROWS..FIRST_ROWS + rows, key_of);
    let rate = (rows * VALUE_BYTES) as f64 / 1e6 / start.elapsed().as_secs_f64();

    if let Some(snapshot) = snapshot {
        let found = snapshot.scan_prefix("user/").all().expect("the snapshot is open");
        assert_eq!(found.len(), FIRST_ROWS);
    }
    if let Some(mut watch) = watch {
        assert!(watch.next_changes().expect("the watch is open").len() >= BATCH_ROWS);
    }
    rate
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

/// An argument selects the cases whose names contain it.
fn main() {
    let filter = std::env::args().skip(1).find(|it| !it.starts_with('-')).unwrap_or_default();
    for (order, key_of) in ORDERS {
        for rows in [300_000, 3_000_000] {
            let name = format!("{order} keys, {} MB", rows * VALUE_BYTES / 1_000_000);
            if !name.contains(&filter) {
                continue;
            }
            let rounds = [(); ROUNDS].map(|()| {
                let rates = READERS.map(|reader| run(reader, rows, key_of));
                println!("{name}: {rates:.0?} MB/s beside {READERS:?}");
                rates
            });
            let [snapshot, watch] = [1, 2].map(|at| median(rounds.map(|it| it[at] / it[0]).into()));
            println!("{name}: {snapshot:.2} beside a snapshot, {watch:.2} beside a watch");
        }
    }
}
