//! The span of keys in which the database keeps records of its own.
//!
//! They are ordinary rows for the shards. The client hides them from scans and watches. Keys of
//! users may lie below the span, and above it.

use bytes::Bytes;

use crate::Span;

/// The beginning of every system key.
pub const SYSTEM_PREFIX: &[u8] = b"\xff\xffpalisade/";

/// The prefix of the system keys that hold the databases of SQL.
pub const SQL_PREFIX: &[u8] = b"\xff\xffpalisade/s/";

/// The prefix of the system keys that hold the invitations of nodes. They belong to their cluster,
/// so backups and restores pass over them.
pub const INVITATION_PREFIX: &[u8] = b"\xff\xffpalisade/j/";

/// The first key above all system keys.
const SYSTEM_END: &[u8] = b"\xff\xffpalisade0";

/// Returns true if a key begins with [`SYSTEM_PREFIX`].
pub fn is_system_key(key: &[u8]) -> bool {
    key.starts_with(SYSTEM_PREFIX)
}

/// Returns the span of all system keys.
pub fn system_span() -> Span {
    Span { begin: Bytes::from_static(SYSTEM_PREFIX), end: Some(Bytes::from_static(SYSTEM_END)) }
}

/// Returns the parts of a span below and above the system keys. A span that begins among them asks
/// for them, and stays whole.
pub fn without_system_keys(span: Span) -> impl Iterator<Item = Span> {
    let reaches_them = span.end.as_deref().is_none_or(|end| end > SYSTEM_PREFIX);
    let parts = if reaches_them && span.begin[..] < *SYSTEM_PREFIX {
        [span.within(b"", Some(SYSTEM_PREFIX)), span.within(SYSTEM_END, None)]
    } else {
        [Some(span), None]
    };
    parts.into_iter().flatten()
}
