//! Opens one connection to a shard: the socket, the handshake, and a tunnel.

use std::{io, net::SocketAddr, time::Duration};

use bytes::BytesMut;
use palisade_wire::{
    AccessKey, ClientHello, ClusterVersion, Encode, Frame, FrameDecoder, FrameKind, Initiator,
    NONCE_BYTES, Offer, Operation, Outcome, PeerAddress, Refusal, Request, Response, Welcome,
    WireError, decode_exact, write_frame,
};
use socket2::{SockRef, TcpKeepalive};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::Instant,
};

use super::connect_error::ConnectError;

const READ_BYTES: usize = 64 * 1024;

/// How long a connection may be idle before the kernel probes the shard, the interval of the
/// probes, and how many of them stay unanswered before the connection ends.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(10);
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(5);
const KEEPALIVE_PROBES: u32 = 3;

/// How long sent bytes may stay unacknowledged before the connection ends. The router gives it up
/// earlier if an answer is due.
const USER_TIMEOUT: Duration = Duration::from_secs(20);

/// The cluster that a client expects, and the key with which it proves itself.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Access {
    /// `None` accepts any cluster.
    pub(crate) cluster_id: Option<u64>,
    pub(crate) key: Option<AccessKey>,
}

/// A connection after the handshake.
pub(crate) struct Opened {
    pub(crate) stream: TcpStream,
    pub(crate) decoder: FrameDecoder,
    pub(crate) round_trip_us: u64,
    /// True if it leads through a seed, instead of the advertised address of the shard.
    pub(crate) is_tunnel: bool,
    welcome: Welcome,
}

impl Opened {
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

    /// Returns a connection to the shard `at`: this one, or a tunnel through its shard.
    pub(crate) async fn extend_to(
        mut self,
        at: PeerAddress,
        access: Access,
    ) -> Result<Self, ConnectError> {
        if self.welcome.at == at {
            return Ok(Self { is_tunnel: true, ..self });
        }
        if self.node_version() < ClusterVersion::RECORDED_VERSIONS {
            return Err(ConnectError::NoAnswer);
        }
        let mut out = BytesMut::new();
        write_frame(&mut out, FrameKind::Tunnel, |out| at.encode(out));
        self.stream.write_all(&out).await?;
        Self { is_tunnel: true, ..greet(self.stream, access).await? }.check_shard(at)
    }

    /// Sends one request, and returns its outcome.
    pub(crate) async fn ask(&mut self, operation: Operation) -> Result<Outcome, ConnectError> {
        let request = Request::new(0, operation);
        let mut out = BytesMut::new();
        write_frame(&mut out, FrameKind::Request, |out| request.encode(out));
        self.stream.write_all(&out).await?;
        let frame = read_frame(&mut self.stream, &mut self.decoder).await?;
        Ok(decode_exact::<Response>(frame.payload)?.outcome)
    }
}

/// Opens a connection, which may still be refused in its first answer.
pub(crate) async fn open(address: SocketAddr, access: Access) -> Result<Opened, ConnectError> {
    let stream = TcpStream::connect(address).await?;
    prepare(&stream)?;
    greet(stream, access).await
}

/// Runs the handshake on a stream.
async fn greet(mut stream: TcpStream, access: Access) -> Result<Opened, ConnectError> {
    let Access { cluster_id, key } = access;
    let mut nonce = [0; NONCE_BYTES];
    getrandom::fill(&mut nonce).map_err(ConnectError::NoEntropy)?;
    let nonce = Offer::NEWEST.in_nonce(nonce);
    let hello = ClientHello { cluster_id, key: key.as_ref().map(AccessKey::id), nonce };
    let initiator = Initiator::new(key, &hello);
    let mut out = BytesMut::new();
    write_frame(&mut out, FrameKind::ClientHello, |out| {
        out.extend_from_slice(&initiator.hello());
    });
    let sent = Instant::now();
    stream.write_all(&out).await?;
    let mut decoder = FrameDecoder::for_handshake();
    let frame = read_frame(&mut stream, &mut decoder).await?;
    let round_trip_us = u64::try_from(sent.elapsed().as_micros()).unwrap_or(u64::MAX);
    let welcome = decode_exact::<Welcome>(frame.payload)?;
    if frame.kind != FrameKind::Welcome {
        return Err(WireError::Invalid("the first frame is no welcome").into());
    }
    if cluster_id.is_some_and(|expected| expected != welcome.cluster_id) {
        return Err(Refusal::OtherCluster { cluster_id: welcome.cluster_id }.into());
    }
    if let Some(proof) = initiator.check(&welcome)? {
        out.clear();
        write_frame(&mut out, FrameKind::Proof, |out| proof.encode(out));
        stream.write_all(&out).await?;
    }
    decoder.expect_responses();
    Ok(Opened { stream, decoder, round_trip_us, is_tunnel: false, welcome })
}

/// Sets the options of a connection: small frames leave at once, and a connection whose other side
/// has vanished ends.
fn prepare(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let socket = SockRef::from(stream);
    let keepalive = TcpKeepalive::new()
        .with_time(KEEPALIVE_IDLE)
        .with_interval(KEEPALIVE_INTERVAL)
        .with_retries(KEEPALIVE_PROBES);
    socket.set_tcp_keepalive(&keepalive)?;
    socket.set_tcp_user_timeout(Some(USER_TIMEOUT))
}

/// Returns the next frame of a stream, unless it is a refusal.
async fn read_frame(
    stream: &mut (impl AsyncRead + Unpin),
    decoder: &mut FrameDecoder,
) -> Result<Frame, ConnectError> {
    loop {
        match decoder.next_frame()? {
            Some(Frame { kind: FrameKind::Refusal, payload }) => {
                return Err(ConnectError::Refused(decode_exact(payload)?));
            }
            Some(frame) => return Ok(frame),
            None => read(stream, decoder).await?,
        }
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
