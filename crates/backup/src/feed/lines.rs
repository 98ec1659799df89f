//! The JSON lines of a change feed. `docs/programming/feeds.md` describes them.
//!
//! ```text
//! {"type":"feed","format":1,"name":"all","created_ts":"10.0000","after_ts":"10.0000",…}
//! {"type":"transaction","commit_ts":"12.0000","changes":[{"type":"delete","key":"a"}]}
//! {"type":"progress","seen_ts":"15.0000","crc32":1234}
//! ```
//!
//! A progress line ends a *batch*. Its checksum covers all earlier lines of the file except the
//! progress lines, and its own timestamp.

use std::{borrow::Cow, ops::Not};

use bytes::Bytes;
use crc32fast::Hasher;
use palisade_client::{
    ChangeFeedInfo, CommittedTransaction, DataChange, MAX_KEY_BYTES, MAX_VALUE_BYTES, Span,
    Timestamp,
};
use palisade_wire::{
    escape::{escape_json_controls, strings, unescape},
    is_system_key, system_span,
};
use serde::{Deserialize, Serialize};

const FORMAT: u32 = 1;

/// The first bytes of a header, and of a progress line.
pub(super) const HEADER_START: &[u8] = br#"{"type":"feed","#;
pub(super) const PROGRESS_START: &[u8] = br#"{"type":"progress","#;

#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "kebab-case")]
enum Line<'a> {
    Feed(Header),
    Transaction {
        #[serde(with = "as_text")]
        commit_ts: Timestamp,
        changes: Vec<JsonChange<'a>>,
        /// The changes of the database's own records.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        internal: Vec<JsonChange<'a>>,
    },
    Progress {
        #[serde(with = "as_text")]
        seen_ts: Timestamp,
        crc32: u32,
    },
}

/// The first line.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Header {
    format: u32,
    name: String,
    #[serde(with = "as_text")]
    pub(super) created_ts: Timestamp,
    /// The file has the transactions after this timestamp.
    #[serde(with = "as_text")]
    pub(super) after_ts: Timestamp,
    /// True if it has the changes of all keys, and of the database's own records.
    pub(super) restorable: bool,
}

/// A change in the form of `palisade watch --json`.
#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "kebab-case")]
enum JsonChange<'a> {
    Put {
        key: Cow<'a, str>,
        value: Cow<'a, str>,
        #[serde(default, skip_serializing_if = "Not::not")]
        escaped: bool,
    },
    Delete {
        key: Cow<'a, str>,
        #[serde(default, skip_serializing_if = "Not::not")]
        escaped: bool,
    },
    DeleteSpan {
        from: Cow<'a, str>,
        to: Option<Cow<'a, str>>,
        escaped: bool,
    },
}

/// Timestamps are strings, because many readers of JSON round numbers of this size.
mod as_text {
    use palisade_client::Timestamp;
    use serde::{Deserialize, Deserializer, Serializer, de::Error};

    pub(super) fn serialize<S: Serializer>(ts: &Timestamp, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(ts)
    }

    pub(super) fn deserialize<'a, D: Deserializer<'a>>(from: D) -> Result<Timestamp, D::Error> {
        Timestamp::from_text(&String::deserialize(from)?).ok_or(Error::custom("no timestamp"))
    }
}

/// Encodes the lines of one file or stream. This serves `palisade feed read`, and is no part of
/// the stable interface.
#[derive(Clone, Debug, Default)]
pub struct FeedLines {
    checksum: Hasher,
}

impl FeedLines {
    /// Returns the first line of the transactions after the position of a feed.
    pub fn header(&mut self, feed: &ChangeFeedInfo, restorable: bool) -> String {
        let (name, created_ts, after_ts) = (feed.name.clone(), feed.created_ts, feed.position_ts);
        let header = Header { format: FORMAT, name, created_ts, after_ts, restorable };
        let line = encode(&Line::Feed(header));
        self.add(line.as_bytes());
        line
    }

    /// Returns the lines of the next transactions, which are all those up to `seen_ts`.
    pub fn batch(&mut self, transactions: &[CommittedTransaction], seen_ts: Timestamp) -> String {
        let mut lines = String::new();
        for CommittedTransaction { commit_ts, changes, .. } in transactions {
            let (internal, changes) = changes.iter().partition(|change| is_internal(change));
            let [changes, internal] =
                [changes, internal].map(|it: Vec<_>| it.into_iter().map(JsonChange::of).collect());
            lines += &encode(&Line::Transaction { commit_ts: *commit_ts, changes, internal });
        }
        self.add(lines.as_bytes());
        lines + &encode(&Line::Progress { seen_ts, crc32: self.checksum_at(seen_ts) })
    }

    /// Adds lines to the checksum.
    pub(super) fn add(&mut self, lines: &[u8]) {
        self.checksum.update(lines);
    }

    /// Returns the timestamp of a progress line, or `None` unless it matches the lines so far.
    pub(super) fn check_progress(&self, line: &[u8]) -> Option<Timestamp> {
        let Line::Progress { seen_ts, crc32 } = serde_json::from_slice(line).ok()? else {
            return None;
        };
        (crc32 == self.checksum_at(seen_ts)).then_some(seen_ts)
    }

    fn checksum_at(&self, seen_ts: Timestamp) -> u32 {
        let mut checksum = self.checksum.clone();
        checksum.update(seen_ts.to_string().as_bytes());
        checksum.finalize()
    }
}

fn is_internal(change: &DataChange) -> bool {
    match change {
        DataChange::Put { key, .. } | DataChange::Delete { key } => is_system_key(key),
        DataChange::DeleteSpan(Span { begin, end }) => {
            is_system_key(begin) && end.is_some() && *end <= system_span().end
        }
    }
}

fn encode(line: &Line<'_>) -> String {
    escape_json_controls(serde_json::to_string(line).expect("a line has no map")) + "\n"
}

impl Header {
    /// Decodes the first line of a file.
    pub(super) fn decode(line: &[u8]) -> Result<Self, &'static str> {
        #[derive(Deserialize)]
        struct Format {
            format: u32,
        }
        match (serde_json::from_slice(line), serde_json::from_slice(line)) {
            (Ok(Format { format: FORMAT }), Ok(Line::Feed(header))) => Ok(header),
            (Ok(Format { format }), _) if format != FORMAT && line.starts_with(HEADER_START) => {
                Err("another version of Palisade has written it")
            }
            _ => Err("it is another file"),
        }
    }

    pub(super) fn is_of(&self, feed: &ChangeFeedInfo) -> bool {
        (&self.name, self.created_ts) == (&feed.name, feed.created_ts)
    }
}

/// Decodes the line of a transaction into its timestamp and all of its changes.
pub(super) fn decode_transaction(line: &[u8]) -> Result<(Timestamp, Vec<DataChange>), String> {
    match serde_json::from_slice(line).map_err(|error| error.to_string())? {
        Line::Transaction { commit_ts, changes, internal } => {
            let changes = changes.into_iter().chain(internal).map(JsonChange::decode);
            Ok((commit_ts, changes.collect::<Result<_, _>>()?))
        }
        _ => Err("a line is no transaction".to_owned()),
    }
}

impl<'a> JsonChange<'a> {
    fn of(change: &'a DataChange) -> Self {
        match change {
            DataChange::Put { key, value } => {
                let ([key, value], escaped) = strings([key, value]);
                Self::Put { key, value, escaped }
            }
            DataChange::Delete { key } => {
                let ([key, _], escaped) = strings([key, b""]);
                Self::Delete { key, escaped }
            }
            DataChange::DeleteSpan(Span { begin, end }) => {
                let ([from, to], escaped) = strings([begin, end.as_deref().unwrap_or_default()]);
                Self::DeleteSpan { from, to: end.is_some().then_some(to), escaped }
            }
        }
    }

    fn decode(self) -> Result<DataChange, String> {
        let (Self::Put { escaped, .. }
        | Self::Delete { escaped, .. }
        | Self::DeleteSpan { escaped, .. }) = self;
        let bytes = |text: Cow<'_, str>| match escaped {
            true => unescape(text.as_bytes()).map(Bytes::from),
            false => Ok(Bytes::from(text.into_owned())),
        };
        let change = match self {
            Self::Put { key, value, .. } => {
                DataChange::Put { key: bytes(key)?, value: bytes(value)? }
            }
            Self::Delete { key, .. } => DataChange::Delete { key: bytes(key)? },
            Self::DeleteSpan { from, to, .. } => DataChange::DeleteSpan(Span {
                begin: bytes(from)?,
                end: to.map(bytes).transpose()?,
            }),
        };
        let is_key = |key: &Bytes| (1..=MAX_KEY_BYTES).contains(&key.len());
        let is_valid = match &change {
            DataChange::Put { key, value } => is_key(key) && value.len() <= MAX_VALUE_BYTES,
            DataChange::Delete { key } => is_key(key),
            DataChange::DeleteSpan(span) => !span.is_empty(),
        };
        is_valid.then_some(change).ok_or_else(|| "a change exceeds the limits".to_owned())
    }
}
