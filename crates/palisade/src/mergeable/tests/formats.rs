//! The stored bytes, which later releases must still read.

use fastrand::Rng;
use palisade_client::Bytes;

use super::{database, replica_in, rows, updated};
use crate::mergeable::{
    Document, Error, Update,
    encoding::{decode, encode},
    stage::Stage,
};

const ENCODED: &[u8] = b"\x01\
    \x02\0\0\0\0\0\0\0\x07\0\0\0\0\0\0\0\x11\0\0\0\0\0\0\0\x09\0\0\0\0\0\0\0\x13\
    \x04\
    \0\0\x08\xff\xff\xff\xff\xff\xff\xff\xfe\0\0\0\0\0\0\0\0\x10\
    \0\x01\x01r\0\0\0\0\0\0\0\0\x11\
    \0\x02\x01m\x01\0\0\0\0\0\0\0\x12\
    \x01\x01f\x03\x01e\x01\0\0\0\0\0\0\0\x13";

fn example() -> Document {
    let first = updated(&Document::default(), 7, 16, &Update::increment(-2).and(Update::set("r")));
    updated(&first, 9, 0, &Update::set_multi("m").and(Update::insert("e").at(["f"])))
}

#[test]
fn stored_bytes_are_pinned() {
    assert_eq!(encode(&example()), ENCODED);
    assert_eq!(Stage { id: *b"12345678", is_published: true }.encode(), b"\x01\x0112345678"[..]);

    let replica = replica_in(&database());
    palisade_client::block_on(replica.store.merge(&[("user/42".into(), example())])).unwrap();
    let row = |key: &'static [u8], value: &'static [u8]| (Bytes::from(key), Bytes::from(value));
    let digest = b"\xff\xff\xcb\xc5\xef\xc5\x42\x0a";
    assert_eq!(rows(&replica, 'd'), [row(b"app\0duser/42", ENCODED)]);
    assert_eq!(rows(&replica, 'h'), [row(b"app\0h\xff\x93user/42", digest)]);
    let nodes: [&[u8]; 3] = [b"app\0t\0\x00\xff", b"app\0t\x01\x0f\xf9", b"app\0t\x02\xff\x93"];
    assert_eq!(rows(&replica, 't'), nodes.map(|key| row(key, digest)));
    let id = &rows(&replica, 'i')[0].1;
    assert_eq!((id[0], id.len()), (1, 9));
}

#[test]
fn decoder_accepts_only_canonical_bytes() {
    let (rng, mut accepted) = (&mut Rng::with_seed(1), 0);
    for _ in 0..10_000 {
        let mut bytes = ENCODED.to_vec();
        for _ in 0..rng.u8(1..3) {
            let at = rng.usize(..bytes.len());
            let byte = if rng.bool() { rng.u8(..5) } else { rng.u8(..) };
            match rng.u8(..8) {
                0 => bytes.truncate(at + 1),
                1 => bytes.insert(at, byte),
                2 => drop(bytes.splice(at..=at, [bytes[at] | 0x80, 0])),
                _ => bytes[at] = byte,
            }
        }
        let bytes = Bytes::from(bytes);
        if let Ok(document) = decode(&"row".into(), Some(&bytes)) {
            assert_eq!(encode(&document), bytes);
            accepted += 1;
        }
    }
    assert!((500..5_000).contains(&accepted), "{accepted}");
}

#[test]
fn foreign_rows_are_named_and_left_alone() {
    for row in ["app\0dkey", "app\0i", "app\0p"] {
        let database = database();
        database.put(row, "\x02 of a later release").unwrap();
        let result = replica_in(&database).update("key", Update::clear());
        assert_eq!(result, Err(Error::InvalidRow { row: row.into() }));
        assert_eq!(database.get(row).unwrap().unwrap().value, "\x02 of a later release");
    }
}
