//! Everything that is fixed when a cluster is created.

use bytes::Bytes;
use palisade_wire::{ClusterVersion, Mode, WireError};

use crate::{Bootstrap, MAX_RANGES};

/// The settings and the version with which a cluster was created. Each shard records them at its
/// first start, and ignores peers that have others.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shape {
    /// The settings from which the first range map is computed.
    pub bootstrap: Bootstrap,
    /// The version at which the cluster began. It is part of the shape, so that a node which takes
    /// itself for a founder can't pass its newer version to a running cluster.
    pub first_version: ClusterVersion,
}

impl Shape {
    /// Returns the shape of a cluster that this build creates.
    pub fn new(bootstrap: Bootstrap) -> Self {
        Self { bootstrap, first_version: ClusterVersion::NEWEST }
    }

    /// Returns the checksum by which peers compare shapes. It is computed from the values, so it
    /// stays when their encoding changes. It never changes for an existing cluster: a later
    /// setting counts only in clusters that begin at its version.
    pub fn checksum(&self) -> u32 {
        let Self { bootstrap: Bootstrap { nodes, shards, ranges_per_mode, only }, first_version } =
            self;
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
        if !(1..=MAX_RANGES / 2).contains(&bootstrap.ranges_per_mode.into()) {
            return Err(WireError::Invalid("a shape has an impossible number of ranges"));
        }
        Ok(Self { bootstrap, first_version: ClusterVersion::decode_last(rest)? })
    }
}

#[cfg(test)]
mod tests {
    use palisade_wire::NodeId;

    use super::*;

    fn shape(only: Option<Mode>, first_version: u8) -> Shape {
        let nodes = [0, 127, 128, u16::MAX].map(NodeId).to_vec();
        let bootstrap = Bootstrap { nodes, shards: 256, ranges_per_mode: 6, only };
        Shape { bootstrap, first_version: ClusterVersion(first_version) }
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
