//! A policy together with its encoding.

use std::sync::Arc;

use bytes::Bytes;
use palisade_access::Policy;
use palisade_wire::WireError;

/// A policy that is encoded once, for all checkpoints and peers. Clones share both forms.
#[derive(Clone, Debug)]
pub(crate) struct StoredPolicy {
    decoded: Arc<Policy>,
    encoded: Bytes,
}

impl StoredPolicy {
    pub(crate) fn new(policy: Policy) -> Self {
        Self { encoded: policy.to_bytes(), decoded: policy.into() }
    }

    pub(crate) fn decode(encoded: Bytes) -> Result<Self, WireError> {
        Ok(Self { decoded: Policy::from_bytes(&encoded)?.into(), encoded })
    }

    pub(crate) fn get(&self) -> &Arc<Policy> {
        &self.decoded
    }

    pub(crate) fn number(&self) -> u64 {
        self.decoded.number()
    }

    /// Returns the encoding. The first policy is neither stored nor sent, as at version 19.
    pub(crate) fn encoded(&self) -> Option<&Bytes> {
        (self.number() > 0).then_some(&self.encoded)
    }

    /// Returns the length of that encoding.
    pub(crate) fn bytes(&self) -> usize {
        self.encoded().map_or(0, Bytes::len)
    }
}

impl Default for StoredPolicy {
    fn default() -> Self {
        Self::new(Policy::default())
    }
}
