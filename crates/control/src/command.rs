//! The commands in the log of the control plane's range.

use bytes::Bytes;
use palisade_wire::{ClusterVersion, WireError, decode_cold};

use crate::{Chunk, Decision};

// The first bytes of commands. A decision begins with the number of its kind of change, which stays
// below these.
const RECOVER: u8 = 0x7e;
const FINALIZE: u8 = 0x7f;

/// A command in the log of the control plane's range.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ControlCommand {
    /// Changes the range map.
    Decide(Decision),
    /// Raises the cluster version. All data directories must refuse older programs before this is
    /// proposed. From version 20 on.
    Finalize(ClusterVersion),
    /// Carries a chunk of a recovered map, which replaces the ranges with its last chunk. From
    /// version 20 on.
    Recover {
        /// The chunk of the encoded map.
        chunk: Chunk,
        /// As in a [`Decision`].
        proposed_us: u64,
    },
}

impl ControlCommand {
    /// Encodes the command as the payload of an entry.
    pub fn to_bytes(&self) -> Bytes {
        match self {
            Self::Decide(decision) => decision.to_bytes(),
            Self::Recover { chunk, proposed_us } => {
                let encoded = postcard::to_stdvec(&(RECOVER, chunk, proposed_us));
                encoded.expect("a chunk always encodes").into()
            }
            Self::Finalize(version) => {
                let mut out = vec![FINALIZE];
                version.encode_last(&mut out);
                out.into()
            }
        }
    }

    /// Decodes the output of [`ControlCommand::to_bytes`].
    ///
    /// # Errors
    ///
    /// [`WireError`] if the bytes are no command that this build knows. Not retryable.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, WireError> {
        match bytes {
            [FINALIZE, version @ ..] => ClusterVersion::decode_last(version).map(Self::Finalize),
            [RECOVER, rest @ ..] => {
                decode_cold(rest).map(|(chunk, proposed_us)| Self::Recover { chunk, proposed_us })
            }
            _ => Decision::from_bytes(bytes).map(Self::Decide),
        }
    }
}
