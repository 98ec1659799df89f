//! A blocking connection over TLS to one shard, for tests of single requests.

use std::{
    io::{ErrorKind, Read, Write},
    net::{SocketAddr, TcpStream},
    time::Duration,
};

use bytes::BytesMut;
use palisade_cluster::Cluster;
use palisade_tls::{ClientTls, Pem, Session};
use palisade_wire::{
    AccessKey, ClientHello, Encode, Frame, FrameDecoder, FrameKind, Initiator, Messages, Offer,
    Operation, Outcome, Refusal, Request, Response, Token, TokenHello, Welcome, decode_exact,
    write_frame,
};

/// The credential in the hello.
#[derive(Clone, Debug)]
pub(crate) enum Login {
    None,
    Key(AccessKey),
    Token(Token),
}

pub(crate) struct RawConnection {
    socket: TcpStream,
    session: Session,
    decoder: FrameDecoder,
    /// The rest of the last frame.
    responses: Option<Messages>,
}

impl RawConnection {
    /// Logs in at the client port of a shard.
    pub(crate) fn open(
        cluster: &Cluster,
        address: SocketAddr,
        login: Login,
    ) -> Result<Self, Refusal> {
        let tls = ClientTls::load(&Pem::file(cluster.certificates().ca_file()), None).unwrap();
        Self::open_with(&tls, address, login)
    }

    /// Logs in with other TLS settings, such as a client certificate.
    pub(crate) fn open_with(
        tls: &ClientTls,
        address: SocketAddr,
        login: Login,
    ) -> Result<Self, Refusal> {
        let mut raw = Self::begin_tls(tls, address);
        let key = if let Login::Key(key) = login { Some(key) } else { None };
        let nonce = Offer::NEWEST.in_nonce([7; _]);
        let hello = ClientHello { cluster_id: None, key: key.map(|it| it.id()), nonce };
        match login {
            Login::Token(token) => {
                raw.send_frame(FrameKind::TokenHello, &TokenHello { hello, token });
            }
            _ => raw.send_frame(FrameKind::ClientHello, &hello),
        }
        let frame = raw.receive_frame().map_err(|it| it.expect("the node answers a hello"))?;
        let welcome: Welcome = decode_exact(frame.payload).unwrap();
        let initiator = Initiator::new(key, &hello).bound_to(raw.session.binding().ok());
        if let Some(proof) = initiator.check(&welcome)? {
            raw.send_frame(FrameKind::Proof, &proof);
        }
        Ok(raw)
    }

    fn begin_tls(tls: &ClientTls, address: SocketAddr) -> Self {
        let socket = TcpStream::connect(address).unwrap();
        socket.set_nodelay(true).unwrap();
        socket.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        let session = Session::connect(tls.config(), &address.ip().to_string()).unwrap();
        let mut raw = Self { socket, session, decoder: FrameDecoder::default(), responses: None };
        raw.decoder.expect_responses();
        loop {
            let mut records = BytesMut::new();
            raw.session.flush(&mut records);
            raw.socket.write_all(&records).unwrap();
            if !raw.session.is_handshaking() {
                return raw;
            }
            assert!(raw.read(), "the node has closed the connection during the TLS handshake");
        }
    }

    /// Sends a request, and returns the next outcome.
    pub(crate) fn ask(&mut self, operation: Operation) -> Outcome {
        self.send(&Request::new(1, operation));
        self.receive().unwrap().outcome
    }

    pub(crate) fn send(&mut self, request: &Request) {
        self.send_frame(FrameKind::Request, request);
    }

    /// Returns the next response, or fails with a refusal, or with `None` at the end.
    pub(crate) fn receive(&mut self) -> Result<Response, Option<Refusal>> {
        if self.responses.as_ref().is_none_or(Messages::have_ended) {
            self.responses = Some(Messages::of(self.receive_frame()?));
        }
        Ok(self.responses.as_mut().unwrap().take().unwrap())
    }

    pub(crate) fn send_frame(&mut self, kind: FrameKind, message: &impl Encode) {
        let (mut frame, mut records) = (BytesMut::new(), BytesMut::new());
        write_frame(&mut frame, kind, |out| message.encode(out));
        self.session.send(&frame, &mut records).unwrap();
        // The next read reports a closed connection, with its refusal.
        let _ = self.socket.write_all(&records);
    }

    fn receive_frame(&mut self) -> Result<Frame, Option<Refusal>> {
        loop {
            match self.decoder.next_frame().unwrap() {
                Some(Frame { kind: FrameKind::Refusal, payload }) => {
                    return Err(Some(decode_exact(payload).unwrap()));
                }
                Some(frame) => return Ok(frame),
                None if self.read() => {}
                None => return Err(None),
            }
        }
    }

    /// Waits for more bytes. Returns false at the end of the connection.
    fn read(&mut self) -> bool {
        let mut records = [0; 16 * 1024];
        let count = match self.socket.read(&mut records) {
            Err(error) if error.kind() == ErrorKind::Interrupted => return true,
            Err(error) if error.kind() == ErrorKind::ConnectionReset => 0,
            read => read.expect("the node answers or closes the connection"),
        };
        self.session.receive(&records[..count], self.decoder.buffer()).unwrap();
        count > 0
    }
}
