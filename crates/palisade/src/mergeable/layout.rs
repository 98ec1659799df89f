//! The keys of a replica's rows. Each begins with the prefix and a [tag](crate::names).

use std::ops::Range;

use palisade_client::{Bytes, KeySpan, Prefix};

use super::error::Error;
use crate::names::Tag;

/// The limit on the length of a replica's prefix.
pub const MAX_PREFIX_BYTES: usize = 512;

/// The limit on the length of a document's key. It is the same under every prefix, so that each
/// replica can store the keys of all others.
pub const MAX_DOCUMENT_KEY_BYTES: usize = 3072;

/// The rows whose keys begin with the same bytes.
#[derive(Clone, Debug)]
pub(super) struct Area(Bytes);

impl Area {
    pub(super) fn key(&self, suffix: &[u8]) -> Bytes {
        [&self.0[..], suffix].concat().into()
    }

    /// Returns the suffix of a key that was read from this area.
    pub(super) fn suffix(&self, key: &Bytes) -> Bytes {
        key.slice(self.0.len().min(key.len())..)
    }

    pub(super) fn within(&self, suffix: &[u8]) -> Self {
        Self(self.key(suffix))
    }

    /// Returns the span between two suffixes. Without `end`, it extends to the end of the area.
    pub(super) fn span(&self, begin: &[u8], end: Option<&[u8]>) -> Range<Bytes> {
        let after_area = || Prefix(&self.0).into_bounds().1.expect("the key has a zero byte");
        self.key(begin)..end.map_or_else(after_area, |end| self.key(end))
    }

    pub(super) fn all(&self) -> Range<Bytes> {
        self.span(&[], None)
    }
}

#[derive(Debug)]
pub(super) struct Layout {
    /// The documents, by key.
    pub(super) documents: Area,
    /// The digests of the documents, by leaf and key.
    pub(super) digests: Area,
    /// The row from which the replica's id is derived.
    pub(super) id: Bytes,
    /// The row that describes the stage, if there is one.
    pub(super) stage: Bytes,
    /// The documents of a large sync, by stage and key. The other keys here are those of sagas.
    staged: Area,
    /// The nodes of the Merkle tree, by level and number.
    pub(super) nodes: Area,
}

impl Layout {
    pub(super) fn new(prefix: &[u8]) -> Result<Self, Error> {
        check_length("the prefix of a replica", prefix, MAX_PREFIX_BYTES)?;
        // Otherwise the rows of one replica could lie among those of another.
        if prefix.contains(&0) {
            let reason = "the prefix of a replica must not contain a zero byte";
            return Err(Error::InvalidArgument(reason.into()));
        }
        let key = |tag: Tag| Bytes::from(tag.prefix(prefix));
        let staged = key(Tag::ReplicaStaged);
        Ok(Self {
            documents: Area(key(Tag::ReplicaDocuments)),
            digests: Area(key(Tag::ReplicaDigests)),
            id: key(Tag::ReplicaId),
            stage: key(Tag::ReplicaStage),
            staged: Area(staged.slice(..staged.len() - 1)),
            nodes: Area(key(Tag::ReplicaNodes)),
        })
    }

    /// Returns the area of the stage with this id.
    pub(super) fn staged(&self, id: [u8; 8]) -> Area {
        self.staged.within(&id)
    }
}

pub(super) fn check_key(key: &[u8]) -> Result<(), Error> {
    check_length("the key of a document", key, MAX_DOCUMENT_KEY_BYTES)
}

fn check_length(name: &str, bytes: &[u8], limit_bytes: usize) -> Result<(), Error> {
    let length = bytes.len();
    if (1..=limit_bytes).contains(&length) {
        return Ok(());
    }
    Err(Error::InvalidArgument(format!("{name} has 1 to {limit_bytes} bytes, not {length}")))
}

/// Returns the least key above `key`.
pub(super) fn after(key: &[u8]) -> Bytes {
    [key, &[0]].concat().into()
}
