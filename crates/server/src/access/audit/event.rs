//! The events of the audit log, and their lines.

use std::{
    net::SocketAddr,
    time::{Duration, SystemTime},
};

use bytes::Bytes;
use palisade_access::{Denial, request_kind};
use palisade_wire::{NodeId, Operation, ShardId};
use serde::Serialize;

/// Limit on the part of a key that is logged, in bytes.
const MAX_KEY_BYTES: usize = 256;

/// Where a connection comes from, and where it ends.
#[derive(Clone, Copy, Debug, Serialize)]
pub(crate) struct Origin {
    #[serde(skip_serializing_if = "Option::is_none")]
    shard: Option<u16>,
    port: &'static str,
    address: SocketAddr,
    #[serde(skip_serializing_if = "Option::is_none")]
    tls: Option<bool>,
}

impl Origin {
    pub(crate) fn at_shard(shard: ShardId, port: &'static str, address: SocketAddr) -> Self {
        Self { shard: Some(shard.0), port, ..Self::http(address) }
    }

    pub(crate) fn http(mut address: SocketAddr) -> Self {
        address.set_ip(address.ip().to_canonical());
        Self { shard: None, port: "http", address, tls: None }
    }

    pub(crate) fn with_tls(self, is_tls: bool) -> Self {
        Self { tls: Some(is_tls), ..self }
    }
}

/// The client of a connection. In a refusal, it is only a claim.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Actor {
    /// `client_key`, `admin_key`, `token`, `certificate`, `node` or `none`.
    pub(crate) method: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) user: Option<String>,
    /// The public id of the token or the certificate, or the number of the node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) credential: Option<String>,
}

impl Actor {
    pub(crate) fn node(node: NodeId) -> Self {
        Self { method: "node", user: None, credential: Some(node.to_string()) }
    }
}

/// An event. `docs/operating/audit.md` describes the fields.
#[derive(Debug, Serialize)]
#[serde(tag = "event", rename_all = "snake_case")]
pub(crate) enum Event {
    Login,
    Tunnel {
        to: String,
    },
    ConnectionRefused {
        reason: &'static str,
        detail: String,
    },
    ConnectionEnded {
        reason: &'static str,
        detail: String,
    },
    RequestRefused {
        request: &'static str,
        needs: &'static str,
        #[serde(skip_serializing_if = "Option::is_none")]
        key: Option<String>,
        #[serde(skip_serializing_if = "Option::is_none")]
        end: Option<String>,
    },
    Change {
        request: &'static str,
        detail: String,
        outcome: &'static str,
    },
    Backup {
        detail: String,
        outcome: &'static str,
    },
    Lost {
        class: Class,
        count: u64,
    },
}

/// Events that share a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(into = "&str")]
pub(crate) enum Class {
    Logins,
    /// Refused connections, which need no credential.
    Handshakes,
    Refusals,
    Changes,
    Backups,
}

impl Class {
    pub(super) const ALL: [Self; 5] =
        [Self::Logins, Self::Handshakes, Self::Refusals, Self::Changes, Self::Backups];
}

impl From<Class> for &str {
    fn from(class: Class) -> Self {
        match class {
            Class::Logins => "logins",
            Class::Handshakes => "handshakes",
            Class::Refusals => "refusals",
            Class::Changes => "changes",
            Class::Backups => "backups",
        }
    }
}

impl Event {
    pub(crate) fn request_refused(operation: &Operation, denial: &Denial) -> Self {
        let (needs, key, end) = match denial {
            Denial::Read(key) => ("read", Some(key), None),
            Denial::Write(key) => ("write", Some(key), None),
            Denial::ReadSpan(span) => ("read_span", Some(&span.begin), span.end.as_ref()),
            Denial::WriteSpan(span) => ("write_span", Some(&span.begin), span.end.as_ref()),
            Denial::ReadAny => ("read", None, None),
            Denial::WriteAny => ("write", None, None),
            Denial::Administer => ("admin", None, None),
        };
        let (key, end) = (key.map(key_text), end.map(key_text));
        Self::RequestRefused { request: request_kind(operation), needs, key, end }
    }

    pub(super) fn class(&self) -> Class {
        match self {
            Self::Login | Self::Tunnel { .. } | Self::ConnectionEnded { .. } => Class::Logins,
            Self::ConnectionRefused { .. } => Class::Handshakes,
            Self::RequestRefused { .. } => Class::Refusals,
            Self::Change { .. } => Class::Changes,
            Self::Backup { .. } => Class::Backups,
            Self::Lost { class, .. } => *class,
        }
    }
}

/// Escapes a key. A shortened one ends with an ellipsis, which no escaped key contains.
fn key_text(key: &Bytes) -> String {
    let (shown, rest) = key.split_at(key.len().min(MAX_KEY_BYTES));
    format!("{}{}", shown.escape_ascii(), if rest.is_empty() { "" } else { "…" })
}

/// An event with its circumstances.
#[derive(Debug, Serialize)]
pub(super) struct Record {
    /// Since the Unix epoch.
    #[serde(skip)]
    pub(super) time_us: u64,
    #[serde(flatten)]
    pub(super) origin: Option<Origin>,
    #[serde(flatten)]
    pub(super) actor: Option<Actor>,
    #[serde(flatten)]
    pub(super) event: Event,
}

impl Record {
    /// Returns the line, with its newline.
    pub(super) fn line(&self, node: NodeId) -> String {
        #[derive(Serialize)]
        struct Line<'a> {
            time: String,
            node: u16,
            #[serde(flatten)]
            record: &'a Record,
        }
        let time = SystemTime::UNIX_EPOCH + Duration::from_micros(self.time_us);
        let time = humantime::format_rfc3339_micros(time).to_string();
        let json = serde_json::to_string(&Line { time, node: node.0, record: self });
        printable(&json.expect("all keys are strings")) + "\n"
    }
}

/// Escapes the characters that JSON allows but a terminal obeys, such as C1 and bidi controls.
fn printable(json: &str) -> String {
    let mut out = String::with_capacity(json.len() + 1);
    for unit in json.encode_utf16() {
        match u8::try_from(unit) {
            Ok(byte @ b' '..=b'~') => out.push(byte.into()),
            _ => out += &format!("\\u{unit:04x}"),
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_of_users_stays_text() {
        let user = "a\n\"}\u{1b}[2J\u{7f}\u{9b}\u{202e}\u{2028}é😀";
        let key = [&b"\xff\\\n"[..], &[b'k'; 4000]].concat();
        let record = Record {
            time_us: 1_000_001,
            origin: Some(Origin::http("[::ffff:192.0.2.1]:5".parse().unwrap())),
            actor: Some(Actor { method: "token", user: Some(user.to_owned()), credential: None }),
            event: Event::request_refused(&Operation::Status, &Denial::Read(key.into())),
        };
        let line = record.line(NodeId(2));
        assert!(line.trim_end().bytes().all(|byte| matches!(byte, b' '..=b'~')), "{line:?}");
        let expected = serde_json::json!({
            "time": "1970-01-01T00:00:01.000001Z", "node": 2, "port": "http",
            "address": "192.0.2.1:5", "method": "token", "user": user,
            "event": "request_refused", "request": "status", "needs": "read",
            "key": format!(r"\xff\\\n{}…", "k".repeat(MAX_KEY_BYTES - 3)),
        });
        assert_eq!(serde_json::from_str::<serde_json::Value>(&line).unwrap(), expected);
    }
}
