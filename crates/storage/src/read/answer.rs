//! What a read returns.

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_wire::Page;

use super::fetch::Wanted;

/// The version of a key that a read sees.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FoundValue {
    /// The timestamp of the write. That of a key without a value may differ from its delete.
    pub version_ts: Timestamp,
    /// `None` if the key was deleted, or never written.
    pub value: Option<Bytes>,
}

/// The result of a read.
#[derive(Debug)]
pub enum Answer {
    /// That of a key.
    Value(FoundValue),
    /// That of a scan, or of a list of changes.
    Page(Box<Page>),
}

/// Why the memtable can't answer a read.
#[derive(Debug)]
pub enum Miss {
    /// The timestamp is below the GC watermark. The history may have the versions.
    Collected,
    /// Rows must be fetched first. Retry with them.
    Rows {
        /// The rows.
        wanted: Wanted,
        /// The page of a scan up to these rows, unless it would cover no key.
        short_page: Option<Box<Page>>,
    },
}
