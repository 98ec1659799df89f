//! The steps of a connection's handshake.

use std::{cell::RefCell, collections::BTreeMap, io, time::Duration};

use bytes::{Bytes, BytesMut};
use futures_lite::FutureExt;
use palisade_map::{Host, Shape};
use palisade_tls::{Opening, TlsError, Verified};
use palisade_wire::{
    Accepted, Acceptor, AccessKey, AccessRole, ChannelBinding, ClientHello, ClusterSecret, Encode,
    Frame, FrameDecoder, FrameKind, KeyId, Keyring, LoginRefusal, NONCE_BYTES, NodeId, Nonce,
    Offer, PeerAddress, Proof, Refusal, Token, TokenHello, Welcome, WireError, decode_exact,
    write_frame,
};

use super::{
    framing::read_frame,
    refusals::{ConnectionError, Side},
    tls_handshake,
};
use crate::{
    reactor::{Connection, sleep},
    tls::NodeTls,
};

/// Time limit of a handshake on the side that accepts, including that of TLS.
const ACCEPT_TIMEOUT: Duration = Duration::from_secs(5);

/// Decides who may connect to a shard.
#[derive(Debug)]
pub(crate) struct Gate {
    pub(crate) cluster_id: u64,
    pub(crate) at: PeerAddress,
    /// The encoded shape of the cluster, for nodes without data.
    pub(crate) shape: Bytes,
    /// The key with which this shard connects to its peers.
    pub(crate) own_key: Option<AccessKey>,
    /// A hello that names one of these keys may prove it at a full port.
    pub(crate) admin_keys: Vec<KeyId>,
    pub(crate) peers: Port,
    pub(crate) clients: Port,
    tls: Option<NodeTls>,
    /// The hosts at which this shard dials its peers. Their certificates must be valid for those.
    peer_hosts: RefCell<BTreeMap<NodeId, Host>>,
}

/// A port at which a shard accepts connections.
#[derive(Debug)]
pub(crate) struct Port {
    side: Side,
    /// The keys that are accepted.
    keys: Keyring,
}

impl Gate {
    /// The node proves itself with the first secret, and accepts the keys of all.
    pub(crate) fn new(
        cluster_id: u64,
        at: PeerAddress,
        shape: &Shape,
        secrets: &[ClusterSecret],
        tls: Option<NodeTls>,
    ) -> Self {
        Self {
            cluster_id,
            at,
            shape: shape.to_bytes(),
            own_key: secrets.first().map(|secret| secret.key(AccessRole::Peer)),
            admin_keys: secrets.iter().map(|secret| secret.key(AccessRole::Admin).id()).collect(),
            peers: Port { side: Side::Peer, keys: Keyring::new(secrets, &[AccessRole::Peer]) },
            clients: Port {
                side: Side::Client,
                keys: Keyring::new(secrets, &[AccessRole::Client, AccessRole::Admin]),
            },
            tls,
            peer_hosts: RefCell::default(),
        }
    }

    pub(crate) fn set_peer_host(&self, node: NodeId, host: Host) {
        self.peer_hosts.borrow_mut().insert(node, host);
    }

    pub(crate) fn peer_host(&self, node: NodeId) -> Option<Host> {
        self.peer_hosts.borrow().get(&node).cloned()
    }

    /// Returns a welcome without a proof.
    fn welcome(&self) -> io::Result<Welcome> {
        let Self { cluster_id, at, .. } = *self;
        Ok(Welcome { cluster_id, at, nonce: nonce(Offer::NEWEST)?, proof: None })
    }
}

/// A connection during its handshake.
#[derive(Debug)]
pub(crate) struct Handshake<'a> {
    pub(crate) connection: &'a mut Connection,
    pub(crate) decoder: &'a mut FrameDecoder,
}

impl Handshake<'_> {
    /// Accepts a connection to a port, within the time of a handshake. Begins TLS if the other
    /// side does, and then calls `log_in` with that side's certificate.
    ///
    /// # Errors
    ///
    /// The refusal, which was sent, or the error of a connection that broke, was too slow, or sent
    /// no hello.
    pub(crate) async fn accept<T>(
        mut self,
        (gate, port): (&Gate, &Port),
        log_in: impl AsyncFnOnce(&mut Self, Option<Verified>) -> Result<T, ConnectionError>,
    ) -> Result<T, ConnectionError> {
        let accepting = async {
            // Boxed, so that the task of an open connection keeps no room for this step.
            let result = match Box::pin(self.accept_tls(gate.tls.as_ref(), port.side)).await {
                Ok(certificate) => log_in(&mut self, certificate).await,
                Err(error) => Err(error),
            };
            if let Err(ConnectionError::Refused(refusal)) = &result {
                // The other side may have closed the connection.
                let _ = self.send(FrameKind::Refusal, refusal).await;
            }
            result
        };
        accepting.or(timeout(ACCEPT_TIMEOUT)).await
    }

    async fn accept_tls(
        &mut self,
        tls: Option<&NodeTls>,
        side: Side,
    ) -> Result<Option<Verified>, ConnectionError> {
        let received = self.decoder.buffer();
        match tls_handshake::sniff(&mut self.connection.reader, received).await? {
            Opening::Tls => {
                let identity = tls.map(|tls| &tls.identity);
                tls_handshake::accept(self.connection, received, identity, side).await
            }
            Opening::Plain if tls.is_none_or(NodeTls::is_optional) => Ok(None),
            Opening::Plain => {
                self.receive_or_refuse_version().await?;
                Err(Refusal::from(LoginRefusal::TlsNeeded).into())
            }
        }
    }

    /// Returns a client's hello, the payload of its frame, and its token if it has one.
    pub(crate) async fn receive_client_hello(
        &mut self,
    ) -> Result<(ClientHello, Bytes, Option<Token>), ConnectionError> {
        let Frame { kind, payload } = self.receive_or_refuse_version().await?;
        match kind {
            FrameKind::ClientHello => Ok((decode_exact(payload.clone())?, payload, None)),
            FrameKind::TokenHello if self.connection.is_tls() => {
                let TokenHello { hello, token } = decode_exact(payload.clone())?;
                Ok((hello, payload, Some(token)))
            }
            FrameKind::TokenHello => Err(Refusal::from(LoginRefusal::TlsNeeded).into()),
            FrameKind::PeerHello => Err(Refusal::OtherAddress.into()),
            _ => Err(ConnectionError::UNEXPECTED),
        }
    }

    /// Answers an encoded hello that names `key`, and checks the proof that follows. Returns what
    /// the other side may do.
    pub(crate) async fn welcome_key(
        &mut self,
        (gate, port): (&Gate, &Port),
        hello: Bytes,
        key: Option<KeyId>,
    ) -> Result<Accepted, ConnectionError> {
        let (welcome, acceptor) =
            Acceptor::answer(&port.keys, (hello, key), gate.welcome()?, self.binding()?)?;
        self.send(FrameKind::Welcome, &welcome).await?;
        if let Some(accepted) = acceptor.without_proof() {
            return Ok(accepted);
        }
        let proof = self.receive_as_acceptor(FrameKind::Proof).await?.payload;
        Ok(acceptor.check(decode_exact::<Proof>(proof)?)?)
    }

    /// Answers the hello of a user, which has verified this node through TLS.
    pub(crate) async fn welcome_user(&mut self, gate: &Gate) -> Result<(), ConnectionError> {
        Ok(self.send(FrameKind::Welcome, &gate.welcome()?).await?)
    }

    /// Returns the bytes that bind a proof to the TLS session, if there is one.
    pub(super) fn binding(&self) -> Result<Option<ChannelBinding>, TlsError> {
        self.connection.session().map(|session| session.binding()).transpose()
    }

    /// Returns the next frame, which must be of a kind, or the refusal to send.
    pub(crate) async fn receive_as_acceptor(
        &mut self,
        kind: FrameKind,
    ) -> Result<Frame, ConnectionError> {
        let frame = self.receive_or_refuse_version().await?;
        match (kind, frame.kind) {
            _ if frame.kind == kind => Ok(frame),
            (FrameKind::PeerHello, FrameKind::ClientHello | FrameKind::TokenHello) => {
                Err(Refusal::PeerPort.into())
            }
            (FrameKind::ClientHello, FrameKind::PeerHello) => Err(Refusal::OtherAddress.into()),
            _ => Err(ConnectionError::UNEXPECTED),
        }
    }

    async fn receive_or_refuse_version(&mut self) -> Result<Frame, ConnectionError> {
        match self.receive().await {
            // In the words of the other side.
            Err(ConnectionError::Invalid(WireError::Version { theirs, ours })) => {
                Err(Refusal::OtherVersion { theirs: ours, ours: theirs }.into())
            }
            result => result,
        }
    }

    /// Returns a welcome, or the refusal that came instead.
    pub(crate) async fn receive_as_initiator(&mut self) -> Result<Frame, ConnectionError> {
        let frame = self.receive().await?;
        match frame.kind {
            FrameKind::Welcome => Ok(frame),
            FrameKind::Refusal => Err(ConnectionError::Refused(decode_exact(frame.payload)?)),
            _ => Err(ConnectionError::UNEXPECTED),
        }
    }

    async fn receive(&mut self) -> Result<Frame, ConnectionError> {
        read_frame(&mut self.connection.reader, self.decoder).await
    }

    pub(crate) async fn send(&mut self, kind: FrameKind, message: &impl Encode) -> io::Result<()> {
        let mut out = BytesMut::new();
        write_frame(&mut out, kind, |out| message.encode(out));
        self.connection.writer.write_all(out).await.0
    }
}

pub(crate) async fn timeout<T>(limit: Duration) -> Result<T, ConnectionError> {
    sleep(limit).await;
    Err(ConnectionError::TimedOut)
}

/// Returns the nonce for one handshake.
pub(crate) fn nonce(offer: Offer) -> io::Result<Nonce> {
    let mut nonce = [0; NONCE_BYTES];
    getrandom::fill(&mut nonce).map_err(io::Error::other)?;
    Ok(offer.in_nonce(nonce))
}
