//! Only a node whose directory was lost or replaced is refused. A copy that all peers have seen
//! surpassed sends no vote, entry, acknowledgement or request.
//!
//! No false alarm: a shard sends such messages only to peers that have accepted its start.

use palisade_shard::{PeerBody, PeerMessage, Shard};
use palisade_wire::PeerAddress;

#[derive(Debug)]
pub(crate) struct Admission;

impl Admission {
    pub(crate) const HONEST: &str = "a node with its own directory is never refused";
    pub(crate) const COPY: &str = "an older copy takes no part";

    /// Checks a shard whose directory holds all that it has synced.
    pub(crate) fn check_honest(at: PeerAddress, shard: &Shard) -> Result<(), String> {
        shard.refusal().map_or(Ok(()), |cause| Err(format!("{at}: {cause}")))
    }

    /// Checks the messages of a turn of a shard whose directory is a surpassed copy.
    pub(crate) fn check_copy(
        at: PeerAddress,
        sends: &[(PeerAddress, PeerMessage)],
    ) -> Result<(), String> {
        let is_harmless = |body: &PeerBody| {
            matches!(
                body,
                PeerBody::Hello(_)
                    | PeerBody::Ranges(_)
                    | PeerBody::MapQuery(_)
                    | PeerBody::MapReply(_)
            )
        };
        let sent = sends.iter().find(|(_, message)| !is_harmless(&message.body));
        sent.map_or(Ok(()), |(to, message)| Err(format!("{at} sends {to} {message:?}")))
    }
}
