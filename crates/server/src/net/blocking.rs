//! A blocking connection to a peer port, for the time before the executors run.

use std::{
    io::{self, Read, Write},
    net::TcpStream,
    time::{Duration, Instant},
};

use bytes::BytesMut;
use palisade_client::resolver::look_up;
use palisade_map::Endpoint;
use palisade_tls::{Session, TlsError};
use palisade_wire::{
    ChannelBinding, ClusterVersion, Encode, Frame, FrameDecoder, FrameKind, decode_exact,
    write_frame,
};

use super::refusals::ConnectionError;
use crate::tls::NodeTls;

/// Time limit for a connection to open, and for all answers on it. It allows for the longest round
/// trip that a cluster may have.
const TIMEOUT: Duration = Duration::from_secs(3);

/// A short-lived connection, with or without TLS.
pub(super) struct BlockingPeer {
    stream: TcpStream,
    session: Option<Session>,
    pub(super) decoder: FrameDecoder,
    /// No read begins after this time, so a peer that trickles bytes can't hold up the start.
    deadline: Instant,
}

impl BlockingPeer {
    /// Connects as the node's TLS mode demands.
    pub(super) fn open(address: &Endpoint, tls: Option<&NodeTls>) -> Result<Self, ConnectionError> {
        let mut peer = Self::connect(address)?;
        let Some(tls) = tls else { return Ok(peer) };
        let session = Session::connect(tls.identity.to_peer_port(), &address.host.to_string())?;
        match peer.start_tls(session) {
            Err(error) if tls.is_optional() && error.shows_no_tls(ClusterVersion::OLDEST) => {
                Ok(Self::connect(address)?)
            }
            started => started.map(|()| peer),
        }
    }

    fn connect(address: &Endpoint) -> io::Result<Self> {
        let addresses = look_up(address)?;
        let dial = |address| TcpStream::connect_timeout(address, TIMEOUT);
        let stream = dial(&addresses[0])
            .or_else(|error| addresses[1..].iter().find_map(|next| dial(next).ok()).ok_or(error))?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        stream.set_write_timeout(Some(TIMEOUT))?;
        let (decoder, deadline) = (FrameDecoder::for_handshake(), Instant::now() + TIMEOUT);
        Ok(Self { stream, session: None, decoder, deadline })
    }

    fn start_tls(&mut self, session: Session) -> Result<(), ConnectionError> {
        self.session = Some(session);
        self.process(&[])?;
        while self.session.as_ref().is_some_and(Session::is_handshaking) {
            self.read()?;
        }
        Ok(())
    }

    pub(super) fn binding(&self) -> Result<Option<ChannelBinding>, TlsError> {
        self.session.as_ref().map(Session::binding).transpose()
    }

    pub(super) fn send(&mut self, kind: FrameKind, message: &impl Encode) -> io::Result<()> {
        let mut out = BytesMut::new();
        write_frame(&mut out, kind, |out| message.encode(out));
        if let Some(session) = &mut self.session {
            session.send(&out.split(), &mut out)?;
        }
        self.stream.write_all(&out)
    }

    /// Returns the next frame, which must be of a kind, or the refusal that came instead.
    pub(super) fn receive(&mut self, kind: FrameKind) -> Result<Frame, ConnectionError> {
        loop {
            match self.decoder.next_frame()? {
                Some(frame) if frame.kind == kind => return Ok(frame),
                Some(Frame { kind: FrameKind::Refusal, payload }) => {
                    return Err(ConnectionError::Refused(decode_exact(payload)?));
                }
                Some(_) => return Err(ConnectionError::UNEXPECTED),
                None => self.read()?,
            }
        }
    }

    fn read(&mut self) -> Result<(), ConnectionError> {
        if Instant::now() > self.deadline {
            return Err(ConnectionError::TimedOut);
        }
        let mut bytes = [0; 4096];
        match self.stream.read(&mut bytes)? {
            0 => Err(ConnectionError::Closed),
            read => self.process(&bytes[..read]),
        }
    }

    /// Passes received bytes to the decoder, and sends the session's answer or alert.
    fn process(&mut self, bytes: &[u8]) -> Result<(), ConnectionError> {
        let Some(session) = &mut self.session else {
            self.decoder.buffer().extend_from_slice(bytes);
            return Ok(());
        };
        let (processed, mut answer) =
            (session.receive(bytes, self.decoder.buffer()), BytesMut::new());
        session.flush(&mut answer);
        let written = self.stream.write_all(&answer);
        processed?;
        Ok(written?)
    }
}
