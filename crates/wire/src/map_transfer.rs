//! The messages by which clients and shards fetch the range map. From version 20 on.

use bytes::{BufMut, Bytes, BytesMut};

use crate::{Decode, Encode, Reader, WireError};

/// A request for a part of a shard's range map. A shard that no longer has the part replies with
/// the first page of its map.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MapQuery {
    /// The updates after this version of the map.
    Since(u64),
    /// The first page.
    Whole,
    /// A further page.
    Page {
        /// The checksum in the earlier pages.
        checksum: u32,
        /// The bytes of the earlier pages.
        offset_bytes: u64,
    },
}

/// The reply to a [`MapQuery`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MapReply {
    /// The version of the shard's map. Pages may be those of an earlier one.
    pub version: u64,
    /// The place of `bytes` in an encoded map, or `None` if they are a list of updates.
    pub page: Option<MapPage>,
    /// The content, encoded by the control plane.
    pub bytes: Bytes,
}

/// The place of a page in an encoded map.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MapPage {
    /// The CRC-32 of all pages, which identifies the map.
    pub checksum: u32,
    /// The bytes of the earlier pages.
    pub offset_bytes: u64,
    /// True if no page follows.
    pub is_last: bool,
}

impl Encode for MapQuery {
    fn encode(&self, out: &mut BytesMut) {
        match *self {
            Self::Since(version) => {
                out.put_u8(1);
                out.put_u64_le(version);
            }
            Self::Whole => out.put_u8(2),
            Self::Page { checksum, offset_bytes } => {
                out.put_u8(3);
                out.put_u32_le(checksum);
                out.put_u64_le(offset_bytes);
            }
        }
    }
}

impl Decode for MapQuery {
    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        match reader.u8()? {
            1 => Ok(Self::Since(reader.u64()?)),
            2 => Ok(Self::Whole),
            3 => Ok(Self::Page { checksum: reader.u32()?, offset_bytes: reader.u64()? }),
            tag => Err(WireError::UnknownTag { what: "query of a range map", tag }),
        }
    }
}

impl Encode for MapReply {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u64_le(self.version);
        out.put_u8(u8::from(self.page.is_some()));
        if let Some(MapPage { checksum, offset_bytes, is_last }) = self.page {
            out.put_u32_le(checksum);
            out.put_u64_le(offset_bytes);
            out.put_u8(u8::from(is_last));
        }
        self.bytes.encode(out);
    }
}

impl Decode for MapReply {
    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        let version = reader.u64()?;
        let page = if reader.bool()? {
            let (checksum, offset_bytes) = (reader.u32()?, reader.u64()?);
            Some(MapPage { checksum, offset_bytes, is_last: reader.bool()? })
        } else {
            None
        };
        Ok(Self { version, page, bytes: reader.bytes()? })
    }
}
