//! Everything that is fixed when a cluster is created.

use bytes::Bytes;
use palisade_wire::{ClusterVersion, MAX_KEY_BYTES, Mode, WireError};

use crate::{
    Bootstrap, LayoutStep, MAX_RANGES, RangeMap, ReplicaCount, ReplicaSetting, ShapeChanged,
};

/// Limit on the bytes of all split keys. Each record of a shard repeats them.
const MAX_SPLIT_BYTES: usize = 16 * 1024;

/// The settings and the version with which a cluster was created. Each shard records them at its
/// first start, and ignores peers that have others.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shape {
    /// The settings from which the first range map is computed.
    pub bootstrap: Bootstrap,
    /// The keys between the first ranges. Empty unless `bootstrap.ranges_per_mode` is 0.
    pub split_keys: Vec<Vec<u8>>,
    /// The replicas of the first ranges. `None` if the cluster began without that setting: all of
    /// its first ranges have three then, also range 0.
    pub replicas: Option<ReplicaCount>,
    /// The version at which the cluster began. It is part of the shape, so that a node which takes
    /// itself for a founder can't pass its newer version to a running cluster.
    pub first_version: ClusterVersion,
}

impl Shape {
    /// Returns the shape of a cluster of the newest version, without further settings.
    pub fn new(bootstrap: Bootstrap) -> Self {
        Self {
            bootstrap,
            split_keys: Vec::new(),
            replicas: None,
            first_version: ClusterVersion::NEWEST,
        }
    }

    /// Checks the split keys of a new cluster.
    ///
    /// # Errors
    ///
    /// The rule that they break. Not retryable.
    pub fn check_split_keys(keys: &[impl AsRef<[u8]>]) -> Result<(), &'static str> {
        let keys = || keys.iter().map(AsRef::as_ref);
        if keys().any(|key| key <= &[0][..] || key.len() > MAX_KEY_BYTES) {
            Err("each of split_keys must have 1 to 4096 bytes, and keys below it")
        } else if !keys().is_sorted_by(|one, next| one < next) {
            Err("split_keys must ascend by their bytes, without duplicates")
        } else if keys().map(<[u8]>::len).sum::<usize>() > MAX_SPLIT_BYTES {
            Err("split_keys may have 16 KiB in all: add more with `palisade range split`")
        } else {
            Ok(())
        }
    }

    /// Computes the first range map. Without `ranges_per_mode`, its ranges split by themselves.
    pub fn range_map(&self) -> RangeMap {
        let mut map = self.first_ranges();
        if let Some(count) = self.replicas {
            map.step(LayoutStep::Replicas(ReplicaSetting::Cluster(count)), Vec::new());
        }
        map
    }

    fn first_ranges(&self) -> RangeMap {
        if self.bootstrap.ranges_per_mode > 0 {
            return self.bootstrap.cut_evenly(self.replicas);
        }
        // Nodes and shard numbers both rotate. The numbers skip one whenever the pairs would
        // repeat, so each shard of each node leads one range before any leads two.
        let (nodes, shards) = (self.bootstrap.nodes.len(), usize::from(self.bootstrap.shards));
        let rounds = (1..shards).find(|rounds| (rounds * nodes).is_multiple_of(shards));
        let period = nodes * rounds.unwrap_or(shards);
        let mut map = self.bootstrap.cut_at(&self.split_keys, self.replicas, |at| at + at / period);
        let chosen = self.split_keys.iter().cloned().map(LayoutStep::Chosen);
        for step in chosen.chain([LayoutStep::Automatic(true)]) {
            map.step(step, Vec::new());
        }
        map
    }

    /// Compares this configuration with the shape in which the cluster was created.
    ///
    /// # Errors
    ///
    /// [`ShapeChanged`] with the first setting that differs. Not retryable.
    pub fn check_unchanged(&self, recorded: &Self) -> Result<(), ShapeChanged> {
        if self.replicas != recorded.replicas {
            let [configured, recorded] = [self, recorded]
                .map(|shape| shape.replicas.map_or("(not set)".to_owned(), |it| it.to_string()));
            return Err(ShapeChanged { setting: "replicas", recorded, configured });
        }
        if self.split_keys == recorded.split_keys {
            return self.bootstrap.check_unchanged(&recorded.bootstrap);
        }
        let [configured, recorded] = [self, recorded].map(|shape| {
            let keys = shape.split_keys.iter().map(|key| String::from_utf8_lossy(key));
            format!("{:?}", keys.collect::<Vec<_>>())
        });
        Err(ShapeChanged { setting: "split_keys", recorded, configured })
    }

    /// Returns the checksum by which peers compare shapes. It is computed from the values, so it
    /// stays when their encoding changes. It never changes for an existing cluster: a later
    /// setting counts only in clusters that begin at its version.
    pub fn checksum(&self) -> u32 {
        let Self {
            bootstrap: Bootstrap { nodes, shards, ranges_per_mode, only },
            split_keys,
            replicas,
            first_version,
        } = self;
        let mut numbers = vec![nodes.len()];
        numbers.extend(nodes.iter().map(|node| usize::from(node.0)));
        numbers.extend([shards, ranges_per_mode].map(|count| usize::from(*count)));
        numbers.extend(match only {
            None => &[0][..],
            Some(Mode::Raft) => &[1, 0],
            Some(Mode::Chain) => &[1, 1],
        });
        if *first_version > ClusterVersion::OLDEST {
            numbers.push(first_version.0.into());
        }
        for key in split_keys {
            numbers.push(key.len());
            numbers.extend(key.iter().copied().map(usize::from));
        }
        // No split key has the length 0.
        numbers.extend(replicas.iter().flat_map(|count| [0, count.get()]));
        // Seven bits at a time, lowest first, as programs of version 19 compute it.
        let mut hasher = crc32fast::Hasher::new();
        for mut number in numbers {
            while number >= 0x80 {
                hasher.update(&[number as u8 | 0x80]);
                number >>= 7;
            }
            hasher.update(&[number as u8]);
        }
        hasher.finalize()
    }

    /// Encodes the shape for a shard's log, and for a node that asks for it.
    pub fn to_bytes(&self) -> Bytes {
        let mut out = Vec::from(self.bootstrap.to_bytes());
        if self.bootstrap.ranges_per_mode == 0 {
            postcard::to_extend(&self.split_keys, &mut out).expect("keys always encode");
        }
        out.extend(self.replicas.map(u8::from));
        self.first_version.encode_last(&mut out);
        out.into()
    }

    /// Decodes the output of [`Shape::to_bytes`].
    ///
    /// # Errors
    ///
    /// [`WireError`] if the bytes are no shape that this build knows. Not retryable.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, WireError> {
        let (bootstrap, rest) = postcard::take_from_bytes::<Bootstrap>(bytes)?;
        if usize::from(bootstrap.ranges_per_mode) > MAX_RANGES / 2 {
            return Err(WireError::Invalid("a shape has an impossible number of ranges"));
        }
        let (split_keys, rest) = match bootstrap.ranges_per_mode {
            0 => postcard::take_from_bytes(rest)?,
            _ => (Vec::<Vec<u8>>::new(), rest),
        };
        Self::check_split_keys(&split_keys).map_err(WireError::Invalid)?;
        // Both of the last fields are optional. No version is as low as a number of replicas.
        let replicas = rest.first().and_then(|byte| ReplicaCount::try_from(*byte).ok());
        let first_version = ClusterVersion::decode_last(&rest[usize::from(replicas.is_some())..])?;
        Ok(Self { bootstrap, split_keys, replicas, first_version })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use palisade_wire::NodeId;

    use super::*;

    fn shape(only: Option<Mode>, first_version: u8) -> Shape {
        let nodes = [0, 127, 128, u16::MAX].map(NodeId).to_vec();
        let bootstrap = Bootstrap { nodes, shards: 256, ranges_per_mode: 6, only };
        Shape { first_version: ClusterVersion(first_version), ..Shape::new(bootstrap) }
    }

    #[test]
    fn split_keys_give_each_shard_a_range_to_lead() {
        let (nodes, only) = ((0..8).map(NodeId).collect(), Some(Mode::Raft));
        let whole = Shape::new(Bootstrap { nodes, shards: 8, ranges_per_mode: 0, only });
        assert_eq!(whole.range_map().ranges().len(), 2);
        let shape =
            Shape { split_keys: (1..64).map(|at| vec![b'k', at]).collect(), ..whole.clone() };
        let map = Shape::from_bytes(&shape.to_bytes()).unwrap().range_map();
        let leaders: BTreeSet<_> = map.ranges()[1..].iter().map(|it| it.members[0]).collect();
        assert_eq!(leaders.len(), 64);
        assert!(map.layout().is_automatic() && map.layout().is_chosen(&[b'k', 1]));
        assert_ne!(shape.checksum(), whole.checksum());
        assert_eq!(shape.check_unchanged(&whole).unwrap_err().setting, "split_keys");
    }

    #[test]
    fn split_keys_use_all_shard_numbers_before_any_twice() {
        for (nodes, shards) in [(1, 4), (3, 16), (4, 6), (6, 4), (5, 1)] {
            let split_keys = (1..nodes * shards).map(|at: u16| at.to_be_bytes().into()).collect();
            let (nodes, only) = ((0..nodes).map(NodeId).collect(), Some(Mode::Raft));
            let whole = Shape::new(Bootstrap { nodes, shards, ranges_per_mode: 0, only });
            let map = Shape { split_keys, ..whole }.range_map();
            let leaders = map.ranges()[1..].iter().map(|it| it.members[0]);
            assert!(leaders.clone().take(shards.into()).map(|at| at.shard.0).eq(0..shards));
            assert_eq!(leaders.len(), leaders.collect::<BTreeSet<_>>().len());
        }
    }

    #[test]
    fn checksum_is_that_of_the_released_program() {
        let start = [4, 0, 0x7f, 0x80, 1, 0xff, 0xff, 3, 0x80, 2, 6];
        let ends = [(None, &[0][..]), (Some(Mode::Raft), &[1, 0]), (Some(Mode::Chain), &[1, 1])];
        for (only, end) in ends {
            let released = [&start, end].concat();
            assert_eq!(Shape::from_bytes(&released), Ok(shape(only, 19)));
            assert_eq!(shape(only, 19).to_bytes(), released);
            assert_eq!(shape(only, 19).checksum(), crc32fast::hash(&released));
        }
    }

    #[test]
    fn first_version_is_recorded_and_compared() {
        let later = shape(None, 20);
        assert_eq!(Shape::from_bytes(&later.to_bytes()).as_ref(), Ok(&later));
        assert_ne!(later.checksum(), shape(None, 19).checksum());
    }
}
