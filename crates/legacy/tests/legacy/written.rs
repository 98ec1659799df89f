//! Writes directories of format 2, with tiny segments.

use std::{
    fs,
    path::{Path, PathBuf},
};

use palisade_legacy::Contents;
use tempfile::TempDir;

pub(crate) const SEGMENT_BYTES: usize = 8192;
pub(crate) const PAGE_BYTES: usize = 4096;

// The kinds of records.
pub(crate) const COMMAND: u32 = 1;
pub(crate) const STATE: u32 = 2;
const SEAL: u32 = 3;
pub(crate) const MEMBERS: u32 = 4;
pub(crate) const PART: u32 = 5;
pub(crate) const END: u32 = 6;
pub(crate) const REPLACEMENT: u32 = 7;

/// The directory of a node of cluster 1, with one shard.
pub(crate) struct Node {
    dir: TempDir,
    number: u16,
    /// The segments as far as they are written.
    segments: Vec<Vec<u8>>,
    last_crc: u32,
    durable: usize,
}

impl Node {
    pub(crate) fn new(number: u16) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let identity = format!("format_version = 2\ncluster_id = 1\nnode = {number}\nshards = 1\n");
        fs::write(dir.path().join("identity.toml"), identity).unwrap();
        fs::create_dir_all(dir.path().join("shard-000/log")).unwrap();
        let mut node = Self { dir, number, segments: Vec::new(), last_crc: 0, durable: 0 };
        node.start_segment();
        node
    }

    pub(crate) fn path(&self) -> &Path {
        self.dir.path()
    }

    pub(crate) fn segment_path(&self, sequence: usize) -> PathBuf {
        self.path().join(format!("shard-000/log/{sequence:08}.seg"))
    }

    /// Returns the position of the next record.
    pub(crate) fn end(&self) -> usize {
        (self.segments.len() - 1) * SEGMENT_BYTES + self.segments.last().unwrap().len()
    }

    /// Makes later records say that all earlier ones were durable.
    pub(crate) fn sync(&mut self) -> &mut Self {
        self.durable = self.end();
        self
    }

    pub(crate) fn entry(&mut self, range: u32, at: (u64, u64), payload: &[u8]) -> &mut Self {
        self.record(COMMAND, range, at, 0, payload)
    }

    pub(crate) fn record(
        &mut self,
        kind: u32,
        range: u32,
        (term, index): (u64, u64),
        part: u32,
        payload: &[u8],
    ) -> &mut Self {
        let head = [payload.len() as u32, self.last_crc, range, kind, part].map(u32::to_le_bytes);
        let numbers = [term, index, self.durable as u64].map(u64::to_le_bytes);
        let body = [head.as_flattened(), numbers.as_flattened(), payload].concat();
        let place = [self.segments.len() as u64 - 1, self.end() as u64].map(u64::to_le_bytes);
        self.last_crc = crc32fast::hash(&[place.as_flattened(), &body].concat());
        let segment = self.segments.last_mut().unwrap();
        segment.extend(self.last_crc.to_le_bytes().iter().chain(&body));
        segment.resize(segment.len().next_multiple_of(8), 0);
        self.save()
    }

    pub(crate) fn seal(&mut self) -> &mut Self {
        self.record(SEAL, 0, (0, 0), 0, &[]).start_segment()
    }

    fn start_segment(&mut self) -> &mut Self {
        let mut page = b"PALISWAL\x03\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0".to_vec();
        page.extend([u32::from(self.number), self.last_crc].map(u32::to_le_bytes).as_flattened());
        page.extend([self.segments.len(), SEGMENT_BYTES, 0].map(usize::to_le_bytes).as_flattened());
        let crc = crc32fast::hash(&page);
        page[12..16].copy_from_slice(&crc.to_le_bytes());
        page.resize(PAGE_BYTES, 0);
        self.segments.push(page);
        self.save()
    }

    fn save(&mut self) -> &mut Self {
        let mut bytes = self.segments.last().unwrap().clone();
        bytes.resize(SEGMENT_BYTES, 0);
        fs::write(self.segment_path(self.segments.len() - 1), bytes).unwrap();
        self
    }

    /// Inverts the byte at a position of the log.
    pub(crate) fn flip(&self, position: usize) {
        let path = self.segment_path(position / SEGMENT_BYTES);
        let mut bytes = fs::read(&path).unwrap();
        bytes[position % SEGMENT_BYTES] ^= 0xff;
        fs::write(path, bytes).unwrap();
    }
}

pub(crate) fn field(bytes: impl AsRef<[u8]>) -> Vec<u8> {
    [&(bytes.as_ref().len() as u32).to_le_bytes(), bytes.as_ref()].concat()
}

/// Encodes a commit of session 1 that is proposed at timestamp 10. It writes a key, if the key
/// `absent` has no value.
pub(crate) fn commit(sequence: u64, absent: &str, key: &str, value: Option<&str>) -> Vec<u8> {
    let head = [10, 1, sequence, 0].map(u64::to_le_bytes);
    let value = value.map_or(vec![0], |value| [vec![1], field(value)].concat());
    [head.as_flattened(), &[1, 0, 1, 0], &field(absent), &[0], &field(key), &value].concat()
}

pub(crate) fn put(sequence: u64, key: &str, value: &str) -> Vec<u8> {
    commit(sequence, "never written", key, Some(value))
}

/// Returns the rows as `key=value`, separated by spaces.
pub(crate) fn shown(contents: &Contents) -> String {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let rows = contents.rows.iter().map(|(key, it)| format!("{}={}", text(key), text(&it.value)));
    rows.collect::<Vec<_>>().join(" ")
}
