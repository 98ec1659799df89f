//! The parts that a call passes, each alone, and whole calls of a database in memory. None uses a
//! socket or a disk.

mod embedded;
mod encodings;
mod replication;
mod router;
#[path = "../settings.rs"]
mod settings;
mod sstables;
mod store;
mod threads;

use bytes::Bytes;

const VALUE: Bytes = Bytes::from_static(&[7; 256]);

/// Returns a key. The keys have the order of their numbers.
fn key(number: u64) -> Bytes {
    format!("key{number:010}").into()
}

/// Returns a source of these keys. It repeats them in a fixed, scattered order.
fn scattered(keys: impl Iterator<Item = Bytes>) -> impl FnMut() -> Bytes {
    let mut keys: Vec<_> = keys.collect();
    fastrand::Rng::with_seed(1).shuffle(&mut keys);
    let mut positions = (0..keys.len()).cycle();
    move || keys[positions.next().expect("there are keys")].clone()
}

fn main() {
    let criterion = &mut settings::criterion().configure_from_args();
    encodings::frames(criterion);
    encodings::typed_keys(criterion);
    encodings::encryption(criterion);
    router::calls(criterion);
    replication::appends(criterion);
    sstables::writes(criterion);
    sstables::compaction(criterion);
    sstables::reads(criterion);
    threads::queues(criterion);
    embedded::reads(criterion);
    embedded::commits(criterion);
    criterion.final_summary();
}
