//! The handshake of a connection, on both sides.

use std::{cell::RefCell, collections::VecDeque, io, rc::Rc, time::Duration};

use bytes::{Bytes, BytesMut};
use futures_lite::FutureExt;
use palisade_control::Shape;
use palisade_wire::{
    Accepted, Acceptor, AccessKey, AccessRole, ClusterSecret, ClusterVersion, Decode, Encode,
    Frame, FrameDecoder, FrameKind, Initiator, KeyId, Keyring, NONCE_BYTES, Nonce, Offer,
    PeerAddress, Proof, Refusal, Welcome, WireError, decode_exact, write_frame,
};

use super::{framing::read_frame, refusals::ConnectionError};
use crate::{
    reactor::{Connection, sleep},
    signal::Signal,
};

/// Time limit of a handshake, on the side that accepts and on the side that connects.
const ACCEPT_TIMEOUT: Duration = Duration::from_secs(5);
const OPEN_TIMEOUT: Duration = Duration::from_secs(1);

/// Connections to a port whose handshake may be under way. One more ends the oldest, so that those
/// that send nothing keep no others out.
const MAX_HANDSHAKES: usize = 256;

/// Decides who may connect to a shard.
#[derive(Debug)]
pub(crate) struct Gate {
    pub(crate) cluster_id: u64,
    pub(crate) at: PeerAddress,
    /// The encoded shape of the cluster, for nodes without data.
    pub(crate) shape: Bytes,
    /// The key with which this shard connects to its peers.
    pub(crate) own_key: Option<AccessKey>,
    pub(crate) peers: Port,
    pub(crate) clients: Port,
}

/// A port at which a shard accepts connections.
#[derive(Debug)]
pub(crate) struct Port {
    /// The keys that are accepted.
    keys: Keyring,
    /// The connections whose handshake is under way, oldest first.
    handshakes: RefCell<VecDeque<Rc<Signal>>>,
}

impl Gate {
    /// The node proves itself with the first secret, and accepts the keys of all.
    pub(crate) fn new(
        cluster_id: u64,
        at: PeerAddress,
        shape: &Shape,
        secrets: &[ClusterSecret],
    ) -> Self {
        Self {
            cluster_id,
            at,
            shape: shape.to_bytes(),
            own_key: secrets.first().map(|secret| secret.key(AccessRole::Peer)),
            peers: Port::new(Keyring::new(secrets, &[AccessRole::Peer])),
            clients: Port::new(Keyring::new(secrets, &[AccessRole::Client, AccessRole::Admin])),
        }
    }
}

impl Port {
    fn new(keys: Keyring) -> Self {
        Self { keys, handshakes: RefCell::default() }
    }

    /// Adds a handshake. Returns the signal that ends it.
    fn begin(&self) -> Rc<Signal> {
        let signal = Rc::new(Signal::default());
        let mut handshakes = self.handshakes.borrow_mut();
        if handshakes.len() >= MAX_HANDSHAKES
            && let Some(oldest) = handshakes.pop_front()
        {
            oldest.raise();
        }
        handshakes.push_back(signal.clone());
        signal
    }

    fn end(&self, signal: &Rc<Signal>) {
        self.handshakes.borrow_mut().retain(|other| !Rc::ptr_eq(other, signal));
    }
}

/// A connection during its handshake.
#[derive(Debug)]
pub(crate) struct Handshake<'a> {
    pub(crate) connection: &'a mut Connection,
    pub(crate) decoder: &'a mut FrameDecoder,
}

impl Handshake<'_> {
    /// Accepts a connection to a port. `check` inspects the hello, and returns the id of its key.
    /// Returns the hello and what the other side may do.
    ///
    /// # Errors
    ///
    /// The refusal, which was sent, or the error of a connection that broke, was too slow, or sent
    /// no hello.
    pub(crate) async fn accept<H: Decode>(
        mut self,
        (gate, port): (&Gate, &Port),
        kind: FrameKind,
        check: impl Fn(&H) -> Result<Option<KeyId>, Refusal>,
    ) -> Result<(H, Accepted), ConnectionError> {
        let accepting = async {
            let result = self.accept_hello((gate, port), kind, check).await;
            if let Err(ConnectionError::Refused(refusal)) = &result {
                // The other side may have closed the connection.
                let _ = self.send(FrameKind::Refusal, refusal).await;
            }
            result
        };
        let ended = port.begin();
        let evicted = async {
            ended.wait().await;
            Err(ConnectionError::TimedOut)
        };
        let result = accepting.or(timeout(ACCEPT_TIMEOUT)).or(evicted).await;
        port.end(&ended);
        result
    }

    async fn accept_hello<H: Decode>(
        &mut self,
        (gate, port): (&Gate, &Port),
        kind: FrameKind,
        check: impl Fn(&H) -> Result<Option<KeyId>, Refusal>,
    ) -> Result<(H, Accepted), ConnectionError> {
        let payload = self.receive_as_acceptor(kind).await?.payload;
        let hello = decode_exact::<H>(payload.clone())?;
        let key = check(&hello)?;
        let Gate { cluster_id, at, .. } = *gate;
        let nonce = nonce(Offer::NEWEST)?;
        let welcome = Welcome { cluster_id, at, nonce, proof: None };
        let (welcome, acceptor) = Acceptor::answer(&port.keys, (payload, key), welcome, None)?;
        self.send(FrameKind::Welcome, &welcome).await?;
        if let Some(accepted) = acceptor.without_proof() {
            return Ok((hello, accepted));
        }
        let proof = self.receive_as_acceptor(FrameKind::Proof).await?.payload;
        let proof = decode_exact::<Proof>(proof)?;
        Ok((hello, acceptor.check(proof)?))
    }

    /// Opens a connection to the shard `to`, whose version must not be below `oldest`. Returns the
    /// version of the connection, and the proof to send first if one is needed.
    ///
    /// # Errors
    ///
    /// As for [`Handshake::accept`]. The refusal may come from the other side.
    pub(crate) async fn open(
        mut self,
        gate: &Gate,
        to: PeerAddress,
        initiator: &Initiator,
        oldest: ClusterVersion,
    ) -> Result<(ClusterVersion, Option<Proof>), ConnectionError> {
        let opening = async {
            let hello = initiator.hello();
            let mut out = BytesMut::new();
            write_frame(&mut out, FrameKind::PeerHello, |out| out.extend_from_slice(&hello));
            self.connection.writer.write_all(out).await.0?;
            let welcome = self.receive_as_initiator().await?.payload;
            let welcome = decode_exact::<Welcome>(welcome)?;
            if welcome.cluster_id != gate.cluster_id {
                return Err(Refusal::OtherCluster { cluster_id: welcome.cluster_id }.into());
            }
            if welcome.at != to {
                return Err(Refusal::OtherAddress.into());
            }
            let offer = Offer::of(&welcome.nonce);
            let too_old = Refusal::OtherVersion { theirs: offer.version.0, ours: oldest.0 };
            Ok((offer.accept(oldest).map_err(|_| too_old)?, initiator.check(&welcome)?))
        };
        opening.or(timeout(OPEN_TIMEOUT)).await
    }

    /// Sends the proof of a connection that was opened. Returns the refusal that follows, if any.
    pub(crate) async fn refusal_after(mut self, proof: Option<Proof>) -> Option<Refusal> {
        let asking = async {
            if let Some(proof) = proof {
                self.send(FrameKind::Proof, &proof).await?;
            }
            self.receive_as_initiator().await
        };
        match asking.or(timeout(OPEN_TIMEOUT)).await {
            Err(ConnectionError::Refused(refusal)) => Some(refusal),
            _ => None,
        }
    }

    /// Returns the next frame, which must be of a kind, or the refusal to send.
    pub(crate) async fn receive_as_acceptor(
        &mut self,
        kind: FrameKind,
    ) -> Result<Frame, ConnectionError> {
        match self.receive().await {
            Ok(frame) if frame.kind == kind => Ok(frame),
            Ok(frame) => Err(match (kind, frame.kind) {
                (FrameKind::PeerHello, FrameKind::ClientHello) => Refusal::PeerPort.into(),
                (FrameKind::ClientHello, FrameKind::PeerHello) => Refusal::OtherAddress.into(),
                _ => ConnectionError::UNEXPECTED,
            }),
            // In the words of the other side.
            Err(ConnectionError::Invalid(WireError::Version { theirs, ours })) => {
                Err(Refusal::OtherVersion { theirs: ours, ours: theirs }.into())
            }
            Err(error) => Err(error),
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
