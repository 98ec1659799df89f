//! Decides when the cluster has locked a client out, so that its calls fail at once.
//!
//! A client is locked out while both hold:
//! - The last try to connect has failed at every shard.
//! - Most shards refuse for good. A single node may be misconfigured while the others restart. The
//!   refusal of a gateway counts for the shards behind it.
//!
//! The client keeps dialing, so a renewed certificate ends the lockout.

use std::collections::BTreeMap;

use palisade_wire::{LoginRefusal, PeerAddress};

use crate::ClientError;

/// How long after the client's start a shard may not know a new credential, in microseconds.
const SPREAD_US: u64 = 2_000_000;

/// The results of a client's latest tries to connect. Times count from the client's start.
#[derive(Debug, Default)]
pub(crate) struct Lockout {
    shards: BTreeMap<PeerAddress, Logins>,
}

#[derive(Debug, Default)]
struct Logins {
    was_admitted: bool,
    has_failed: bool,
    /// The cause of that failure, if it will last.
    refusal: Option<ClientError>,
}

impl Lockout {
    pub(crate) fn add_shard(&mut self, at: PeerAddress) {
        self.shards.insert(at, Logins::default());
    }

    pub(crate) fn remove_shard(&mut self, at: PeerAddress) {
        self.shards.remove(&at);
    }

    pub(crate) fn opened(&mut self, at: PeerAddress) {
        self.shards.insert(at, Logins { was_admitted: true, ..Logins::default() });
    }

    /// Records a try that has failed, with its error if something has answered.
    pub(crate) fn failed(&mut self, at: PeerAddress, error: Option<ClientError>, now_us: u64) {
        let logins = self.shards.entry(at).or_default();
        logins.has_failed = true;
        logins.refusal = error.filter(|error| match error {
            ClientError::LoginRefused { refusal, .. } if is_of_policy(*refusal) => {
                logins.was_admitted || now_us >= SPREAD_US
            }
            ClientError::LoginRefused { .. } | ClientError::Tls { .. } => !error.is_retryable(),
            _ => false,
        });
    }

    /// Returns the error for all calls, if the client is locked out.
    pub(crate) fn error(&self) -> Option<&ClientError> {
        let mut refusals = self.shards.values().filter_map(|logins| logins.refusal.as_ref());
        let is_locked_out = self.shards.values().all(|logins| logins.has_failed)
            && 2 * refusals.clone().count() > self.shards.len();
        refusals.next().filter(|_| is_locked_out)
    }
}

/// Returns true if a shard with a newer policy may admit the same credential.
fn is_of_policy(refusal: LoginRefusal) -> bool {
    matches!(
        refusal,
        LoginRefusal::UnknownToken
            | LoginRefusal::UnknownUser
            | LoginRefusal::CertificatesDisabled
            | LoginRefusal::CertificateRevoked
            | LoginRefusal::CertificateTooOld
    )
}

#[cfg(test)]
mod tests {
    use palisade_wire::{NodeId, ShardId};

    use super::*;

    fn at(node: u16) -> PeerAddress {
        PeerAddress { node: NodeId(node), shard: ShardId(0) }
    }

    fn refused(refusal: LoginRefusal) -> Option<ClientError> {
        Some(ClientError::refused(([127, 0, 0, 1], 7000).into(), refusal.into()))
    }

    #[test]
    fn lockout_needs_failures_of_all_shards_and_refusals_of_most() {
        let (mut lockout, revoked) = (Lockout::default(), refused(LoginRefusal::UnknownToken));
        (0..3).for_each(|node| lockout.opened(at(node)));
        (0..2).for_each(|node| lockout.failed(at(node), revoked.clone(), 0));
        assert_eq!(lockout.error(), None);
        lockout.failed(at(2), None, 0);
        assert_eq!(lockout.error(), revoked.as_ref());
        lockout.failed(at(1), refused(LoginRefusal::UsersUnknown), 0);
        assert_eq!(lockout.error(), None);
    }

    #[test]
    fn new_token_has_time_to_reach_the_shards() {
        let (mut lockout, unknown) = (Lockout::default(), refused(LoginRefusal::UnknownToken));
        lockout.failed(at(0), unknown.clone(), SPREAD_US - 1);
        assert_eq!(lockout.error(), None);
        lockout.failed(at(0), unknown.clone(), SPREAD_US);
        assert_eq!(lockout.error(), unknown.as_ref());
        lockout.opened(at(0));
        assert_eq!(lockout.error(), None);
    }
}
