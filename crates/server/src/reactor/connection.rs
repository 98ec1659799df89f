//! A connection on any executor, with or without TLS.
//!
//! Invariants:
//! - The reader never writes, so both halves may wait at once.
//! - Dropping a read loses no bytes. After a dropped write, the connection must be closed.

use std::{
    cell::{Ref, RefCell},
    io, mem,
    net::TcpStream,
    os::fd::RawFd,
    rc::Rc,
};

use bytes::BytesMut;
use palisade_sync::Pipe;
use palisade_tls::Session;
use socket2::SockRef;

use super::{
    socket::{SocketReader, SocketWriter},
    tasks::yield_now,
};

/// Limit on the bytes that are encrypted at once. A usual batch of frames fits, and a large message
/// lets the shard run between its pieces.
const PIECE_BYTES: usize = 256 * 1024;

/// A connection.
#[derive(Debug)]
pub(crate) struct Connection {
    pub(crate) reader: Reader,
    pub(crate) writer: Writer,
}

/// The receiving side of a connection.
#[derive(Debug)]
pub(crate) struct Reader {
    socket: SocketReader,
    tls: Option<TlsHalf>,
}

/// The sending side of a connection. Dropping it sends the last alert of its session.
#[derive(Debug)]
pub(crate) struct Writer {
    socket: SocketWriter,
    /// `None` for a pipe.
    descriptor: Option<RawFd>,
    tls: Option<TlsHalf>,
    /// True from the encryption of records until all of them are written.
    is_within_records: bool,
}

#[derive(Clone, Debug)]
struct TlsHalf {
    session: Rc<RefCell<Session>>,
    /// Empty between calls, and kept for its capacity.
    records: BytesMut,
}

impl Connection {
    pub(super) fn new(reader: SocketReader, writer: SocketWriter, descriptor: RawFd) -> Self {
        Self::of_halves(reader, writer, Some(descriptor))
    }

    /// Returns a connection with another thread of this process.
    pub(crate) fn of_pipe(Pipe { reader, writer }: Pipe) -> Self {
        Self::of_halves(SocketReader::Pipe(reader, 0), SocketWriter::Pipe(writer), None)
    }

    fn of_halves(reader: SocketReader, writer: SocketWriter, descriptor: Option<RawFd>) -> Self {
        Self {
            reader: Reader { socket: reader, tls: None },
            writer: Writer { socket: writer, descriptor, tls: None, is_within_records: false },
        }
    }

    /// Runs the handshake of a session, through which all later bytes pass. `received` has the
    /// bytes that were read already, and afterwards the plaintext that came with the handshake.
    ///
    /// # Errors
    ///
    /// A [`palisade_tls::TlsError`], whose alert was sent, or the failure or end of the stream.
    pub(crate) async fn start_tls(
        &mut self,
        mut session: Session,
        received: &mut BytesMut,
    ) -> io::Result<()> {
        let mut records = mem::take(received);
        loop {
            let processed = session.receive(&records, received);
            records.clear();
            session.flush(&mut records);
            let written;
            (written, records) = self.writer.socket.write_all(records).await;
            processed?;
            written?;
            if !session.is_handshaking() {
                break;
            }
            records.clear();
            if session.has_ended() || self.reader.socket.read(&mut records).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        let half = TlsHalf { session: Rc::new(RefCell::new(session)), records: BytesMut::new() };
        (self.reader.tls, self.writer.tls) = (Some(half.clone()), Some(half));
        Ok(())
    }

    /// Returns `None` for a pipe.
    pub(crate) fn socket(&self) -> Option<SockRef<'_>> {
        self.writer.descriptor.as_ref().map(SockRef::from)
    }

    pub(crate) fn is_tls(&self) -> bool {
        self.reader.tls.is_some()
    }

    /// Returns the TLS session, whose handshake has ended.
    pub(crate) fn session(&self) -> Option<Ref<'_, Session>> {
        self.reader.tls.as_ref().map(|tls| tls.session.borrow())
    }

    /// Takes the connection from this executor, for another thread. Adds the plaintext that the
    /// executor has received ahead to `received`.
    pub(crate) async fn detach(
        self,
        received: &mut BytesMut,
    ) -> io::Result<(TcpStream, Option<Session>)> {
        let stream = self.socket().ok_or(io::ErrorKind::Unsupported)?.try_clone()?.into();
        let Self { reader, mut writer } = self;
        writer.tls = None;
        let unread = reader.socket.into_unread().await;
        let Some(tls) = reader.tls else {
            received.extend_from_slice(&unread);
            return Ok((stream, None));
        };
        let mut session = Rc::into_inner(tls.session).expect("the last owner").into_inner();
        session.receive(&unread, received)?;
        Ok((stream, Some(session)))
    }
}

impl Reader {
    /// Waits for bytes, and adds up to 64 KiB to `into`, or with TLS 80 KiB. Returns their number,
    /// or 0 at the end of the stream.
    pub(crate) async fn read(&mut self, into: &mut BytesMut) -> io::Result<usize> {
        let Some(TlsHalf { session, records }) = &mut self.tls else {
            return self.socket.read(into).await;
        };
        let before = into.len();
        // A frame states its length, so an end without `close_notify` can't shorten a message.
        while !session.borrow().has_ended() && self.socket.read(records).await? > 0 {
            let processed = session.borrow_mut().receive(records, into);
            records.clear();
            processed?;
            if into.len() > before {
                break;
            }
            // A stream of records without contents must not keep the thread.
            futures_lite::future::yield_now().await;
        }
        Ok(into.len() - before)
    }
}

impl Writer {
    /// Writes all bytes. Returns their memory for reuse.
    pub(crate) async fn write_all(&mut self, bytes: BytesMut) -> (io::Result<()>, BytesMut) {
        let Some(tls) = &mut self.tls else { return self.socket.write_all(bytes).await };
        self.is_within_records = true;
        let written = tls.write_all(&bytes, &mut self.socket).await;
        self.is_within_records = written.is_err();
        (written, bytes)
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        if let Some(TlsHalf { session, records }) = &mut self.tls
            && let Some(descriptor) = &self.descriptor
            && !self.is_within_records
        {
            session.borrow_mut().close(records);
            // If the socket has no room, the other side sees only its end.
            let flags = libc::MSG_DONTWAIT | libc::MSG_NOSIGNAL;
            let _ = SockRef::from(descriptor).send_with_flags(records, flags);
        }
    }
}

impl TlsHalf {
    async fn write_all(&mut self, plaintext: &[u8], socket: &mut SocketWriter) -> io::Result<()> {
        for (index, piece) in plaintext.chunks(PIECE_BYTES).enumerate() {
            if index > 0 {
                yield_now().await;
            }
            self.session.borrow_mut().send(piece, &mut self.records)?;
            let written;
            (written, self.records) = socket.write_all(mem::take(&mut self.records)).await;
            self.records.clear();
            written?;
        }
        if plaintext.len() > PIECE_BYTES {
            // An idle connection does not keep the memory of a large message.
            self.records = BytesMut::new();
        }
        Ok(())
    }
}
