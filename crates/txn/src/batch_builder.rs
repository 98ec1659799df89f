//! Encodes a [batch](crate::Commands), and decides which commands it takes.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use palisade_clock::Timestamp;
use palisade_wire::{Commit, RangeId, Write, shared_copy};

use crate::{
    BlindCommit, CommitCommand, Decide, EncodedCommand, Prepare,
    batch::{BATCH, BatchKind, COMMAND_HEAD_BYTES, HEAD_BYTES},
    command::{is_commit, proposed_ts_of},
    part::part_payload_bytes,
};

/// Limit on the writes that a leader puts into a batch, and on its commands. A turn applies
/// whole entries.
pub const MAX_BATCH_WRITES: usize = 256;

/// A leader adds no command to a batch that has or writes so many bytes.
const FULL_BYTES: usize = 60 * 1024;

/// Limit on the keys and values of a commit in a batch, in bytes. A larger one gains little, and
/// the memtable could not share the memory of its entry.
const MAX_COMMIT_BYTES: usize = 4 * 1024;

/// A command that may share its entry, by its kind and its size.
#[derive(Clone, Copy, Debug)]
pub struct Batchable<'a> {
    kind: BatchKind,
    writes: &'a Commit,
    payload_bytes: usize,
}

impl<'a> Batchable<'a> {
    /// Describes a commit in one range. Like the others, it returns `None` for a command that needs
    /// an entry of its own.
    #[inline]
    pub fn commit(writes: &'a Commit) -> Option<Self> {
        let is_small = writes.writes.len() < MAX_BATCH_WRITES && writes.bytes() <= MAX_COMMIT_BYTES;
        let payload_bytes = CommitCommand::payload_bytes(writes);
        (writes.is_blind() && is_small).then_some(Self {
            kind: BatchKind::Commit,
            writes,
            payload_bytes,
        })
    }

    /// Describes a `Prepare`.
    #[inline]
    pub fn prepare(prepare: &'a Prepare) -> Option<Self> {
        Self::part(BatchKind::Prepare, prepare.bytes(), &prepare.writes, &prepare.participants)
    }

    /// Describes a `Decide`.
    pub fn decide(Decide { commits, participants, request, .. }: &'a Decide) -> Option<Self> {
        let writes = &request.commit;
        Self::part(BatchKind::Decide, writes.bytes(), writes, participants).filter(|_| *commits)
    }

    /// Describes the `Resolve` that commits a part with these writes. They count as its own, as
    /// it applies them, and passes them to the pending children of a split.
    #[inline]
    pub fn resolve(writes: &'a Commit) -> Option<Self> {
        Self::part(BatchKind::Resolve, writes.bytes(), writes, &[])
    }

    #[inline]
    fn part(kind: BatchKind, bytes: usize, writes: &'a Commit, ranges: &[RangeId]) -> Option<Self> {
        // The effect of the others is larger than their size.
        let is_small = bytes <= MAX_COMMIT_BYTES
            && writes.parts() < MAX_BATCH_WRITES
            && !writes.is_staged()
            && writes.deleted_spans().is_empty()
            && !writes.writes.iter().any(Write::keeps_value);
        is_small.then(|| Self {
            kind,
            writes,
            payload_bytes: part_payload_bytes(bytes, writes, ranges),
        })
    }

    /// Returns at most how many bytes it adds to a batch that has begun.
    #[inline]
    pub fn payload_bytes(self) -> usize {
        self.payload_bytes
    }

    /// Returns its share of [`MAX_BATCH_WRITES`].
    #[inline]
    fn parts(self) -> usize {
        self.writes.parts().max(1)
    }
}

/// Collects the commands of one entry.
///
/// ```
/// use palisade_txn::{BatchBuilder, Batchable, CommitCommand, Commands};
/// use palisade_wire::{Commit, CommitRequest, SessionId, TxnId};
///
/// let (mut batch, ts) = (BatchBuilder::default(), palisade_clock::Timestamp::from_bits);
/// for sequence in 1..=3 {
///     let txn = TxnId { session: SessionId(7), sequence };
///     let commit = Commit::new().put("user/42", "Ada");
///     let request = CommitRequest { txn, settled_below: 1, expires_ts: ts(100), commit };
///     let command = Batchable::commit(&request.commit).unwrap();
///     assert!(batch.accepts(command));
///     batch.push(command, |out| CommitCommand::encode(ts(sequence), &request, out));
/// }
/// assert_eq!(Commands::of(&batch.finish()).count(), 3);
/// assert!(batch.is_empty());
/// ```
#[derive(Debug, Default)]
pub struct BatchBuilder {
    /// The batch without its head and the fingerprints of commits, which are zeros. Kept for its
    /// capacity.
    encoded: BytesMut,
    kind: BatchKind,
    count: u16,
    parts: usize,
    /// The bytes that its `Resolve`s write.
    resolved_bytes: usize,
}

impl BatchBuilder {
    /// Returns the number of commands.
    #[inline]
    pub fn len(&self) -> usize {
        self.count.into()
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

    /// Returns true if a command can join this batch. It can join an empty one.
    #[inline]
    pub fn accepts(&self, command: Batchable<'_>) -> bool {
        (self.kind == command.kind || self.is_empty())
            && self.encoded.len() + self.resolved_bytes < FULL_BYTES
            && self.parts + command.parts() <= MAX_BATCH_WRITES
    }

    /// Adds a command that the batch accepts. `encode` appends its payload.
    #[inline]
    pub fn push(&mut self, command: Batchable<'_>, encode: impl FnOnce(&mut BytesMut)) {
        let mut fingerprint = 0;
        match command.kind {
            BatchKind::Prepare => fingerprint = CommitCommand::fingerprint(command.writes),
            BatchKind::Resolve => self.resolved_bytes += command.payload_bytes,
            _ => {}
        }
        (self.kind, self.parts) = (command.kind, self.parts + command.parts());
        self.append(fingerprint, encode);
    }

    #[inline]
    pub(crate) fn append(&mut self, fingerprint: u32, encode: impl FnOnce(&mut BytesMut)) {
        if self.is_empty() {
            self.encoded.extend_from_slice(&[0; HEAD_BYTES]);
        }
        let at = self.encoded.len();
        self.encoded.extend_from_slice([[0; 4], fingerprint.to_le_bytes()].as_flattened());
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
        (self.count, self.parts, self.resolved_bytes) = (0, 0, 0);
        payload
    }

    /// Writes the head, and the fingerprints of commits: a single one needs none.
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
    use palisade_wire::{
        CommitRequest, Deadline, DeadlineChange, Encode, Expected, MAX_ENTRY_BYTES, NewValue,
        SessionId, Span, TxnId,
    };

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
        payloads.iter().for_each(|payload| batch.append(0, |out| out.put_slice(payload)));
        batch.finish()
    }

    fn push(batch: &mut BatchBuilder, CommitCommand { proposed_ts, request }: &CommitCommand) {
        let command = Batchable::commit(&request.commit).unwrap();
        batch.push(command, |out| CommitCommand::encode(*proposed_ts, request, out));
    }

    fn part(sequence: u64, writes: Commit) -> Prepare {
        let CommitCommand { proposed_ts, request } = command(sequence, writes);
        Prepare {
            proposed_ts,
            txn: request.txn,
            owner: request.txn,
            start_ts: proposed_ts,
            coordinator: RangeId(1),
            participants: (2..300).map(RangeId).collect(),
            settled_below: 0,
            expires_ts: request.expires_ts,
            reads: vec![Span::key(b"read")],
            writes: request.commit,
            is_alone: false,
            deadline_ts: proposed_ts,
        }
    }

    fn resolve(sequence: u64, commit_ts: Option<Timestamp>) -> Command {
        Command::Resolve { txn: put(sequence).request.txn, commit_ts }
    }

    #[test]
    fn parts_share_an_entry_within_their_stated_size() {
        let mut expiring = Commit::new().expect("a", Expected::Version(Timestamp::ZERO));
        let value = NewValue::Expiring(Box::new(("Ada".into(), Deadline::At(Timestamp::ZERO))));
        expiring.writes.extend(vec![Write { key: "b".into(), value }; 100]);
        expiring.knows_deadlines = true;
        let (mut batch, parts) =
            (BatchBuilder::default(), [part(1, Commit::new()), part(2, expiring)]);
        for part in &parts {
            let command = Batchable::prepare(part).unwrap();
            assert!(batch.accepts(command));
            assert!(part.to_payload().len() + COMMAND_HEAD_BYTES <= command.payload_bytes());
            batch.push(command, |out| part.encode(out));
        }
        assert!(!batch.accepts(Batchable::resolve(&parts[0].writes).unwrap()));
        let (payload, parts) = (batch.finish(), parts.map(|it| Command::Prepare(Box::new(it))));
        assert!(Command::all_distributed(&payload).eq(parts.clone()));
        assert_eq!(Command::from_payload(payload).unwrap(), Command::Batch(parts.into()));
    }

    #[test]
    fn commands_of_a_batch_have_one_kind_and_abort_nothing() {
        let is_valid = |commands: [Command; 2]| {
            Command::from_payload(Command::Batch(commands.into()).to_payload()).is_ok()
        };
        let commit = |sequence| resolve(sequence, Some(Timestamp::from_bits(5)));
        assert!(is_valid([commit(1), commit(2)]));
        assert!(!is_valid([commit(1), resolve(2, None)]));
        assert!(!is_valid([commit(1), Command::Commit(put(2))]));
        assert!(!is_valid([Command::Prepare(Box::new(part(1, Commit::new()))), commit(1)]));
    }

    #[test]
    fn resolves_count_the_writes_of_their_parts() {
        let writes = Commit::new().put("a", vec![0; MAX_COMMIT_BYTES - 1]);
        let (mut batch, command) = (BatchBuilder::default(), Batchable::resolve(&writes).unwrap());
        while batch.accepts(command) {
            batch.push(command, |out| resolve(1, Some(Timestamp::ZERO)).encode(out));
        }
        assert_eq!(batch.len(), 15);
        let change =
            DeadlineChange { as_of_ts: Timestamp::ZERO, deadline: Deadline::At(Timestamp::ZERO) };
        let mut staged = Commit::new();
        staged.staged_chunks = 1;
        let spans = Commit::new().delete_span("a".."b");
        for large in [writes.delete("b"), staged, spans, Commit::new().change_deadline("a", change)]
        {
            assert!(Batchable::resolve(&large).is_none(), "{large:?}");
        }
    }

    #[test]
    fn both_decoders_return_the_commits() {
        let (mut batch, commits) = (BatchBuilder::default(), [put(1), put(3), put(2)]);
        commits.iter().for_each(|it| push(&mut batch, it));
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
            push(&mut batch, &put(sequence));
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
    fn batch_refuses_conditions_and_nested_batches() {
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
            let mut batch = BatchBuilder::default();
            while batch.accepts(Batchable::commit(&commit).unwrap()) {
                push(&mut batch, &command(1, commit.clone()));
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
        assert!(Batchable::commit(&deletes(MAX_BATCH_WRITES)).is_none());
        assert!(Batchable::commit(&put(MAX_COMMIT_BYTES + 1)).is_none());
    }
}
