//! The net effect of many transactions, which becomes an incremental backup.

use std::{
    collections::BTreeMap,
    ops::Bound,
    path::{Path, PathBuf},
};

use bytes::Bytes;
use palisade_client::{DataChange, KeySpan, Prefix, Span, Timestamp};
use palisade_encryption::EncryptionKey;
use palisade_wire::RecordKey;

use crate::{
    BackupError,
    change::Change,
    file::{Header, Writer},
    state::State,
};

/// Memory that a change takes beside its bytes, about.
const CHANGE_BYTES: usize = 128;

/// Changes on top of the rows of a backup.
#[derive(Debug, Default)]
pub(super) struct Overlay {
    /// The last write of each key, unless a span was deleted over it. `None` is a delete.
    rows: BTreeMap<Bytes, Option<Bytes>>,
    /// The spans in which the rows of the backup are deleted. They may overlap.
    spans: Vec<Span>,
    /// Its memory in bytes, about.
    pub(super) bytes: usize,
}

impl Overlay {
    /// Applies the next transaction.
    pub(super) fn apply(&mut self, changes: Vec<DataChange>) {
        changes.iter().for_each(|change| self.drop_expiries(change));
        for change in changes {
            match change {
                DataChange::Put { key, value } => self.set(key, Some(value)),
                DataChange::Delete { key } => self.set(key, None),
                DataChange::DeleteSpan(span) => self.delete_span(span),
            }
        }
    }

    /// Drops the expiries that a change makes stale. A restore would make them current again. The
    /// same transaction may then write new ones.
    fn drop_expiries(&mut self, change: &DataChange) {
        let record_of = |key: &[u8]| RecordKey::Expiry(key).to_bytes();
        match change {
            DataChange::Put { key, .. } | DataChange::Delete { key } => {
                if RecordKey::may_expire(key) {
                    self.set(record_of(key), None);
                }
            }
            DataChange::DeleteSpan(Span { begin, end }) => {
                let end =
                    end.as_deref().map(record_of).or(Prefix(RecordKey::EXPIRIES).into_bounds().1);
                self.delete_span(Span { begin: record_of(begin), end });
            }
        }
    }

    fn set(&mut self, key: Bytes, value: Option<Bytes>) {
        let key_bytes = CHANGE_BYTES + key.len();
        let bytes = |value: &Option<Bytes>| key_bytes + value.as_ref().map_or(0, Bytes::len);
        self.bytes += bytes(&value);
        self.bytes -= self.rows.insert(key, value).as_ref().map_or(0, bytes);
    }

    fn delete_span(&mut self, span: Span) {
        let end = span.end.clone().map_or(Bound::Unbounded, Bound::Excluded);
        let hidden = self.rows.extract_if((Bound::Included(span.begin.clone()), end), |_, _| true);
        for (key, value) in hidden {
            self.bytes -= CHANGE_BYTES + key.len() + value.map_or(0, |value| value.len());
        }
        self.bytes += CHANGE_BYTES + span.bytes();
        self.spans.push(span);
    }

    /// Writes a backup at `path` that follows the backups `before`, as the data at `at_ts`.
    pub(super) async fn write(
        mut self,
        before: &[PathBuf],
        (path, at_ts): (&Path, Timestamp),
        keys: &[EncryptionKey],
    ) -> Result<(), BackupError> {
        let mut state = State::open(before, keys)?;
        let before = state.header().map_or(0, |last| last.id);
        let header =
            Header { id: before.wrapping_add(1).max(1), before, at_ts, names_feeds: false };
        let mut file = Writer::create(path, header, keys.first())?;
        self.spans.sort_by(|one, other| one.begin.cmp(&other.begin));
        let mut spans = self.spans.iter().peekable();
        let (mut written, mut rows) = (self.rows.into_iter().peekable(), 0);
        loop {
            let next = state.next().await?.map(|(key, _)| key);
            let mut is_replaced = false;
            while let Some((key, value)) =
                written.next_if(|(key, _)| next.as_ref().is_none_or(|next| key <= next))
            {
                is_replaced = next.as_ref() == Some(&key);
                rows += u64::from(value.is_some());
                file.write(&match value {
                    Some(value) => Change::Put { key, value },
                    None => Change::Delete { key },
                })?;
            }
            let Some(key) = next else { break };
            // The first span that has not ended has the lowest beginning of those.
            while spans.next_if(|span| span.end.as_ref().is_some_and(|end| *end <= key)).is_some() {
            }
            match spans.peek() {
                _ if is_replaced => {}
                Some(span) if span.holds(&key) => file.write(&Change::Delete { key })?,
                _ => rows += 1,
            }
        }
        state.finish().await?;
        file.finish(rows).map(drop)
    }
}
