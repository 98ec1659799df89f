//! The handshake of a client, after that of TLS.

use palisade_tls::Verified;
use palisade_wire::{Accepted, AccessRole, ClientHello, ClusterVersion, Offer, Refusal, Token};

use crate::{
    access::{
        accounts::Seat,
        login::{Claim, Login},
        places::Place,
    },
    executor::Executor,
    net::{
        handshake::{Gate, Handshake},
        refusals::ConnectionError,
    },
};

/// Verifies the credential of a client, and counts its connection. Returns its offer too, with the
/// version of the connection.
pub(super) async fn log_in(
    (executor, gate): (&Executor, &Gate),
    handshake: &mut Handshake<'_>,
    certificate: Option<Verified>,
    place: &Place,
) -> Result<(Login, Seat, Offer), ConnectionError> {
    let (hello, payload, token) = handshake.receive_client_hello().await?;
    let claim = claim_of(gate, &hello, token, certificate);
    place.actor.replace(Some(claim.actor()));
    let version = check_hello(executor, gate, &hello, &claim)?;
    let mut login = executor.log_in(claim).map_err(Refusal::from)?;
    place.actor.replace(Some(login.actor.clone()));
    let seat = |login: &Login| executor.clients.borrow_mut().seat(login).map_err(Refusal::from);
    if !login.claim.is_of_user() {
        // A client expects a refusal before the welcome, but an unproved key must hold no place.
        place.room(login.priority())?;
        seat(&login)?;
        let proved = match handshake.welcome_key((gate, &gate.clients), payload, hello.key).await? {
            Accepted::Open => Claim::Anonymous,
            Accepted::As(AccessRole::Client) => Claim::ClientKey,
            Accepted::As(AccessRole::Admin) => Claim::AdminKey,
            Accepted::As(AccessRole::Peer) => return Err(Refusal::UnknownKey.into()),
        };
        login = executor.log_in(proved).map_err(Refusal::from)?;
    }
    let seat = seat(&login)?;
    place.occupy(login.priority())?;
    if login.claim.is_of_user() {
        handshake.welcome_user(gate).await?;
    }
    Ok((login, seat, Offer { version, ..Offer::of(&hello.nonce) }))
}

/// Chooses a key before a token, and a token before a certificate.
fn claim_of(
    gate: &Gate,
    hello: &ClientHello,
    token: Option<Token>,
    certificate: Option<Verified>,
) -> Claim {
    match (hello.key, token, certificate) {
        (Some(key), ..) if gate.admin_keys.contains(&key) => Claim::AdminKey,
        (Some(_), ..) => Claim::ClientKey,
        (None, Some(token), _) => Claim::Token(token.hash()),
        (None, None, Some(certificate)) => Claim::Certificate(Box::new(certificate)),
        (None, None, None) => Claim::Anonymous,
    }
}

/// Returns the version of the connection.
fn check_hello(
    executor: &Executor,
    gate: &Gate,
    hello: &ClientHello,
    claim: &Claim,
) -> Result<ClusterVersion, Refusal> {
    if hello.cluster_id.is_some_and(|expected| expected != gate.cluster_id) {
        return Err(Refusal::OtherCluster { cluster_id: gate.cluster_id });
    }
    let mut oldest = executor.oldest_client();
    if claim.is_of_user() {
        // A client of version 19 can't follow a user's view of the range map.
        oldest = oldest.max(ClusterVersion::RECORDED_VERSIONS);
    }
    Offer::of(&hello.nonce).accept(oldest)
}
