//! The commands in the log of the control plane's range.

use bytes::Bytes;
use palisade_wire::{ClusterVersion, WireError};

use crate::Decision;

/// The first byte of [`ControlCommand::Finalize`]. A decision begins with the number of its kind of
/// change, which stays below this.
const FINALIZE: u8 = 0x7f;

/// A command in the log of the control plane's range.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ControlCommand {
    /// Changes the range map.
    Decide(Decision),
    /// Raises the cluster version. All data directories must refuse older programs before this is
    /// proposed. From version 20 on.
    Finalize(ClusterVersion),
}

impl ControlCommand {
    /// Encodes the command as the payload of an entry.
    pub fn to_bytes(&self) -> Bytes {
        match self {
            Self::Decide(decision) => decision.to_bytes(),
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
            _ => Decision::from_bytes(bytes).map(Self::Decide),
        }
    }
}
