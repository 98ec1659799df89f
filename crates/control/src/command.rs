//! The commands in the log of the control plane's range.

use bytes::Bytes;
use palisade_access::{Policy, PolicyUpdate};
use palisade_wire::{ClusterVersion, WireError, decode_cold};

use crate::{Chunk, Decision};

// The first bytes of commands. A decision begins with the number of its kind of change, which stays
// below these.
const UPDATE_POLICY: u8 = 0x7c;
const RECOVER_POLICY: u8 = 0x7d;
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
    /// Changes users or roles. From version 20 on.
    UpdatePolicy {
        /// The changes.
        update: PolicyUpdate,
        /// As in a [`Decision`]. It dates new tokens and revocations.
        proposed_us: u64,
    },
    /// Replaces an earlier policy by the one that has survived a recovery. From version 20 on.
    RecoverPolicy(Policy),
}

impl ControlCommand {
    /// Encodes the command as the payload of an entry.
    pub fn to_bytes(&self) -> Bytes {
        match self {
            Self::Decide(decision) => decision.to_bytes(),
            Self::Recover { chunk, proposed_us } => {
                let encoded = postcard::to_vec(&(RECOVER, chunk, proposed_us));
                encoded.expect("a chunk always encodes").into()
            }
            Self::UpdatePolicy { update, proposed_us } => {
                let encoded = postcard::to_vec(&(UPDATE_POLICY, update, proposed_us));
                encoded.expect("an update always encodes").into()
            }
            Self::RecoverPolicy(policy) => {
                [&[RECOVER_POLICY], &policy.to_bytes()[..]].concat().into()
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
            [UPDATE_POLICY, rest @ ..] => decode_cold(rest)
                .map(|(update, proposed_us)| Self::UpdatePolicy { update, proposed_us }),
            [RECOVER_POLICY, rest @ ..] => Policy::from_bytes(rest).map(Self::RecoverPolicy),
            _ => Decision::from_bytes(bytes).map(Self::Decide),
        }
    }
}
