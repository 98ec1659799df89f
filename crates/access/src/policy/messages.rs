//! The requests of administrators about the policy, and their replies.

use std::sync::Arc;

use bytes::Bytes;
use palisade_wire::{Outcome, decode_cold};
use serde::{Deserialize, Serialize};

use super::{Policy, PolicyError, PolicyLimit, PolicyUpdate};

/// The payload of [`Operation::Policy`](palisade_wire::Operation::Policy). Each request is
/// linearizable, and may be sent any number of times.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PolicyRequest {
    /// Reads the policy.
    Read,
    /// Reads only its number, as the base of an update.
    Number,
    /// Changes it.
    Update(PolicyUpdate),
}

impl PolicyRequest {
    /// Encodes the request.
    pub fn to_bytes(&self) -> Bytes {
        postcard::to_vec(self).expect("a request always encodes").into()
    }

    /// Decodes the output of [`PolicyRequest::to_bytes`].
    ///
    /// # Errors
    ///
    /// [`PolicyError::Malformed`], or an error of [`PolicyUpdate::check`]. Not retryable.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, PolicyError> {
        // A decoded change takes many times the memory of its encoding.
        if bytes.len() > 2 * PolicyLimit::RequestBytes.max() {
            return Err(PolicyError::Limit(PolicyLimit::RequestBytes));
        }
        let request = decode_cold(bytes).map_err(|_| PolicyError::Malformed)?;
        if let Self::Update(update) = &request {
            update.check()?;
        }
        Ok(request)
    }
}

/// The payload of [`Outcome::Policy`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PolicyReply {
    /// Answers [`PolicyRequest::Read`].
    Policy(Arc<Policy>),
    /// Answers [`PolicyRequest::Number`].
    Number(u64),
    /// The update has taken effect, and has produced the policy with this number.
    Updated(u64),
    /// The request has failed.
    Failed(PolicyError),
}

impl PolicyReply {
    /// Encodes the reply.
    pub fn to_outcome(&self) -> Outcome {
        Outcome::Policy(postcard::to_vec(self).expect("a reply always encodes").into())
    }

    /// Decodes the payload of an outcome. Invalid bytes become [`PolicyError::Malformed`].
    pub fn from_bytes(bytes: &[u8]) -> Self {
        decode_cold(bytes).unwrap_or(Self::Failed(PolicyError::Malformed))
    }

    /// Returns the answer to [`PolicyRequest::Read`].
    ///
    /// # Errors
    ///
    /// The error in the reply, or [`PolicyError::Malformed`] if it answers another request.
    pub fn into_policy(self) -> Result<Arc<Policy>, PolicyError> {
        match self {
            Self::Policy(policy) => Ok(policy),
            Self::Failed(error) => Err(error),
            Self::Number(_) | Self::Updated(_) => Err(PolicyError::Malformed),
        }
    }
}
