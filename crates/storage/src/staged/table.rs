//! An SSTable with staged chunks.
//!
//! A chunk is cut into *pieces*, so that it may exceed a slot and leaves little of one unused. Each
//! piece is a row with the timestamp 0. Its key is the id (`u64`) and the offset of the piece
//! (`u32`), both big-endian.

use std::{collections::BTreeSet, sync::Arc};

use bytes::{BufMut, BytesMut};
use palisade_wire::{Reader, WireError};

use crate::{
    format::{CHUNK_TABLE, SharedItem, item},
    sst::SsTable,
};

/// Bytes of an item before its field: a tag and a length.
const ITEM_BYTES: u64 = 5;

/// An SSTable, and the staged chunks of which it has pieces.
#[derive(Debug)]
pub(crate) struct ChunkTable {
    pub(super) table: Arc<SsTable>,
    pub(super) ids: BTreeSet<u64>,
}

impl ChunkTable {
    /// Decodes the ids that follow the name of an SSTable.
    pub(crate) fn decode(table: Arc<SsTable>, reader: &mut Reader) -> Result<Self, WireError> {
        let mut ids = vec![reader.u64()?];
        while reader.remaining() > 0 {
            ids.push(reader.u64()?);
        }
        if !ids.is_sorted_by(|one, next| one < next) {
            return Err(WireError::Invalid("staged chunks are out of order"));
        }
        Ok(Self { table, ids: ids.into_iter().collect() })
    }

    pub(super) fn record_bytes(&self) -> u64 {
        ITEM_BYTES + self.table.record_bytes() + (size_of::<u64>() * self.ids.len()) as u64
    }

    pub(super) fn to_item(&self) -> SharedItem {
        let mut field = BytesMut::new();
        self.table.encode(&mut field);
        self.ids.iter().for_each(|id| field.put_u64_le(*id));
        item(CHUNK_TABLE, &field).into()
    }
}

pub(super) fn piece_key(id: u64, offset: u32) -> [u8; 12] {
    let mut key = [0; 12];
    key[..8].copy_from_slice(&id.to_be_bytes());
    key[8..].copy_from_slice(&offset.to_be_bytes());
    key
}
