//! A TLS session as a function of bytes, for any executor.
//!
//! ```text
//! socket ── records ──▶ receive ──▶ plaintext
//! socket ◀─ records ─── send ◀───── plaintext
//!        ◀─ records ─── flush       the handshake's messages, and alerts
//! ```
//!
//! Invariants:
//! - No plaintext passes in either direction before the handshake has verified the other side.
//! - Between calls, a session holds at most 64 KiB of unprocessed input.
//! - Receiving never requires a write after the handshake. The answer to a key update leaves with
//!   the next plaintext.

use std::{
    io::{BufRead, Write},
    sync::Arc,
};

use bytes::{BufMut, BytesMut};
use rustls::{ClientConfig, ClientConnection, Connection, ServerConfig, ServerConnection};

use super::trust::Chain;
use crate::{
    error::TlsError,
    protocol::{channel_binding, server_name},
};

/// The answer of a node without TLS to a TLS client, which reports it as [`TlsError::NoTls`].
pub const NO_TLS_ANSWER: &[u8] = b"TLS is not configured on this Palisade node\n";

/// The protocol with which a connection begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Opening {
    /// A `ClientHello` of any version of TLS.
    Tls,
    /// Any other bytes.
    Plain,
}

impl Opening {
    /// Classifies the first bytes of a connection. Returns `None` for fewer than six.
    ///
    /// A frame begins with a checksum, which may look like a record's header. Its sixth byte is 0,
    /// because a hello is shorter than 256 bytes. In TLS that byte is 1, the type `ClientHello`.
    pub fn of(first_bytes: &[u8]) -> Option<Self> {
        const HANDSHAKE_RECORD: u8 = 22;
        Some(match first_bytes.first_chunk()? {
            [HANDSHAKE_RECORD, 3, _, _, _, 1] => Self::Tls,
            _ => Self::Plain,
        })
    }
}

/// One side of a TLS session. It does no I/O.
#[derive(Debug)]
pub struct Session {
    connection: Connection,
    has_ended: bool,
}

impl Session {
    /// Begins the side that accepts.
    ///
    /// # Errors
    ///
    /// [`TlsError::Broken`] if rustls refuses the configuration.
    pub fn accept(config: Arc<ServerConfig>) -> Result<Self, TlsError> {
        Ok(Self::new(ServerConnection::new(config)?.into()))
    }

    /// Begins the side that connects to `host`. [`Session::flush`] returns its first message.
    ///
    /// # Errors
    ///
    /// [`TlsError::InvalidHost`], or [`TlsError::Broken`] if the system has no random bytes.
    pub fn connect(config: Arc<ClientConfig>, host: &str) -> Result<Self, TlsError> {
        Ok(Self::new(ClientConnection::new(config, server_name(host)?)?.into()))
    }

    fn new(mut connection: Connection) -> Self {
        // `send` empties the buffer at once, so its caller sets the limit.
        connection.set_buffer_limit(None);
        Self { connection, has_ended: false }
    }

    /// Takes the next bytes of the stream, and appends the contents of all complete records to
    /// `plaintext`.
    ///
    /// # Errors
    ///
    /// [`TlsError`]: send the alert that [`Session::flush`] returns, and close the connection.
    pub fn receive(
        &mut self,
        mut records: &[u8],
        plaintext: &mut BytesMut,
    ) -> Result<(), TlsError> {
        plaintext.reserve(records.len());
        while !records.is_empty() && !self.has_ended {
            self.connection.read_tls(&mut records).map_err(|_| TlsError::Broken)?;
            let state = self.connection.process_new_packets().map_err(|it| self.cause(it))?;
            self.has_ended = state.peer_has_closed();
            let mut reader = self.connection.reader();
            while let Ok(chunk @ [_, ..]) = reader.fill_buf() {
                let bytes = chunk.len();
                plaintext.extend_from_slice(chunk);
                reader.consume(bytes);
            }
        }
        Ok(())
    }

    fn cause(&self, error: rustls::Error) -> TlsError {
        match error.into() {
            TlsError::NoTls if self.connection.protocol_version().is_some() => TlsError::Broken,
            cause => cause,
        }
    }

    /// Encrypts `plaintext` in records of up to 16 KiB, and appends them to `records`. Updates the
    /// key before it has encrypted too much.
    ///
    /// # Errors
    ///
    /// [`TlsError::Broken`] during the handshake, or after the session has failed.
    pub fn send(&mut self, plaintext: &[u8], records: &mut BytesMut) -> Result<(), TlsError> {
        if self.is_handshaking() {
            return Err(TlsError::Broken);
        }
        self.connection.writer().write_all(plaintext).map_err(|_| TlsError::Broken)?;
        self.flush(records);
        Ok(())
    }

    /// Appends the pending messages of the protocol itself to `records`.
    pub fn flush(&mut self, records: &mut BytesMut) {
        let mut writer = records.writer();
        while self.connection.wants_write() {
            self.connection.write_tls(&mut writer).expect("the buffer grows");
        }
    }

    /// Appends the last alert to `records`: that of a failure, or else `close_notify`.
    pub fn close(&mut self, records: &mut BytesMut) {
        self.connection.send_close_notify();
        self.flush(records);
    }

    /// Returns true until the handshake has succeeded.
    pub fn is_handshaking(&self) -> bool {
        self.connection.is_handshaking()
    }

    /// Returns true once the other side has closed the session. Further bytes are ignored.
    pub fn has_ended(&self) -> bool {
        self.has_ended
    }

    /// Returns the certificates of the other side, once it has proved that it holds their key.
    pub fn chain(&self) -> Option<Chain> {
        self.connection.peer_certificates().filter(|_| !self.is_handshaking()).map(<[_]>::to_vec)
    }

    /// Returns the [`channel_binding`].
    ///
    /// # Errors
    ///
    /// [`TlsError`] if the handshake has not ended, or the session has failed.
    pub fn binding(&self) -> Result<[u8; 32], TlsError> {
        match &self.connection {
            Connection::Client(session) => channel_binding(session),
            Connection::Server(session) => channel_binding(session),
        }
    }
}
