//! Opens one connection to a shard: TLS, the login, and a tunnel.

use std::{io, net::SocketAddr};

use bytes::BytesMut;
use palisade_map::Host;
use palisade_wire::{
    AccessKey, ChannelBinding, ClientHello, ClusterVersion, Encode, Frame, FrameDecoder, FrameKind,
    Initiator, NONCE_BYTES, Offer, Operation, Outcome, PeerAddress, Refusal, Rejection, Request,
    Response, TokenHello, Welcome, WireError, decode_exact, write_frame,
};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWriteExt},
    time::Instant,
};

use super::{
    access::Access,
    connect_error::ConnectError,
    stream::{READ_BYTES, Stream, connect, encrypt},
};
use crate::own_node::OwnNode;

/// A connection after the handshake.
pub(crate) struct Opened {
    pub(crate) stream: Box<dyn Stream>,
    /// The other end of the socket. For a tunnel, that is the gateway. A pipe has port 0.
    pub(crate) address: SocketAddr,
    pub(crate) decoder: FrameDecoder,
    pub(crate) round_trip_us: u64,
    /// True if it leads through a seed, instead of the advertised address of the shard.
    pub(crate) is_tunnel: bool,
    welcome: Welcome,
}

impl Opened {
    /// Returns a connection to a listener that plays the shard `at`.
    #[cfg(test)]
    pub(super) async fn without_handshake(address: SocketAddr, at: PeerAddress) -> Self {
        let (stream, decoder) = (connect(address).await.unwrap(), FrameDecoder::default());
        let welcome = Welcome { cluster_id: 1, at, nonce: [0; NONCE_BYTES], proof: None };
        Self { stream, address, decoder, round_trip_us: 0, is_tunnel: false, welcome }
    }

    /// Returns the newest version that the node's program knows.
    pub(crate) fn node_version(&self) -> ClusterVersion {
        Offer::of(&self.welcome.nonce).version
    }

    /// Returns the id of the shard's cluster.
    pub(crate) fn cluster_id(&self) -> u64 {
        self.welcome.cluster_id
    }

    /// Returns the connection, if it leads to the shard `at`.
    pub(crate) fn check_shard(self, at: PeerAddress) -> Result<Self, ConnectError> {
        if self.welcome.at == at { Ok(self) } else { Err(Refusal::OtherAddress.into()) }
    }

    /// Returns a connection to the shard `at`: this one, or a tunnel through its shard. A tunnel
    /// has a TLS session of its own, in which the shard is verified for `host`.
    pub(crate) async fn extend_to(
        mut self,
        at: PeerAddress,
        host: &Host,
        access: &Access,
    ) -> Result<Self, ConnectError> {
        if self.welcome.at == at {
            return Ok(Self { is_tunnel: true, ..self });
        }
        if self.node_version() < ClusterVersion::RECORDED_VERSIONS {
            return Err(ConnectError::NoAnswer);
        }
        send(&mut self.stream, FrameKind::Tunnel, &at).await?;
        let tunnel = greet(self.stream, self.address, host, access).await?;
        Self { is_tunnel: true, ..tunnel }.check_shard(at)
    }

    /// Sends one request, and returns its outcome.
    pub(crate) async fn ask(&mut self, operation: Operation) -> Result<Outcome, ConnectError> {
        send(&mut self.stream, FrameKind::Request, &Request::new(0, operation)).await?;
        let frame = read_frame(&mut self.stream, &mut self.decoder).await?;
        Ok(match decode_exact::<Response>(frame.payload)?.outcome {
            Outcome::Denied(_) => Outcome::Rejected(Rejection::NotPermitted),
            outcome => outcome,
        })
    }
}

/// Opens a connection, which may still be refused in its first answer. With TLS, the node is
/// verified for `host`.
pub(crate) async fn open(
    address: SocketAddr,
    host: &Host,
    access: &Access,
) -> Result<Opened, ConnectError> {
    greet(connect(address).await?, address, host, access).await
}

/// Begins TLS on a stream if the client uses it, and logs in.
pub(super) async fn greet(
    stream: Box<dyn Stream>,
    address: SocketAddr,
    host: &Host,
    access: &Access,
) -> Result<Opened, ConnectError> {
    let Some(tls) = &access.tls else { return log_in(stream, address, None, access).await };
    // The state of a TLS handshake would add kilobytes to each future that may dial.
    let (stream, binding) = Box::pin(encrypt(stream, &tls.certificates, host)).await?;
    log_in(stream, address, Some(binding), access).await
}

async fn log_in(
    mut stream: Box<dyn Stream>,
    address: SocketAddr,
    binding: Option<ChannelBinding>,
    access: &Access,
) -> Result<Opened, ConnectError> {
    let Access { cluster_id, key, ref tls, ref own_node } = *access;
    let mut nonce = [0; NONCE_BYTES];
    getrandom::fill(&mut nonce).map_err(ConnectError::NoEntropy)?;
    let client_node = own_node.as_ref().map(OwnNode::id);
    let nonce = Offer { client_node, ..Offer::NEWEST }.in_nonce(nonce);
    let hello = ClientHello { cluster_id, key: key.as_ref().map(AccessKey::id), nonce };
    let sent = Instant::now();
    let written = match tls.as_ref().and_then(|tls| tls.token.clone()) {
        Some(token) => send(&mut stream, FrameKind::TokenHello, &TokenHello { hello, token }).await,
        None => send(&mut stream, FrameKind::ClientHello, &hello).await,
    };
    let mut decoder = FrameDecoder::for_handshake();
    // A node that has closed the connection may have sent the cause, such as a TLS alert.
    let frame = read_frame(&mut stream, &mut decoder).await?;
    written?;
    let round_trip_us = u64::try_from(sent.elapsed().as_micros()).unwrap_or(u64::MAX);
    let welcome = decode_exact::<Welcome>(frame.payload)?;
    if frame.kind != FrameKind::Welcome {
        return Err(WireError::Invalid("the first frame is no welcome").into());
    }
    if cluster_id.is_some_and(|expected| expected != welcome.cluster_id) {
        return Err(Refusal::OtherCluster { cluster_id: welcome.cluster_id }.into());
    }
    if let Some(proof) = Initiator::new(key, &hello).bound_to(binding).check(&welcome)? {
        send(&mut stream, FrameKind::Proof, &proof).await?;
    }
    decoder.expect_responses();
    Ok(Opened { stream, address, decoder, round_trip_us, is_tunnel: false, welcome })
}

async fn send(
    stream: &mut Box<dyn Stream>,
    kind: FrameKind,
    message: &impl Encode,
) -> io::Result<()> {
    let mut out = BytesMut::new();
    write_frame(&mut out, kind, |out| message.encode(out));
    stream.write_all(&out).await?;
    stream.flush().await
}

/// Returns the next frame of a stream, unless it is a refusal.
async fn read_frame(
    stream: &mut Box<dyn Stream>,
    decoder: &mut FrameDecoder,
) -> Result<Frame, ConnectError> {
    loop {
        match next_frame(decoder)? {
            Some(frame) => return Ok(frame),
            None => read(stream, decoder).await?,
        }
    }
}

/// Returns the next frame that has arrived, unless it is a refusal.
pub(crate) fn next_frame(decoder: &mut FrameDecoder) -> Result<Option<Frame>, ConnectError> {
    match decoder.next_frame()? {
        Some(Frame { kind: FrameKind::Refusal, payload }) => {
            Err(ConnectError::Refused(decode_exact(payload)?))
        }
        frame => Ok(frame),
    }
}

/// Reads the bytes that a stream has, or waits for the first. Fails at its end.
pub(crate) async fn read(
    stream: &mut (impl AsyncRead + Unpin),
    decoder: &mut FrameDecoder,
) -> Result<(), ConnectError> {
    decoder.buffer().reserve(READ_BYTES);
    if stream.read_buf(decoder.buffer()).await? > 0 { Ok(()) } else { Err(ConnectError::NoAnswer) }
}
