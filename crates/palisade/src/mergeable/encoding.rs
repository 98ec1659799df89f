//! The stored form of a document.
//!
//! ```text
//! document  format (1)  count  (replica: u64, time: u64)*  count  entry*
//! entry     count  field*  kind: u8  value  position of its replica  time: u64
//! ```
//!
//! Counts and positions are LEB128. A field or value is a count and that many bytes. A `u64` is
//! big-endian. Both lists ascend strictly and numbers are as short as possible, so a document has
//! exactly one encoding. The decoder refuses all other bytes.

use palisade_client::Bytes;

use super::{
    document::{Document, Entry, Kind, MAX_DEPTH},
    error::Error,
    version_vector::{Dot, ReplicaId},
};

/// The first byte of documents, and of the rows that describe a replica.
pub(super) const FORMAT: u8 = 1;

pub(super) fn encode(document: &Document) -> Bytes {
    let seen: Vec<_> = document.seen.dots().collect();
    let mut out = vec![FORMAT];
    put_count(&mut out, seen.len());
    for dot in &seen {
        out.extend_from_slice(&dot.replica.0.to_be_bytes());
        out.extend_from_slice(&dot.time_us.to_be_bytes());
    }
    put_count(&mut out, document.entries.len());
    for entry in &document.entries {
        put_count(&mut out, entry.path.len());
        entry.path.iter().for_each(|field| put_bytes(&mut out, field));
        out.push(entry.kind as u8);
        put_bytes(&mut out, &entry.value);
        put_count(&mut out, seen.partition_point(|dot| dot.replica < entry.dot.replica));
        out.extend_from_slice(&entry.dot.time_us.to_be_bytes());
    }
    out.into()
}

/// Decodes the value of the row with the key `row`. An absent row is an empty document.
pub(super) fn decode(row: &Bytes, value: Option<&Bytes>) -> Result<Document, Error> {
    let Some(value) = value else { return Ok(Document::default()) };
    Reader(value.clone()).document().ok_or_else(|| Error::InvalidRow { row: row.clone() })
}

fn put_count(out: &mut Vec<u8>, mut count: usize) {
    while count >= 0x80 {
        out.push(count as u8 | 0x80);
        count >>= 7;
    }
    out.push(count as u8);
}

fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_count(out, bytes.len());
    out.extend_from_slice(bytes);
}

/// The bytes that are still to be decoded.
struct Reader(Bytes);

impl Reader {
    fn document(mut self) -> Option<Document> {
        require(self.byte()? == FORMAT)?;
        let (mut document, mut replicas) = (Document::default(), Vec::new());
        for _ in 0..self.count()? {
            let replica = ReplicaId(self.u64()?);
            require(replicas.last() < Some(&replica))?;
            replicas.push(replica);
            document.seen.observe(Dot { time_us: self.u64()?, replica });
        }
        for _ in 0..self.count()? {
            let entry = self.entry(&replicas)?;
            require(document.seen.covers(entry.dot) && document.entries.last() < Some(&entry))?;
            document.entries.insert(entry);
        }
        self.0.is_empty().then_some(document)
    }

    fn entry(&mut self, replicas: &[ReplicaId]) -> Option<Entry> {
        let depth = self.count().filter(|depth| *depth <= MAX_DEPTH)?;
        let path = (0..depth).map(|_| self.bytes()).collect::<Option<_>>()?;
        let kinds = [Kind::Counter, Kind::Register, Kind::MultiValue, Kind::Set];
        let kind = *kinds.get(usize::from(self.byte()?))?;
        let value = self.bytes().filter(|value| kind != Kind::Counter || value.len() == 8)?;
        let replica = *replicas.get(self.count()?)?;
        Some(Entry { path, kind, value, dot: Dot { time_us: self.u64()?, replica } })
    }

    /// Reads up to 28 bits, which exceeds the size of any row.
    fn count(&mut self) -> Option<usize> {
        let mut count = 0;
        for shift in [0, 7, 14, 21] {
            let byte = self.byte()?;
            count |= usize::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return (byte != 0 || shift == 0).then_some(count);
            }
        }
        None
    }

    fn bytes(&mut self) -> Option<Bytes> {
        let length = self.count()?;
        self.take(length)
    }

    fn u64(&mut self) -> Option<u64> {
        self.take(8)?[..].try_into().ok().map(u64::from_be_bytes)
    }

    fn byte(&mut self) -> Option<u8> {
        self.take(1).map(|byte| byte[0])
    }

    fn take(&mut self, length: usize) -> Option<Bytes> {
        (length <= self.0.len()).then(|| self.0.split_to(length))
    }
}

fn require(holds: bool) -> Option<()> {
    holds.then_some(())
}
