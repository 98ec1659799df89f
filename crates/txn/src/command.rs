//! The command that a commit in one range writes to the log.

use bytes::{BufMut, Bytes, BytesMut};
use palisade_clock::Timestamp;
use palisade_wire::{
    Arithmetic, Commit, CommitRequest, Condition, DeadlineChange, Decode, Encode, Expected,
    MAX_SHORT_COPY_BYTES, NewValue, Reader, Span, WireError, Write, shared_copy,
};

use crate::fingerprint::Fingerprint;

/// A commit, with the timestamp that its leader or head has proposed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommitCommand {
    /// The versions are written at this timestamp, or just above the range's last timestamp if that
    /// is later.
    pub proposed_ts: Timestamp,
    /// The writes and their conditions.
    pub request: CommitRequest,
}

/// Offset of the number of conditions in a payload: after `proposed_ts`, the id of the transaction
/// (16 bytes), `settled_below` and `expires_ts`.
pub(crate) const CONDITIONS_OFFSET: usize = 40;

/// Offset of the first key in a payload without deleted spans: after the numbers of conditions and
/// writes, and the length of the key.
const KEY_OFFSET: usize = CONDITIONS_OFFSET + 2 + 2 + 4;

/// Offset of the tag in the payload of any other command, after two timestamps.
pub(crate) const TAG_OFFSET: usize = 16;

/// The tags of a write's fields in a fingerprint.
pub(crate) const KEY_FIELD: u8 = 4;
pub(crate) const DELETE_FIELD: u8 = 5;
pub(crate) const VALUE_FIELD: u8 = 6;

/// Returns true if a payload is that of a commit in one range. Others begin with a timestamp that
/// no commit has.
#[inline]
pub(crate) fn is_commit(payload: &[u8]) -> bool {
    payload.first_chunk() != Some(&[u8::MAX; 8])
}

/// See [`Command::proposed_ts_of`](crate::Command::proposed_ts_of).
#[inline]
pub(crate) fn proposed_ts_of(payload: &[u8]) -> Timestamp {
    let ts_at = |at: usize| {
        let bits = payload.get(at..).and_then(|rest| rest.first_chunk());
        Timestamp::from_bits(bits.map_or(0, |bits| u64::from_le_bytes(*bits)))
    };
    let first_ts = ts_at(0);
    if first_ts == Timestamp::MAX { ts_at(size_of::<u64>()) } else { first_ts }
}

/// Returns about how many bytes a commit takes in an entry.
pub(crate) fn encoded_bytes(commit: &Commit) -> usize {
    commit.bytes() + 16 * commit.parts()
}

impl CommitCommand {
    /// Encodes the command as the payload of a log entry, in a new buffer.
    ///
    /// # Panics
    ///
    /// If the commit has more conditions or writes than a `u16` counts.
    pub fn to_payload(&self) -> Bytes {
        Self::payload_of(self.proposed_ts, &self.request, &mut BytesMut::new())
    }

    /// Returns [`CommitCommand::to_payload`] of the command with these parts. If the caller keeps
    /// `scratch` for its capacity, a short payload takes one allocation.
    ///
    /// # Panics
    ///
    /// As [`CommitCommand::to_payload`].
    pub fn payload_of(
        proposed_ts: Timestamp,
        request: &CommitRequest,
        scratch: &mut BytesMut,
    ) -> Bytes {
        let bytes = Self::payload_bytes(&request.commit);
        if bytes > MAX_SHORT_COPY_BYTES {
            let mut out = BytesMut::with_capacity(bytes);
            Self::encode(proposed_ts, request, &mut out);
            return out.freeze();
        }
        scratch.clear();
        Self::encode(proposed_ts, request, scratch);
        shared_copy(scratch)
    }

    /// Returns about how many bytes the payload of a commit takes.
    #[inline]
    pub fn payload_bytes(commit: &Commit) -> usize {
        KEY_OFFSET + encoded_bytes(commit)
    }

    /// Appends the payload of the command with these parts, and panics like
    /// [`CommitCommand::to_payload`].
    pub fn encode(proposed_ts: Timestamp, request: &CommitRequest, out: &mut BytesMut) {
        out.put_u64_le(proposed_ts.to_bits());
        request.encode(out);
    }

    /// Returns the first key that the payload of an entry checks or writes, without decoding it.
    /// `None` if the payload is no commit in one range, or deletes spans.
    pub fn first_key(payload: &[u8]) -> Option<&[u8]> {
        let (head, rest) = payload.split_at_checked(KEY_OFFSET)?;
        // The highest bit of the number of conditions marks deleted spans, which come first.
        let has_no_spans = head[CONDITIONS_OFFSET + 1] < 0x80;
        let len = u32::from_le_bytes(*head.last_chunk()?);
        rest.get(..len as usize).filter(|_| has_no_spans && is_commit(payload))
    }

    /// Returns a CRC-32 of the conditions and writes. It distinguishes a retry of a commit from
    /// another commit under the same id.
    pub fn fingerprint(commit: &Commit) -> u32 {
        let mut fingerprint = Fingerprint::new();
        let mut hash = |tag: u8, bytes: &[u8]| fingerprint.add(tag, bytes);
        for Condition { key, expected } in &commit.conditions {
            hash(0, key);
            match expected {
                Expected::Absent => hash(1, &[]),
                Expected::Value(value) => hash(2, value),
                Expected::Version(ts) => hash(3, &ts.to_bits().to_le_bytes()),
                Expected::StaysAtLeast(least) => hash(13, &least.to_le_bytes()),
            }
        }
        for Span { begin, end } in commit.deleted_spans() {
            hash(10, begin);
            match end {
                Some(end) => hash(11, end),
                None => hash(12, &[]),
            }
        }
        for Write { key, value } in &commit.writes {
            hash(KEY_FIELD, key);
            match value {
                NewValue::Deleted => hash(DELETE_FIELD, &[]),
                NewValue::Bytes(value) => hash(VALUE_FIELD, value),
                NewValue::Computed(Arithmetic::Add(number)) => hash(7, &number.to_le_bytes()),
                NewValue::Computed(Arithmetic::Min(number)) => hash(8, &number.to_le_bytes()),
                NewValue::Computed(Arithmetic::Max(number)) => hash(9, &number.to_le_bytes()),
                NewValue::Expiring(expiring) => {
                    hash(VALUE_FIELD, &expiring.0);
                    hash(15, expiring.1.to_numbers().map(u64::to_le_bytes).as_flattened());
                }
                NewValue::Unchanged(DeadlineChange { as_of_ts, deadline }) => {
                    hash(16, &as_of_ts.to_bits().to_le_bytes());
                    hash(15, deadline.to_numbers().map(u64::to_le_bytes).as_flattened());
                }
                NewValue::Incremented(increment) => hash(17, increment.as_bytes()),
            }
        }
        if commit.is_staged() {
            hash(14, &commit.staged_chunks.to_le_bytes());
        }
        fingerprint.finish()
    }

    /// Decodes a payload. Keys and values share its memory.
    ///
    /// # Errors
    ///
    /// [`WireError`] if the payload is not exactly one command, or one that no replica proposes,
    /// because it exceeds a limit. Not retryable.
    pub fn from_payload(payload: Bytes) -> Result<Self, WireError> {
        let mut reader = Reader::new(payload);
        let proposed_ts = Timestamp::from_bits(reader.u64()?);
        let request = CommitRequest::decode(&mut reader)?;
        reader.finish()?;
        // A transaction that only read has an empty commit.
        let is_within_limits = request.commit.is_empty() || request.commit.check().is_ok();
        if !is_within_limits || request.commit.is_staged() || proposed_ts > Timestamp::MAX_COMMIT {
            return Err(WireError::Invalid("a commit exceeds the limits"));
        }
        Ok(Self { proposed_ts, request })
    }
}

#[cfg(test)]
mod tests {
    use palisade_wire::{SessionId, TxnId};

    use super::*;

    #[test]
    fn first_key_is_found_unless_spans_are_deleted() {
        let request = CommitRequest {
            txn: TxnId { session: SessionId(1), sequence: 1 },
            settled_below: 0,
            expires_ts: Timestamp::MAX,
            commit: Commit::new().put("key", "value"),
        };
        let mut command = CommitCommand { proposed_ts: Timestamp::ZERO, request };
        assert_eq!(CommitCommand::first_key(&command.to_payload()), Some(&b"key"[..]));
        let condition = Condition { key: "other".into(), expected: Expected::Absent };
        command.request.commit.conditions.push(condition);
        assert_eq!(CommitCommand::first_key(&command.to_payload()), Some(&b"other"[..]));
        command.request.commit = Commit::new().delete_span("a".."b").put("key", "value");
        assert_eq!(CommitCommand::first_key(&command.to_payload()), None);
        assert_eq!(CommitCommand::first_key(b"short"), None);
    }
}
