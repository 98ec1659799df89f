//! A node without data asks its peers for the shape of the cluster.
//!
//! The problem: a configuration may omit keys of the shape, and their defaults may differ between
//! the program that created the cluster and this one. The version at which the cluster began is in
//! no configuration. So the recorded shape counts: that in this node's logs, else that of a peer.
//!
//! A founder that no peer answers creates the cluster. A node that joins waits for an answer.

use std::{
    io::{Read, Write},
    net::{SocketAddr, TcpStream},
    thread,
    time::{Duration, Instant},
};

use bytes::BytesMut;
use palisade_control::Shape;
use palisade_wire::{
    AccessKey, ClusterVersion, Encode, Frame, FrameDecoder, FrameKind, Initiator, Offer,
    PeerAddress, PeerHello, ShardId, Welcome, decode_exact, write_frame,
};
use thiserror::Error;

use crate::{Config, handshake::nonce};

/// Time limit of a connection, and of each read and write on it.
const TIMEOUT: Duration = Duration::from_secs(1);

/// Pause between two questions of a node that joins.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Interval between two log lines of a node that waits.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// Why a peer has not sent the shape.
#[derive(Debug, Error)]
enum NoAnswer {
    #[error(transparent)]
    Io(#[from] std::io::Error),
    #[error(transparent)]
    Wire(#[from] palisade_wire::WireError),
    #[error(transparent)]
    Refused(#[from] palisade_wire::Refusal),
    #[error("it ends the connection, or sends an unexpected frame")]
    Unexpected,
}

/// Returns the shape of the cluster for a node whose logs have recorded none. Calls `check_stop`
/// while it waits.
pub(crate) fn discover(
    config: &Config,
    key: Option<AccessKey>,
    mut check_stop: impl FnMut(),
) -> Shape {
    let mut report_due = Instant::now();
    loop {
        let failures = match ask_all(config, key) {
            Ok(recorded) => return config.shape(Some(&recorded)),
            Err(_) if !config.own().joined => return config.shape(None),
            Err(failures) => failures.join("; "),
        };
        if Instant::now() >= report_due {
            report_due = Instant::now() + REPORT_INTERVAL;
            tracing::info!("this node joins the cluster, and waits for a peer: {failures}");
        }
        check_stop();
        thread::sleep(RETRY_PAUSE);
    }
}

/// Asks all peers at once. Returns the shape that began first, or why each peer has sent none.
fn ask_all(config: &Config, key: Option<AccessKey>) -> Result<Shape, Vec<String>> {
    let answers: Vec<_> = thread::scope(|scope| {
        let others = config.nodes.iter().filter(|other| other.node != config.node);
        let asking = others.map(|other| {
            let to = PeerAddress { node: other.node, shard: ShardId(0) };
            let address = SocketAddr::new(other.host, other.peer_port);
            scope.spawn(move || ask(config, key, to, address).map_err(|why| format!("{to}: {why}")))
        });
        let asking: Vec<_> = asking.collect();
        asking.into_iter().map(|thread| thread.join().expect("a panic ends the process")).collect()
    });
    let oldest = answers.iter().flatten().min_by_key(|shape| shape.first_version).cloned();
    oldest.ok_or_else(|| answers.into_iter().filter_map(Result::err).collect())
}

fn ask(
    config: &Config,
    key: Option<AccessKey>,
    to: PeerAddress,
    address: SocketAddr,
) -> Result<Shape, NoAnswer> {
    let stream = TcpStream::connect_timeout(&address, TIMEOUT)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.set_write_timeout(Some(TIMEOUT))?;
    let mut peer = Peer { stream, decoder: FrameDecoder::default() };
    let hello = PeerHello {
        cluster_id: config.cluster_id,
        from: PeerAddress { node: config.node, ..to },
        to,
        key: key.as_ref().map(AccessKey::id),
        nonce: nonce(Offer { asks_shape: true, ..Offer::NEWEST })?,
    };
    peer.send(FrameKind::PeerHello, &hello)?;
    let welcome = decode_exact::<Welcome>(peer.receive(FrameKind::Welcome)?.payload)?;
    let proof = Initiator::new(key, &hello).check(&welcome)?;
    if Offer::of(&welcome.nonce).version == ClusterVersion::OLDEST {
        return Ok(config.shape_of_oldest_program());
    }
    proof.map_or(Ok(()), |proof| peer.send(FrameKind::Proof, &proof))?;
    Ok(Shape::from_bytes(&peer.receive(FrameKind::Shape)?.payload)?)
}

/// A blocking connection: the executors do not run yet.
struct Peer {
    stream: TcpStream,
    decoder: FrameDecoder,
}

impl Peer {
    fn send(&mut self, kind: FrameKind, message: &impl Encode) -> Result<(), NoAnswer> {
        let mut out = BytesMut::new();
        write_frame(&mut out, kind, |out| message.encode(out));
        Ok(self.stream.write_all(&out)?)
    }

    fn receive(&mut self, kind: FrameKind) -> Result<Frame, NoAnswer> {
        let mut bytes = [0; 512];
        loop {
            match self.decoder.next_frame()? {
                Some(frame) if frame.kind == kind => return Ok(frame),
                Some(Frame { kind: FrameKind::Refusal, payload }) => {
                    return Err(NoAnswer::Refused(decode_exact(payload)?));
                }
                Some(_) => return Err(NoAnswer::Unexpected),
                None => match self.stream.read(&mut bytes)? {
                    0 => return Err(NoAnswer::Unexpected),
                    read => self.decoder.buffer().extend_from_slice(&bytes[..read]),
                },
            }
        }
    }
}
