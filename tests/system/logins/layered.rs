//! A blocking TLS session that may lie within another, as that of a tunnel does.

use std::{
    io::{self, Read, Write},
    net::TcpStream,
    time::Duration,
};

use bytes::{Buf, BytesMut};
use palisade_tls::{ClientTls, Pem, Session};
use palisade_wire::{
    ClientHello, Encode, Frame, FrameDecoder, FrameKind, Nonce, Refusal, Token, TokenHello,
    decode_exact, write_frame,
};

use super::node::Node;

pub(super) struct Layer<S> {
    below: S,
    session: Session,
    decoder: FrameDecoder,
}

impl Layer<TcpStream> {
    pub(super) fn connect(node: &Node) -> Self {
        let socket = TcpStream::connect(node.address()).unwrap();
        socket.set_nodelay(true).unwrap();
        socket.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        Self::over(socket, node)
    }
}

impl<S: Read + Write> Layer<S> {
    pub(super) fn over(below: S, node: &Node) -> Self {
        let tls = ClientTls::load(&Pem::file(node.cluster.certificates().ca_file()), None).unwrap();
        let session = Session::connect(tls.config(), &node.address().ip().to_string()).unwrap();
        let mut layer = Self { below, session, decoder: FrameDecoder::default() };
        layer.flush().unwrap();
        while layer.session.is_handshaking() {
            assert!(layer.fill(), "the connection has ended during the TLS handshake");
            layer.flush().unwrap();
        }
        layer
    }

    pub(super) fn log_in(&mut self, token: &Token, nonce: Nonce) -> Result<(), Refusal> {
        let hello = ClientHello { cluster_id: None, key: None, nonce };
        self.send(FrameKind::TokenHello, &TokenHello { hello, token: token.clone() });
        let Frame { kind, payload } = self.receive().unwrap();
        if kind == FrameKind::Welcome { Ok(()) } else { Err(decode_exact(payload).unwrap()) }
    }

    pub(super) fn send(&mut self, kind: FrameKind, message: &impl Encode) {
        let mut frame = BytesMut::new();
        write_frame(&mut frame, kind, |out| message.encode(out));
        self.write_all(&frame).unwrap();
    }

    /// Returns the next frame, or `None` at the end of the connection.
    pub(super) fn receive(&mut self) -> Option<Frame> {
        loop {
            match self.decoder.next_frame().unwrap() {
                None if self.fill() => {}
                frame => return frame,
            }
        }
    }

    /// Decrypts more bytes. Returns false at the end of the connection.
    fn fill(&mut self) -> bool {
        let mut records = [0; 4096];
        let count = self.below.read(&mut records).unwrap();
        self.session.receive(&records[..count], self.decoder.buffer()).unwrap();
        count > 0
    }
}

impl<S: Read + Write> Read for Layer<S> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while self.decoder.buffer().is_empty() && self.fill() {}
        self.decoder.buffer().reader().read(into)
    }
}

impl<S: Write> Write for Layer<S> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut records = BytesMut::new();
        self.session.send(bytes, &mut records).unwrap();
        self.below.write_all(&records).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        let mut records = BytesMut::new();
        self.session.flush(&mut records);
        self.below.write_all(&records)
    }
}
