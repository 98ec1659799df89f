//! The shape in which a cluster is created, and the first range map, which is computed from it.
//!
//! Every node computes the same map from the same configuration. The shape is durable from the
//! first start on. Another shape would give another map, which would not find the existing rows.

use bytes::Bytes;
use palisade_wire::{Mode, NodeId, PeerAddress, RangeId, ShardId, WireError, decode_cold};
use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::{REPLICAS, RangeDescriptor, RangeMap, ReplicaCount};

/// Limit on the ranges with keys. The status of a shard that holds them all must fit a frame.
pub const MAX_RANGES: usize = 32 * 1024;

/// The shape of a cluster: the settings from which the first range map is computed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bootstrap {
    /// The nodes, in the order of the config. The order decides where replicas are placed.
    pub nodes: Vec<NodeId>,
    /// Number of shards of each node.
    pub shards: u16,
    /// Number of ranges of each mode, cut evenly by two bytes. 0 if the cluster begins with the
    /// ranges between its [split keys](crate::Shape::split_keys).
    pub ranges_per_mode: u16,
    /// If set, all ranges use this mode. Otherwise the modes alternate.
    pub only: Option<Mode>,
}

/// The configuration differs from the shape in which the cluster was created. Not retryable.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error(
    "the configuration says {setting} = {configured}, but this cluster was created with \
     {setting} = {recorded}: {}",
    self.advice()
)]
pub struct ShapeChanged {
    /// Name of the first setting that differs.
    pub setting: &'static str,
    /// Its value when the cluster was created.
    pub recorded: String,
    /// Its value in the configuration.
    pub configured: String,
}

impl ShapeChanged {
    fn advice(&self) -> &'static str {
        if self.setting == "replicas" {
            "remove the key, and change the number with `palisade range replicas`"
        } else {
            "it can't be changed yet, so set it back. Addresses may change. Mark nodes that were \
             added later with `joined = true`"
        }
    }
}

/// Returns the range map of a node without others, with one Raft range for each shard. Shard 0
/// holds the keys below the first split key, shard 1 those from there to the second one, and so on.
/// Shard 0 also has the control range.
///
/// # Panics
///
/// If the split keys do not ascend, if one is empty, or if there are more than 65,534.
pub fn range_map_of_one_node(node: NodeId, split_keys: &[Bytes]) -> RangeMap {
    assert!(split_keys.is_sorted_by(|one, next| one < next), "split keys ascend");
    assert!(split_keys.first().is_none_or(|key| !key.is_empty()), "no key is below the empty one");
    let descriptor = |range, shard: usize, start: &[u8], end: Option<&[u8]>| {
        let shard = ShardId(u16::try_from(shard).expect("shards are few"));
        let keys = (start.to_vec(), end.map(<[u8]>::to_vec));
        RangeDescriptor::first((range, Mode::Raft), keys, vec![PeerAddress { node, shard }])
    };
    let control = descriptor(RangeId::CONTROL, 0, &[], Some(&[]));
    let keyed = (0..=split_keys.len()).map(|shard| {
        let start = shard.checked_sub(1).map_or(&[][..], |before| &split_keys[before]);
        let range = RangeId(u32::try_from(shard + 1).expect("shards are few"));
        descriptor(range, shard, start, split_keys.get(shard).map(|end| &end[..]))
    });
    RangeMap::new(&[node], [control].into_iter().chain(keyed).collect())
}

impl Bootstrap {
    /// Computes a first range map that splits the key space evenly by the first two bytes of the
    /// key. Modes alternate, and the first member of the ranges rotates over the nodes.
    ///
    /// # Panics
    ///
    /// If `ranges_per_mode` is 0 or above `MAX_RANGES / 2`, or if `shards` is 0.
    pub fn range_map(&self) -> RangeMap {
        self.cut_evenly(None)
    }

    /// Returns the [first map](Self::range_map) with a number of replicas.
    pub(crate) fn cut_evenly(&self, replicas: Option<ReplicaCount>) -> RangeMap {
        let ranges = 2 * usize::from(self.ranges_per_mode);
        assert!((2..=MAX_RANGES).contains(&ranges), "{ranges} ranges can't be made");
        let split = |at: usize| {
            let prefix = u16::try_from((at << 16) / ranges).expect("a range follows the split");
            prefix.to_be_bytes().to_vec()
        };
        self.cut_at(&(1..ranges).map(split).collect::<Vec<_>>(), replicas, |number| number)
    }

    /// Returns the map with the ranges between some keys. `shard_of` returns the shard of a mode's
    /// range with a number, modulo the shards.
    pub fn cut_at(
        &self,
        keys: &[Vec<u8>],
        replicas: Option<ReplicaCount>,
        shard_of: impl Fn(usize) -> usize,
    ) -> RangeMap {
        let no_keys = (Vec::new(), Some(Vec::new()));
        let of_control = replicas.map_or(REPLICAS, |it| it.of_control_range(self.nodes.len()));
        let replicas = replicas.map_or(REPLICAS, ReplicaCount::get);
        let members = self.members(0, ShardId(0), of_control);
        let control = RangeDescriptor::first((RangeId::CONTROL, Mode::Raft), no_keys, members);
        let keyed = (0..=keys.len()).map(|at| {
            let of_its_mode = if self.only.is_some() { at } else { at / 2 };
            let shard = shard_of(of_its_mode) % usize::from(self.shards);
            let shard = ShardId(u16::try_from(shard).expect("it is below a u16"));
            let alternating = if at % 2 == 0 { Mode::Raft } else { Mode::Chain };
            let range = RangeId(u32::try_from(at + 1).expect("ranges are few"));
            let keys = (keys[..at].last().cloned().unwrap_or_default(), keys.get(at).cloned());
            let mode = self.only.unwrap_or(alternating);
            RangeDescriptor::first((range, mode), keys, self.members(of_its_mode, shard, replicas))
        });
        RangeMap::new(&self.nodes, [control].into_iter().chain(keyed).collect())
    }

    /// Compares this configuration with the shape in which the cluster was created.
    ///
    /// # Errors
    ///
    /// [`ShapeChanged`] with the first setting that differs. Not retryable.
    pub(crate) fn check_unchanged(&self, recorded: &Self) -> Result<(), ShapeChanged> {
        let nodes = |shape: &Self| {
            let numbers: Vec<_> = shape.nodes.iter().map(|node| node.0.to_string()).collect();
            format!("[{}]", numbers.join(", "))
        };
        let mode = |shape: &Self| shape.only.map_or("mixed".to_owned(), |mode| mode.to_string());
        let count = |shape: &Self| match shape.ranges_per_mode {
            0 => "(not set)".to_owned(),
            count => count.to_string(),
        };
        let settings = [
            ("node numbers", nodes(recorded), nodes(self)),
            ("shards", recorded.shards.to_string(), self.shards.to_string()),
            ("ranges_per_mode", count(recorded), count(self)),
            ("mode", mode(recorded), mode(self)),
        ];
        match settings.into_iter().find(|(_, recorded, configured)| recorded != configured) {
            Some((setting, recorded, configured)) => {
                Err(ShapeChanged { setting, recorded, configured })
            }
            None => Ok(()),
        }
    }

    /// Encodes the shape for a shard's log.
    pub fn to_bytes(&self) -> Bytes {
        postcard::to_vec(self).expect("a shape always encodes").into()
    }

    /// Decodes the output of [`Bootstrap::to_bytes`].
    ///
    /// # Errors
    ///
    /// [`WireError`] if the bytes are no shape. Not retryable.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, WireError> {
        decode_cold(bytes)
    }

    fn members(&self, first: usize, shard: ShardId, replicas: usize) -> Vec<PeerAddress> {
        let nodes = self.nodes.len();
        let member = |at| PeerAddress { node: self.nodes[(first + at) % nodes], shard };
        (0..nodes.min(replicas)).map(member).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bootstrap_check_names_each_changed_setting() {
        let nodes: Vec<_> = (0..3).map(NodeId).collect();
        let recorded = Bootstrap { nodes, shards: 2, ranges_per_mode: 2, only: None };
        assert_eq!(Bootstrap::from_bytes(&recorded.to_bytes()).unwrap(), recorded);
        recorded.check_unchanged(&recorded).unwrap();
        let change = |change: fn(&mut Bootstrap)| {
            let mut configured = recorded.clone();
            change(&mut configured);
            let error = configured.check_unchanged(&recorded).unwrap_err();
            (error.setting, error.recorded, error.configured)
        };
        let owned = |a: &'static str, b: &str, c: &str| (a, b.to_owned(), c.to_owned());
        let added = change(|shape| shape.nodes.push(NodeId(7)));
        assert_eq!(added, owned("node numbers", "[0, 1, 2]", "[0, 1, 2, 7]"));
        // The order of the nodes decides where the replicas are.
        let swapped = change(|shape| shape.nodes.swap(0, 1));
        assert_eq!(swapped, owned("node numbers", "[0, 1, 2]", "[1, 0, 2]"));
        assert_eq!(change(|shape| shape.shards = 1), owned("shards", "2", "1"));
        assert_eq!(change(|s| s.ranges_per_mode = 4), owned("ranges_per_mode", "2", "4"));
        let mode = change(|shape| shape.only = Some(Mode::Chain));
        assert_eq!(mode, owned("mode", "mixed", "chain"));
    }
}
