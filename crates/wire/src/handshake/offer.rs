//! The negotiation of a connection's version.
//!
//! Programs of version 19 refuse a hello with any other field or frame version. So each side states
//! its newest version inside its nonce, as TLS 1.3 does for its downgrade protection:
//!
//! ```text
//! offset  bytes  field
//!      0      8  "palisade"
//!      8      1  the newest version of the sender
//!      9      1  flags: 1 asks for the shape of the cluster, 2 for its time, 4 states a node
//!     10      2  with the flag 4, the node in whose process the client runs; otherwise random
//!     12     20  random
//! ```
//!
//! A nonce without the marker is that of version 19. The connection has the older of both
//! versions. The proofs cover the nonces, and so the negotiation.

use super::messages::{Nonce, Refusal};
use crate::{ClusterVersion, NodeId};

const MARKER: [u8; 8] = *b"palisade";
const VERSION_AT: usize = MARKER.len();
const FLAGS_AT: usize = VERSION_AT + 1;
const NODE_AT: usize = FLAGS_AT + 1;

/// What one side of a connection states in its nonce.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Offer {
    /// The newest version that it knows.
    pub version: ClusterVersion,
    /// True for a node without data, which expects one [`Shape`](crate::FrameKind::Shape) frame.
    pub asks_shape: bool,
    /// True for a connection that carries only [`Time`](crate::FrameKind::Time) frames.
    pub asks_time: bool,
    /// The node in whose process a client runs. It only guides the placement of leaders.
    pub client_node: Option<NodeId>,
}

impl Offer {
    /// The offer of this build for an ordinary connection.
    pub const NEWEST: Self = Self {
        version: ClusterVersion::NEWEST,
        asks_shape: false,
        asks_time: false,
        client_node: None,
    };

    /// Returns a nonce that holds this offer, and the last bytes of `random`.
    pub fn in_nonce(self, mut random: Nonce) -> Nonce {
        random[..VERSION_AT].copy_from_slice(&MARKER);
        random[VERSION_AT] = self.version.0;
        random[FLAGS_AT] = u8::from(self.asks_shape) | u8::from(self.asks_time) << 1;
        if let Some(node) = self.client_node {
            random[FLAGS_AT] |= 4;
            random[NODE_AT..][..2].copy_from_slice(&node.0.to_le_bytes());
        }
        random
    }

    /// Returns the offer in the other side's nonce.
    pub fn of(nonce: &Nonce) -> Self {
        if !nonce.starts_with(&MARKER) {
            return Self { version: ClusterVersion::OLDEST, ..Self::NEWEST };
        }
        let (version, flags) = (ClusterVersion(nonce[VERSION_AT]), nonce[FLAGS_AT]);
        let node = NodeId(u16::from_le_bytes([nonce[NODE_AT], nonce[NODE_AT + 1]]));
        let client_node = (flags & 4 != 0).then_some(node);
        Self { version, asks_shape: flags & 1 != 0, asks_time: flags & 2 != 0, client_node }
    }

    /// Returns the version of a connection to the side that made this offer.
    ///
    /// # Errors
    ///
    /// [`Refusal::OtherVersion`], in the words of that side, if its version is below `oldest`.
    pub fn accept(self, oldest: ClusterVersion) -> Result<ClusterVersion, Refusal> {
        if self.version < oldest {
            return Err(Refusal::OtherVersion { theirs: oldest.0, ours: self.version.0 });
        }
        Ok(self.version.min(ClusterVersion::NEWEST))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connection_has_the_older_version_of_both_sides() {
        let (oldest, newest) = (ClusterVersion::OLDEST, ClusterVersion::NEWEST);
        let (version, client_node) = (ClusterVersion(newest.0 + 5), Some(NodeId(300)));
        let later = Offer { version, asks_shape: true, asks_time: true, client_node };
        assert_eq!(Offer::of(&Offer::NEWEST.in_nonce([7; 32])), Offer::NEWEST);
        assert_eq!(Offer::of(&later.in_nonce([7; 32])), later);
        assert_eq!(later.accept(oldest), Ok(newest));
        let released = Offer::of(&[7; 32]);
        assert_eq!((released.accept(oldest), released.asks_shape), (Ok(oldest), false));
        let refusal = Refusal::OtherVersion { theirs: newest.0, ours: oldest.0 };
        assert_eq!(released.accept(newest), Err(refusal));
    }
}
