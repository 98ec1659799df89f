//! Logs whose records are encrypted.

use std::{fs, path::Path};

use palisade_encryption::{Cipher, EncryptionKey};
use palisade_wal::{
    BlockingSync, Log, LogOptions, MAX_PAYLOAD_BYTES, Record, RecordKind, WalError,
};

const OPTIONS: LogOptions = LogOptions {
    cluster_id: 1,
    node: 0,
    shard: 0,
    segment_bytes: LogOptions::MIN_SEGMENT_BYTES,
    limit_bytes: 1 << 30,
    ahead_bytes: 1,
    waits_for_ahead: true,
    backend: super::BACKEND,
};

/// Opens a log with the key of a byte. Returns it with the payloads of its records.
fn open(dir: &Path, key: u8) -> Result<(Log, Vec<Vec<u8>>), WalError> {
    let (cipher, mut payloads) = (Cipher::new(&EncryptionKey::from_bytes([key; 32])), Vec::new());
    let visit = |record: Record<'_>| payloads.push(record.payload.to_vec());
    Ok((Log::open_with_cipher(dir, OPTIONS, Some(&cipher), &|_| {}, visit)?, payloads))
}

fn append(log: &mut Log, index: u64, payload: &[u8]) {
    let record = Record { kind: RecordKind::Entry, group: 1, term: 1, index, part: 0, payload };
    log.append(&record).unwrap();
    BlockingSync::default().sync_all(log).unwrap();
}

#[test]
fn records_of_all_sizes_are_recovered_only_with_their_key() {
    let dir = tempfile::tempdir().unwrap();
    // The largest ones fill more than a segment.
    let sizes = [0, 1, 4_000].into_iter().chain([MAX_PAYLOAD_BYTES; 4]);
    let written: Vec<_> = sizes.map(|bytes| vec![b'x'; bytes]).collect();
    for (before, payload) in written.iter().enumerate() {
        let (mut log, found) = open(dir.path(), 1).unwrap();
        assert!(found == written[..before]);
        append(&mut log, before as u64 + 1, payload);
    }
    assert!(matches!(open(dir.path(), 2), Err(WalError::NotAuthentic { .. })));
    assert!(open(dir.path(), 1).unwrap().1 == written, "the other key has changed the log");
    let first = fs::read(dir.path().join("00000000.seg")).unwrap();
    assert!(!first[..1 << 20].windows(8).any(|bytes| bytes == b"xxxxxxxx"));
}

/// With the position as the nonce, these two records would reveal each other.
#[test]
fn position_that_is_written_again_gets_another_ciphertext() {
    let stored = [(); 2].map(|()| {
        let dir = tempfile::tempdir().unwrap();
        append(&mut open(dir.path(), 1).unwrap().0, 1, &[0; 64]);
        fs::read(dir.path().join("00000000.seg")).unwrap()[4_096 + 48..][..64].to_vec()
    });
    assert_ne!(stored[0], stored[1]);
}
