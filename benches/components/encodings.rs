//! Frames, typed keys and encrypted pages.

use std::hint::black_box;

use criterion::{Criterion, Throughput};
use palisade::{Key, KeyFor};
use palisade_clock::Timestamp;
use palisade_encryption::{Cipher, EncryptionKey, TRAILER_BYTES};
use palisade_wire::{
    Basis, Commit, CommitRequest, Decode, Encode, FrameDecoder, FrameKind, Operation, Outcome,
    RangeId, Request, Response, SessionId, TxnId, decode_exact, write_frame,
};

use crate::{VALUE, key};

const PAGE_BYTES: usize = 4_096;

pub(crate) fn frames(criterion: &mut Criterion) {
    for (name, rows) in [("put", 1), ("commit of 100 rows", 100)] {
        let request = CommitRequest {
            txn: TxnId { session: SessionId(1), sequence: 2 },
            settled_below: 1,
            expires_ts: Timestamp::from_physical_us(1_000_000),
            commit: (0..rows).fold(Commit::new(), |commit, row| commit.put(key(row), VALUE)),
        };
        let commit = Operation::Commit { range: RangeId(1), request, claim: None };
        round_trip(criterion, name, FrameKind::Request, &Request::new(1, commit));
    }
    let version_ts = Timestamp::from_physical_us(1_000_000);
    let outcome = Outcome::Value { basis: Basis::Latest, version_ts, value: Some(VALUE) };
    round_trip(criterion, "value", FrameKind::Response, &Response { request_id: 1, outcome });
}

fn round_trip<M>(criterion: &mut Criterion, name: &str, kind: FrameKind, message: &M)
where
    M: Encode + Decode + PartialEq,
{
    let mut stream = FrameDecoder::for_handshake();
    stream.end_handshake();
    let mut pass = || {
        write_frame(stream.buffer(), kind, |out| black_box(message).encode(out));
        let frame = stream.next_frame().expect("the frame is valid").expect("the frame is whole");
        decode_exact::<M>(frame.payload).expect("the message is valid")
    };
    assert!(pass() == *message);
    criterion.bench_function(&format!("wire/{name}, framed and decoded"), |it| it.iter(&mut pass));
}

pub(crate) fn typed_keys(criterion: &mut Criterion) {
    type OrderKey = (u32, String, i64);
    let key: OrderKey = (7, "ann@example.org".to_owned(), -42);
    let encode = || {
        let mut bytes = Vec::new();
        KeyFor::<OrderKey>::encode(black_box(&key), &mut bytes);
        bytes
    };
    let bytes = encode();
    let decode = || <OrderKey as Key>::decode(&mut black_box(&bytes[..]));
    assert_eq!(decode().as_ref(), Some(&key));
    criterion.bench_function("typed keys/encode a tuple", |bencher| bencher.iter(encode));
    criterion.bench_function("typed keys/decode a tuple", |bencher| bencher.iter(decode));
}

pub(crate) fn encryption(criterion: &mut Criterion) {
    let cipher = Cipher::new(&EncryptionKey::from_bytes([1; 32]));
    let mut encryptor = cipher.encryptor().expect("the system has entropy");
    let mut page = [7; PAGE_BYTES];
    let mut group = criterion.benchmark_group("encryption");
    group.throughput(Throughput::Bytes(PAGE_BYTES as u64));
    group.bench_function("page, encrypted and decrypted", |bencher| {
        bencher.iter(|| {
            encryptor.encrypt(b"page", &mut page);
            assert!(cipher.decrypt(b"page", &mut page).is_some());
        });
        assert!(page.starts_with(&[7; PAGE_BYTES - TRAILER_BYTES]));
    });
}
