//! The test's side of a connection with a node.

use std::{
    io::{self, Read, Write},
    net::TcpStream,
};

use bytes::BytesMut;
use palisade_cluster::Cluster;
use palisade_tls::{ClientTls, Issued, Pem, Session, TlsError};
use palisade_wire::{
    AccessRole, ClientHello, Encode, Frame, FrameDecoder, FrameKind, Initiator, NodeId, Offer,
    PeerAddress, PeerHello, Refusal, ShardId, decode_exact, write_frame,
};

use super::{HOST, PATIENCE};

/// Why a connection has ended.
#[derive(Debug, PartialEq)]
pub(super) enum End {
    Closed,
    Tls(TlsError),
    Refused(Refusal),
}

/// A blocking connection with TLS.
pub(super) struct Peer {
    socket: TcpStream,
    pub(super) session: Session,
    pub(super) decoder: FrameDecoder,
}

impl Peer {
    pub(super) fn start_tls(socket: TcpStream, session: Session) -> Result<Self, End> {
        socket.set_read_timeout(Some(PATIENCE)).and_then(|()| socket.set_nodelay(true)).unwrap();
        let mut peer = Self { socket, session, decoder: FrameDecoder::default() };
        while peer.session.is_handshaking() {
            let mut records = BytesMut::new();
            peer.session.flush(&mut records);
            peer.socket.write_all(&records).unwrap();
            peer.read()?;
        }
        Ok(peer)
    }

    /// Connects to node 0 as node 1, with a certificate and the cluster's secret.
    pub(super) fn log_in(cluster: &Cluster, own: &Issued) -> Result<Self, End> {
        let [chain, key] = [&*own.certificate_pem, &own.key_pem].map(Pem::bytes);
        let tls =
            ClientTls::load(&Pem::file(cluster.certificates().ca_file()), Some((&chain, &key)));
        let socket = TcpStream::connect(cluster.peer_address(0)).unwrap();
        let mut peer =
            Self::start_tls(socket, Session::connect(tls.unwrap().config(), HOST).unwrap())?;
        let (hello, initiator) = hello(cluster);
        peer.greet(&frame(FrameKind::PeerHello, &hello), initiator)?;
        Ok(peer)
    }

    /// Logs in at node 0 as a client, and sends the first bytes of a tunnel to node 1.
    pub(super) fn tunnel(cluster: &Cluster, first_bytes: &[u8]) -> Self {
        let socket = TcpStream::connect(cluster.addresses()[0]).unwrap();
        let mut client = Self::start_tls(socket, client_session(cluster)).unwrap();
        let key = cluster.secret().unwrap().key(AccessRole::Client);
        let nonce = Offer::NEWEST.in_nonce([7; _]);
        let hello = ClientHello { cluster_id: None, key: Some(key.id()), nonce };
        client
            .greet(&frame(FrameKind::ClientHello, &hello), Initiator::new(Some(key), &hello))
            .unwrap();
        client.send(&frame(FrameKind::Tunnel, &PeerAddress { node: NodeId(1), shard: ShardId(0) }));
        client.send(first_bytes);
        client
    }

    fn greet(&mut self, hello: &[u8], initiator: Initiator) -> Result<(), End> {
        self.send(hello);
        let welcome = decode_exact(self.receive()?.payload).unwrap();
        let proof = initiator.bound_to(self.session.binding().ok()).check(&welcome).unwrap();
        self.send(&frame(FrameKind::Proof, &proof.unwrap()));
        Ok(())
    }

    pub(super) fn send(&mut self, frame: &[u8]) {
        let mut records = BytesMut::new();
        self.session.send(frame, &mut records).unwrap();
        self.socket.write_all(&records).unwrap();
    }

    pub(super) fn receive(&mut self) -> Result<Frame, End> {
        loop {
            match self.decoder.next_frame().unwrap() {
                Some(Frame { kind: FrameKind::Refusal, payload }) => {
                    return Err(End::Refused(decode_exact(payload).unwrap()));
                }
                Some(frame) => return Ok(frame),
                None => self.read()?,
            }
        }
    }

    pub(super) fn read(&mut self) -> Result<(), End> {
        let mut bytes = [0; 4096];
        match self.socket.read(&mut bytes) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => Ok(()),
            Ok(0) => Err(End::Closed),
            read => self
                .session
                .receive(&bytes[..read.unwrap()], self.decoder.buffer())
                .map_err(End::Tls),
        }
    }
}

pub(super) fn hello(cluster: &Cluster) -> (PeerHello, Initiator) {
    let [to, from] = [0, 1].map(|node| PeerAddress { node: NodeId(node), shard: ShardId(0) });
    let key = cluster.secret().unwrap().key(AccessRole::Peer);
    let cluster_id = cluster.client_options().cluster_id.unwrap();
    let nonce = Offer::NEWEST.in_nonce([7; _]);
    let hello = PeerHello { cluster_id, from, to, key: Some(key.id()), nonce };
    (hello, Initiator::new(Some(key), &hello))
}

pub(super) fn frame(kind: FrameKind, message: &impl Encode) -> BytesMut {
    let mut out = BytesMut::new();
    write_frame(&mut out, kind, |out| message.encode(out));
    out
}

pub(super) fn client_session(cluster: &Cluster) -> Session {
    let tls = ClientTls::load(&Pem::file(cluster.certificates().ca_file()), None).unwrap();
    Session::connect(tls.config(), HOST).unwrap()
}
