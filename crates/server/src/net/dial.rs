//! Opens a connection to a peer: TCP, TLS as the node's mode demands, and then the hello.

use std::time::Duration;

use futures_lite::FutureExt;
use palisade_map::Endpoint;
use palisade_tls::Verified;
use palisade_wire::{
    AccessKey, ClusterVersion, FrameDecoder, FrameKind, Initiator, Offer, PeerAddress, PeerHello,
    Proof, Refusal, Welcome, decode_exact,
};

use super::{
    handshake::{Gate, Handshake, nonce, timeout},
    network::Network,
    refusals::ConnectionError,
    sockets::prepare_for_peer,
    tls_handshake,
};
use crate::reactor::Connection;

/// Time limit for each round trip of a handshake.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// A connection whose peer has proved its key.
#[derive(Debug)]
pub(crate) struct Dialed {
    pub(crate) connection: Connection,
    pub(crate) decoder: FrameDecoder,
    /// The peer's certificate, if the connection has TLS.
    pub(crate) certificate: Option<Verified>,
    pub(crate) version: ClusterVersion,
    /// This side's proof, which must be the next frame.
    pub(crate) proof: Option<Proof>,
}

impl Dialed {
    /// Opens a connection to the shard `to`, whose version must not be below `oldest`.
    ///
    /// # Errors
    ///
    /// The refusal of either side, or the error of a connection that broke or was too slow.
    pub(crate) async fn open(
        network: &Network,
        gate: &Gate,
        (to, address): (PeerAddress, &Endpoint),
        offer: Offer,
        oldest: ClusterVersion,
    ) -> Result<Self, ConnectionError> {
        let mut decoder = FrameDecoder::for_handshake();
        let (mut connection, certificate) = connect(network, address, &mut decoder, oldest).await?;
        let handshake = Handshake { connection: &mut connection, decoder: &mut decoder };
        let greeting = greet(handshake, gate, to, offer, oldest);
        let (version, proof) = greeting.or(timeout(ANSWER_TIMEOUT)).await?;
        Ok(Self { connection, decoder, certificate, version, proof })
    }

    pub(crate) async fn send_proof(&mut self) -> Result<(), ConnectionError> {
        if let Some(proof) = self.proof.take() {
            self.handshake().send(FrameKind::Proof, &proof).await?;
        }
        Ok(())
    }

    /// Sends the proof. Returns the refusal that follows, if any.
    pub(crate) async fn refusal_after_proof(mut self) -> Option<Refusal> {
        let asking = async {
            self.send_proof().await?;
            self.handshake().receive_as_initiator().await
        };
        match asking.or(timeout(ANSWER_TIMEOUT)).await {
            Err(ConnectionError::Refused(refusal)) => Some(refusal),
            _ => None,
        }
    }

    fn handshake(&mut self) -> Handshake<'_> {
        Handshake { connection: &mut self.connection, decoder: &mut self.decoder }
    }
}

/// Returns a connection that is ready for the hello, and the peer's certificate.
async fn connect(
    network: &Network,
    address: &Endpoint,
    decoder: &mut FrameDecoder,
    oldest: ClusterVersion,
) -> Result<(Connection, Option<Verified>), ConnectionError> {
    let connect_socket = async || {
        let connection = network.connect(address).await?;
        prepare_for_peer(&connection).map(|()| connection)
    };
    if let Some(tls) = &network.tls {
        let mut connection = connect_socket().await?;
        let starting =
            tls_handshake::connect(&mut connection, decoder.buffer(), &tls.identity, &address.host);
        match starting.or(timeout(ANSWER_TIMEOUT)).await {
            Err(error) if tls.is_optional() && error.shows_no_tls(oldest) => {}
            certificate => return Ok((connection, Some(certificate?))),
        }
    }
    Ok((connect_socket().await?, None))
}

/// Sends the hello, and checks the welcome. Returns the version, and the proof to send.
async fn greet(
    mut handshake: Handshake<'_>,
    gate: &Gate,
    to: PeerAddress,
    offer: Offer,
    oldest: ClusterVersion,
) -> Result<(ClusterVersion, Option<Proof>), ConnectionError> {
    let hello = PeerHello {
        cluster_id: gate.cluster_id,
        from: gate.at,
        to,
        key: gate.own_key.as_ref().map(AccessKey::id),
        nonce: nonce(offer)?,
    };
    let initiator = Initiator::new(gate.own_key, &hello).bound_to(handshake.binding()?);
    handshake.send(FrameKind::PeerHello, &hello).await?;
    let welcome = decode_exact::<Welcome>(handshake.receive_as_initiator().await?.payload)?;
    if welcome.cluster_id != gate.cluster_id {
        return Err(Refusal::OtherCluster { cluster_id: welcome.cluster_id }.into());
    }
    if welcome.at != to {
        return Err(Refusal::OtherAddress.into());
    }
    let offer = Offer::of(&welcome.nonce);
    let too_old = Refusal::OtherVersion { theirs: offer.version.0, ours: oldest.0 };
    Ok((offer.accept(oldest).map_err(|_| too_old)?, initiator.check(&welcome)?))
}
