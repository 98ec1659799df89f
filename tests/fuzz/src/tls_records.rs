//! The first bytes of a connection, as records of TLS on both of its sides.

use bytes::BytesMut;
use palisade_tls::{Opening, Session};

use crate::identity::{HOST, IDENTITY};

/// Checks that no bytes complete a handshake or yield plaintext. Returns true if they are the
/// beginning of a handshake.
pub fn check(data: &[u8]) -> bool {
    let session = match Opening::of(data) {
        Some(Opening::Tls) if data.len().is_multiple_of(2) => Session::accept(IDENTITY.peer_port()),
        Some(Opening::Tls) => Session::accept(IDENTITY.http_port()),
        Some(Opening::Plain) | None => Session::connect(IDENTITY.to_peer_port(), HOST),
    };
    let (mut session, mut plaintext) = (session.unwrap(), BytesMut::new());
    let piece_bytes = 1 + usize::from(data.last().copied().unwrap_or(0));
    let received = data.chunks(piece_bytes).try_for_each(|it| session.receive(it, &mut plaintext));
    assert!(plaintext.is_empty() && session.is_handshaking() && session.chain().is_none());
    let mut records = BytesMut::new();
    assert!(session.send(b"secret", &mut records).is_err());
    session.close(&mut records);
    received.is_ok()
}
