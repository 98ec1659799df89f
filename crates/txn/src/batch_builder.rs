//! Encodes a [batch](crate::Commands), and decides which commits it takes.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use palisade_clock::Timestamp;
use palisade_wire::{Commit, CommitRequest, shared_copy};

use crate::{
    BlindCommit, CommitCommand, EncodedCommand,
    batch::{BATCH, COMMAND_HEAD_BYTES, HEAD_BYTES},
    command::{is_commit, proposed_ts_of},
};

/// Limit on the writes that a leader puts into a batch, and thus on its commits. A turn applies
/// whole entries.
pub const MAX_BATCH_WRITES: usize = 256;

/// A leader adds no commit to a batch of this size, in bytes.
const FULL_BYTES: usize = 60 * 1024;

/// Limit on the keys and values of a commit in a batch, in bytes. A larger one gains little, and
/// the memtable could not share the memory of its entry.
const MAX_COMMIT_BYTES: usize = 4 * 1024;

/// Collects the commands of one entry.
///
/// ```
/// use palisade_txn::{BatchBuilder, Commands};
/// use palisade_wire::{Commit, CommitRequest, SessionId, TxnId};
///
/// let (mut batch, ts) = (BatchBuilder::default(), palisade_clock::Timestamp::from_bits);
/// for sequence in 1..=3 {
///     let txn = TxnId { session: SessionId(7), sequence };
///     let commit = Commit::new().put("user/42", "Ada");
///     let request = CommitRequest { txn, settled_below: 1, expires_ts: ts(100), commit };
///     assert!(BatchBuilder::accepts(&request.commit) && batch.has_room(&request.commit));
///     batch.push_commit(ts(sequence), &request);
/// }
/// assert_eq!(Commands::of(&batch.finish()).count(), 3);
/// assert!(batch.is_empty());
/// ```
#[derive(Debug, Default)]
pub struct BatchBuilder {
    /// The batch without its head and its fingerprints, which are zeros. Kept for its capacity.
    encoded: BytesMut,
    count: u16,
    writes: usize,
}

impl BatchBuilder {
    /// Returns true if a commit may be in a batch.
    #[inline]
    pub fn accepts(commit: &Commit) -> bool {
        commit.is_blind()
            && commit.writes.len() < MAX_BATCH_WRITES
            && commit.bytes() <= MAX_COMMIT_BYTES
    }

    /// Returns true if there is no command.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Returns the size of the payload so far, at most.
    #[inline]
    pub fn bytes(&self) -> usize {
        self.encoded.len()
    }

    /// Returns true if this batch has room for a commit that it [accepts](BatchBuilder::accepts).
    #[inline]
    pub fn has_room(&self, commit: &Commit) -> bool {
        self.encoded.len() < FULL_BYTES && self.writes + commit.writes.len() <= MAX_BATCH_WRITES
    }

    /// Adds a commit for which the batch has room.
    #[inline]
    pub fn push_commit(&mut self, proposed_ts: Timestamp, request: &CommitRequest) {
        self.writes += request.commit.writes.len();
        self.push(|out| CommitCommand::encode(proposed_ts, request, out));
    }

    #[inline]
    pub(crate) fn push(&mut self, encode: impl FnOnce(&mut BytesMut)) {
        if self.is_empty() {
            self.encoded.extend_from_slice(&[0; HEAD_BYTES]);
        }
        let at = self.encoded.len();
        self.encoded.extend_from_slice(&[0; COMMAND_HEAD_BYTES]);
        encode(&mut self.encoded);
        let len = self.encoded.len() - at - COMMAND_HEAD_BYTES;
        (&mut self.encoded[at..]).put_u32_le(u32::try_from(len).expect("it fits an entry"));
        self.count = self.count.checked_add(1).expect("a batch has few commands");
    }

    /// Returns the payload of the entry, and begins the next batch.
    ///
    /// # Panics
    ///
    /// If there is no command.
    pub fn finish(&mut self) -> Bytes {
        assert!(!self.is_empty(), "an empty batch is proposed");
        let payload = match self.count {
            1 => shared_copy(&self.encoded[HEAD_BYTES + COMMAND_HEAD_BYTES..]),
            _ => {
                self.fill_in();
                shared_copy(&self.encoded)
            }
        };
        self.encoded.clear();
        (self.count, self.writes) = (0, 0);
        payload
    }

    /// Writes the fingerprints and the head.
    fn fill_in(&mut self) {
        let (mut head, mut rest) = self.encoded.split_at_mut(HEAD_BYTES);
        let mut highest_ts = Timestamp::ZERO;
        while let Some((command_head, after)) = rest.split_first_chunk_mut::<COMMAND_HEAD_BYTES>() {
            let payload;
            (payload, rest) = after.split_at_mut((&command_head[..]).get_u32_le() as usize);
            highest_ts = highest_ts.max(proposed_ts_of(payload));
            if is_commit(payload) {
                let commit = BlindCommit::read(EncodedCommand { payload, fingerprint: None });
                (&mut command_head[4..]).put_u32_le(commit.attempt.fingerprint);
            }
        }
        head.put_u64_le(Timestamp::MAX.to_bits());
        head.put_u64_le(highest_ts.to_bits());
        head.put_u8(BATCH);
        head.put_u16_le(self.count);
    }

    /// Frees the memory that is kept for the next batch, unless one has begun.
    pub fn shrink_to_fit(&mut self) {
        if self.is_empty() {
            self.encoded = BytesMut::new();
        }
    }
}

#[cfg(test)]
mod tests {
    use palisade_wire::{CommitRequest, Expected, MAX_ENTRY_BYTES, SessionId, TxnId};

    use super::*;
    use crate::{Attempt, BlindCommits, Command, Commands, command::TAG_OFFSET};

    fn command(sequence: u64, commit: Commit) -> CommitCommand {
        let txn = TxnId { session: SessionId(7), sequence };
        let expires_ts = Timestamp::from_bits(900);
        let request = CommitRequest { txn, settled_below: 1, expires_ts, commit };
        CommitCommand { proposed_ts: Timestamp::from_bits(100 + sequence), request }
    }

    fn put(sequence: u64) -> CommitCommand {
        command(sequence, Commit::new().put("user/42", "Ada").delete("user/7"))
    }

    fn batch_of(payloads: &[Bytes]) -> Bytes {
        let mut batch = BatchBuilder::default();
        payloads.iter().for_each(|payload| batch.push(|out| out.put_slice(payload)));
        batch.finish()
    }

    #[test]
    fn both_decoders_return_the_commits() {
        let (mut batch, commits) = (BatchBuilder::default(), [put(1), put(3), put(2)]);
        commits.iter().for_each(|it| batch.push_commit(it.proposed_ts, &it.request));
        let payload = batch.finish();
        assert_eq!(Command::proposed_ts_of(&payload), put(3).proposed_ts);
        let attempts = BlindCommits::decode(&payload, drop).unwrap().map(|it| it.attempt);
        assert!(attempts.eq(commits.iter().map(|it| Attempt::new(&it.request))));
        let expected = Command::Batch(commits.map(Command::Commit).into());
        assert_eq!(expected.to_payload(), payload);
        assert_eq!(Command::of_distributed(&payload), None);
        assert_eq!(Command::from_payload(payload).unwrap(), expected);
    }

    #[test]
    fn single_commit_is_no_batch() {
        let mut batch = BatchBuilder::default();
        for sequence in [1, 2] {
            batch.push_commit(put(sequence).proposed_ts, &put(sequence).request);
            assert_eq!(batch.finish(), put(sequence).to_payload());
        }
    }

    #[test]
    fn commit_with_the_tag_of_a_batch_is_no_batch() {
        let payload = put(BATCH.into()).to_payload();
        assert_eq!(payload[TAG_OFFSET], BATCH);
        assert!(!Commands::of(&payload).is_batch());
    }

    #[test]
    fn only_blind_commits_and_inherited_writes_are_in_a_batch() {
        let writes = Commit::new().put("a", "1");
        let inherited = Command::InheritWrites { commit_ts: Timestamp::from_bits(5), writes };
        let payload = batch_of(&[inherited.to_payload(), inherited.to_payload()]);
        assert!(BlindCommits::decode(&payload, drop).is_none());
        assert_eq!(Command::from_payload(payload).unwrap(), Command::Batch(vec![inherited; 2]));
        let others = [
            command(2, Commit::new().expect("a", Expected::Absent)).to_payload(),
            Command::Forget(Vec::new()).to_payload(),
            batch_of(&[put(2).to_payload(), put(3).to_payload()]),
        ];
        for other in others {
            let payload = batch_of(&[put(1).to_payload(), other]);
            assert!(BlindCommits::decode(&payload, drop).is_none());
            assert!(Command::from_payload(payload).is_err());
        }
    }

    #[test]
    fn decoders_differ_only_in_checking_fingerprints() {
        let payload = batch_of(&[put(1).to_payload(), put(2).to_payload()]);
        let cut = (0..payload.len()).map(|len| payload.slice(..len));
        for invalid in cut.chain([[&payload[..], &[0]].concat().into()]) {
            assert!(BlindCommits::decode(&invalid, drop).is_none());
            assert!(Command::from_payload(invalid).is_err());
        }
        for (at, byte) in (0..payload.len()).flat_map(|at| (0..=u8::MAX).map(move |it| (at, it))) {
            let mut damaged = payload.to_vec();
            damaged[at] = byte;
            let has_fingerprint = |command: EncodedCommand<'_>| {
                let computed = BlindCommit::read(EncodedCommand { fingerprint: None, ..command });
                command.fingerprint == Some(computed.attempt.fingerprint)
            };
            let is_valid = BlindCommits::decode(&damaged, drop).is_some()
                && Commands::of(&damaged).all(has_fingerprint);
            assert_eq!(Command::from_payload(damaged.into()).is_ok(), is_valid, "{byte} at {at}");
        }
    }

    #[test]
    fn batch_ends_at_its_limits() {
        let count = |commit: Commit| {
            assert!(BatchBuilder::accepts(&commit));
            let mut batch = BatchBuilder::default();
            while batch.has_room(&commit) {
                batch.push_commit(Timestamp::ZERO, &command(1, commit.clone()).request);
            }
            let payload = batch.finish();
            assert!(payload.len() < MAX_ENTRY_BYTES / 8);
            Commands::of(&payload).count()
        };
        let deletes = |count| (0..count).fold(Commit::new(), |commit, _| commit.delete("a"));
        let put = |bytes: usize| Commit::new().put("a", vec![0; bytes - 1]);
        assert_eq!(count(deletes(1)), MAX_BATCH_WRITES);
        assert_eq!(count(deletes(MAX_BATCH_WRITES - 1)), 1);
        assert_eq!(count(put(MAX_COMMIT_BYTES)), 15);
        assert!(!BatchBuilder::accepts(&deletes(MAX_BATCH_WRITES)));
        assert!(!BatchBuilder::accepts(&put(MAX_COMMIT_BYTES + 1)));
    }
}
