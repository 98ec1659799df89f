//! The Merkle tree of a replica, which each write of a document maintains.
//!
//! The hash of its key assigns a document to one of 65,536 leaves. A node holds the sum of the
//! digests of all documents below it. So a write adds one difference to three nodes without reading
//! them, and concurrent writes do not wait for each other. There is no root, which all would share.
//!
//! ```text
//! level 0     256 nodes    3f
//! level 1   4,096 nodes    3fa
//! level 2  65,536 leaves   3fa7
//! digests                  3fa7 "user/42"
//! ```

use std::collections::BTreeMap;

use palisade_client::{ClientError, Transaction};
use sha2::{Digest, Sha256};

use super::layout::{Area, Layout};

pub(super) const TOP_NODES: u32 = 256;
pub(super) const LEAF_LEVEL: u8 = 2;
pub(super) const FAN_OUT_BITS: u8 = 4;

/// Returns the first 8 bytes of the SHA-256 of the concatenated parts.
pub(super) fn hash(parts: &[&[u8]]) -> [u8; 8] {
    let mut hasher = Sha256::new();
    parts.iter().for_each(|part| hasher.update(part));
    *hasher.finalize().first_chunk().expect("SHA-256 has 32 bytes")
}

pub(super) fn leaf_of(key: &[u8]) -> u16 {
    let [high, low, ..] = hash(&[key]);
    u16::from_be_bytes([high, low])
}

/// Returns a signed number of 48 bits. Such numbers mostly cancel out, so their sum fits an `i64`.
fn digest(key: &[u8], encoded: &[u8]) -> i64 {
    i64::from_be_bytes(hash(&[&(key.len() as u64).to_be_bytes(), key, encoded])) >> 16
}

pub(super) fn level_area(layout: &Layout, level: u8) -> Area {
    layout.nodes.within(&[level])
}

/// Changes of documents, as the tree sees them.
#[derive(Default)]
pub(super) struct TreeChange {
    /// The new digests, by the suffixes of their rows.
    digests: Vec<(Vec<u8>, i64)>,
    /// The amounts to add, by level and node.
    differences: BTreeMap<(u8, u16), i64>,
}

impl TreeChange {
    /// Records that the encoding of a document changes from `old` to `new`.
    pub(super) fn replace(&mut self, key: &[u8], old: Option<&[u8]>, new: &[u8]) {
        let (leaf, new_digest) = (leaf_of(key), digest(key, new));
        let difference = new_digest - old.map_or(0, |old| digest(key, old));
        self.digests.push(([&leaf.to_be_bytes(), key].concat(), new_digest));
        for level in 0..=LEAF_LEVEL {
            let node = leaf >> ((LEAF_LEVEL - level) * FAN_OUT_BITS);
            let sum = self.differences.entry((level, node)).or_default();
            *sum = sum.wrapping_add(difference);
        }
    }

    pub(super) fn write(self, layout: &Layout, tx: &mut Transaction) -> Result<(), ClientError> {
        for (suffix, digest) in self.digests {
            tx.put(layout.digests.key(&suffix), digest.to_be_bytes())?;
        }
        for ((level, node), difference) in self.differences {
            let [high, low] = node.to_be_bytes();
            tx.add(layout.nodes.key(&[level, high, low]), difference)?;
        }
        Ok(())
    }
}
