//! The two kinds of content of a reply: a difference, or a page of an encoded map.

use bytes::Bytes;
use palisade_wire::{MapPage, MapQuery, MapReply, WireError};

use super::MAP_PAGE_BYTES;
use crate::{MapUpdate, RangeMap, ViewId};

/// The updates after a version of a map. Those of a view follow an empty list and the view's id.
#[derive(Debug)]
pub(crate) struct Difference {
    pub(crate) view: Option<ViewId>,
    pub(crate) updates: Vec<MapUpdate>,
}

impl Difference {
    pub(crate) fn to_bytes(&self) -> Bytes {
        let updates = MapUpdate::to_bytes(&self.updates);
        match self.view {
            Some(ViewId(id)) => [&[0][..], &id.to_le_bytes(), &updates].concat().into(),
            None => updates,
        }
    }

    pub(super) fn from_bytes(bytes: &[u8]) -> Result<Self, WireError> {
        let (view, updates) = match bytes.strip_prefix(&[0]).and_then(<[u8]>::split_first_chunk) {
            Some((id, updates)) => (Some(ViewId(u32::from_le_bytes(*id))), updates),
            None => (None, bytes),
        };
        Ok(Self { view, updates: MapUpdate::from_bytes(updates)? })
    }
}

/// A copy of a map, from which pages are cut.
#[derive(Debug)]
pub(crate) struct EncodedMap {
    pub(super) version: u64,
    checksum: u32,
    bytes: Bytes,
}

impl EncodedMap {
    pub(crate) fn new(map: &RangeMap) -> Self {
        let bytes = map.to_bytes();
        Self { version: map.version(), checksum: crc32fast::hash(&bytes), bytes }
    }

    /// Returns the size of all pages.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Returns the page that a query names, or else the first one. The map has `version` by now.
    pub(crate) fn reply(&self, query: MapQuery, version: u64) -> MapReply {
        let total = self.bytes.len();
        let offset = match query {
            MapQuery::Page { checksum, offset_bytes } if checksum == self.checksum => {
                usize::try_from(offset_bytes).ok().filter(|offset| *offset < total).unwrap_or(0)
            }
            _ => 0,
        };
        let end = total.min(offset + MAP_PAGE_BYTES);
        let (checksum, offset_bytes) = (self.checksum, offset as u64);
        let page = Some(MapPage { checksum, offset_bytes, is_last: end == total });
        MapReply { version, page, bytes: self.bytes.slice(offset..end) }
    }
}
