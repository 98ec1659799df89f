//! The items of snapshots and checkpoints beside those of the storage engine.
//!
//! Each begins with a tag of one byte. Numbers are little-endian; a field of variable length
//! follows its length, a `u32`. The other tags are in `storage/src/format.rs`.
//!
//! | tag | item | fields |
//! | --- | --- | --- |
//! | 1 | digest of the applied entries | `u32` |
//! | 2 | outcomes of a session's transactions | bytes |
//! | 4 | range map, or its last page | bytes |
//! | 41 | an earlier page of the range map, from version 20 on | bytes |
//! | 48 | a chunk of a recovered range map, from version 20 on | bytes |
//! | 5 | timestamp of the last commit | `u64` |
//! | 49 | the description of a staged chunk, from version 20 on | bytes |
//! | 6 | prepared transaction | bytes |
//! | 40 | the range has not applied all that it inherits, from version 20 on | |
//! | 7 | decided transaction | bytes |
//! | 20 | the last restore: when it began, and when it ended | `u64`, 0 or 1 and `u64` |
//! | 60 | the change feeds, from version 20 on | 0 or 1, a count `u8`, the records |
//! | 62 | the read leases, from version 21 on | a count `u32`; for each, bytes and `u64` |
//! | 21 | cluster version, from version 20 on | bytes |
//! | 54 | the policy of users and roles, from version 20 on | bytes |
//! | 52, 53 | a [fragment](super::fragments), the last one; from version 20 on | the rest |

use std::iter;

use bytes::{BufMut, Bytes, BytesMut};
use palisade_clock::Timestamp;
use palisade_control::Chunk;
use palisade_map::{MAP_PAGE_BYTES, RangeMap};
use palisade_storage::{RecordItem, item};
use palisade_wire::{
    ClusterVersion, Decode, Encode, MAX_ENTRY_BYTES, Reader, RestoreMark, WireError,
};

use crate::state::{ChangeFeeds, ReadLeases};

const DIGEST: u8 = 1;
pub(crate) const OUTCOMES: u8 = 2;
pub(crate) const RANGE_MAP: u8 = 4;
const MAP_PAGE: u8 = 41;
pub(crate) const RECOVERED: u8 = 48;
const LAST_TS: u8 = 5;
pub(crate) const STAGED: u8 = 49;
pub(crate) const PREPARED: u8 = 6;
pub(crate) const DECIDED: u8 = 7;
const RESTORE: u8 = 20;
const CHANGE_FEEDS: u8 = 60;
const READ_LEASES: u8 = 62;
const CLUSTER_VERSION: u8 = 21;
pub(crate) const POLICY: u8 = 54;
pub(crate) const PENDING_CHILD: u8 = 40;

/// An item of a snapshot or a checkpoint.
#[derive(Debug)]
pub(crate) enum Item {
    /// With its encoding.
    State(StateItem, Bytes),
    Engine(RecordItem),
}

/// A part of a range's state that is no row.
#[derive(Debug)]
pub(crate) enum StateItem {
    Digest(u32),
    LastTs(Timestamp),
    Outcomes(Bytes),
    Staged(Bytes),
    Prepared(Bytes),
    Decided(Bytes),
    MapPage(Bytes),
    RangeMap(Bytes),
    Recovered(Chunk),
    Policy(Bytes),
    Restore(RestoreMark),
    ChangeFeeds(ChangeFeeds),
    ReadLeases(ReadLeases),
    PendingChild,
    ClusterVersion(ClusterVersion),
}

/// Decodes the items of a part. Ends after an error.
pub(crate) fn items_of(mut part: Bytes) -> impl Iterator<Item = Result<Item, WireError>> {
    iter::from_fn(move || {
        (!part.is_empty()).then(|| take_item(&mut part).inspect_err(|_| part.clear()))
    })
}

fn take_item(part: &mut Bytes) -> Result<Item, WireError> {
    let reader = &mut Reader::new(part.clone());
    let found = match reader.u8()? {
        DIGEST => StateItem::Digest(reader.u32()?),
        LAST_TS => StateItem::LastTs(Timestamp::from_bits(reader.u64()?)),
        OUTCOMES => StateItem::Outcomes(reader.bytes()?),
        STAGED => StateItem::Staged(reader.bytes()?),
        PREPARED => StateItem::Prepared(reader.payload()?),
        DECIDED => StateItem::Decided(reader.bytes()?),
        MAP_PAGE => StateItem::MapPage(reader.bytes()?),
        RANGE_MAP => StateItem::RangeMap(reader.bytes()?),
        RECOVERED => StateItem::Recovered(Chunk::from_bytes(&reader.bytes()?)?),
        POLICY => StateItem::Policy(reader.payload()?),
        PENDING_CHILD => StateItem::PendingChild,
        RESTORE => StateItem::Restore(RestoreMark::decode(reader)?),
        CHANGE_FEEDS => StateItem::ChangeFeeds(ChangeFeeds::decode(reader)?),
        READ_LEASES => StateItem::ReadLeases(ReadLeases::decode(reader)?),
        CLUSTER_VERSION => {
            StateItem::ClusterVersion(ClusterVersion::decode_last(&reader.bytes()?)?)
        }
        _ => return RecordItem::take(part).map(Item::Engine),
    };
    Ok(Item::State(found, part.split_to(part.len() - reader.remaining())))
}

/// Encodes the items that precede all others: the digest of the applied entries, and the timestamp
/// of the last commit.
pub(crate) fn first_items(digest: u32, last_ts: Timestamp) -> Bytes {
    let mut out = BytesMut::new();
    out.put_u8(DIGEST);
    out.put_u32_le(digest);
    out.put_u8(LAST_TS);
    out.put_u64_le(last_ts.to_bits());
    out.freeze()
}

/// Encodes the range map. Version 19 knows no pages, so a map that it can hold stays in one item.
pub(crate) fn map_items(map: &RangeMap) -> Vec<Bytes> {
    let bytes = map.to_bytes();
    let whole = item(RANGE_MAP, &bytes);
    let part_bytes = first_items(0, Timestamp::ZERO).len() + whole.len();
    if map.layout().number() == 0 && part_bytes <= MAX_ENTRY_BYTES {
        return vec![whole];
    }
    let mut pages = bytes.chunks(MAP_PAGE_BYTES);
    let last = pages.next_back().map(|page| item(RANGE_MAP, page));
    pages.map(|page| item(MAP_PAGE, page)).chain(last).collect()
}

/// Encodes the mark of the last restore.
pub(crate) fn restore_item(mark: RestoreMark) -> Bytes {
    let mut out = BytesMut::from(&[RESTORE][..]);
    mark.encode(&mut out);
    out.freeze()
}

/// Encodes the change feeds. A range without any has no item.
pub(crate) fn change_feeds_item(feeds: &ChangeFeeds) -> Option<Bytes> {
    (!feeds.is_empty()).then(|| {
        let mut out = BytesMut::from(&[CHANGE_FEEDS][..]);
        feeds.encode(&mut out);
        out.freeze()
    })
}

/// Encodes the read leases. A range without any has no item.
pub(crate) fn read_leases_item(leases: &ReadLeases) -> Option<Bytes> {
    (!leases.is_empty()).then(|| {
        let mut out = BytesMut::from(&[READ_LEASES][..]);
        leases.encode(&mut out);
        out.freeze()
    })
}

/// Encodes the cluster version. The oldest one has no item.
pub(crate) fn version_item(version: ClusterVersion) -> Option<Bytes> {
    (version > ClusterVersion::OLDEST).then(|| item(CLUSTER_VERSION, &[version.0]))
}
