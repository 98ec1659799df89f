//! Reads [commits](crate::CommitCommand) in place, if they only put and delete keys.
//!
//! Invariant: a payload that decodes here also decodes as a [`Command`](crate::Command), with the
//! same meaning. So a replica may apply it in either form. Only the fingerprints in a batch are not
//! checked here.

use bytes::Buf;
use palisade_clock::Timestamp;
use palisade_wire::{BlindWrites, SessionId, TxnId};

use crate::{
    Attempt, Commands, EncodedCommand, Fingerprint,
    command::{CONDITIONS_OFFSET, DELETE_FIELD, KEY_FIELD, VALUE_FIELD, is_commit, proposed_ts_of},
};

/// A commit in one range that depends on no stored row. It borrows the payload of its entry.
#[derive(Clone, Debug)]
pub struct BlindCommit<'a> {
    /// As in [`CommitCommand`](crate::CommitCommand).
    pub proposed_ts: Timestamp,
    /// The try of the commit.
    pub attempt: Attempt,
    /// The writes.
    pub writes: BlindWrites<'a>,
}

impl<'a> BlindCommit<'a> {
    /// Reads a command that is known to be a blind commit.
    #[inline]
    pub(crate) fn read(command: EncodedCommand<'a>) -> Self {
        let (mut head, commit) = command.payload.split_at(CONDITIONS_OFFSET);
        let proposed_ts = Timestamp::from_bits(head.get_u64_le());
        let txn = TxnId { session: SessionId(head.get_u64_le()), sequence: head.get_u64_le() };
        let (settled_below, expires_ts) =
            (head.get_u64_le(), Timestamp::from_bits(head.get_u64_le()));
        let writes = BlindWrites::of_valid(commit);
        let fingerprint = command.fingerprint.unwrap_or_else(|| fingerprint_of(writes.clone()));
        let attempt = Attempt { txn, fingerprint, settled_below, expires_ts };
        Self { proposed_ts, attempt, writes }
    }
}

/// The commits of an entry that has only blind ones.
#[derive(Clone, Debug)]
pub struct BlindCommits<'a> {
    commands: Commands<'a>,
}

impl<'a> BlindCommits<'a> {
    /// Returns `None` for any other payload, valid or not. Passes each written key to `visit`, also
    /// some of a payload that it then refuses.
    #[inline]
    pub fn decode(payload: &'a [u8], mut visit: impl FnMut(&'a [u8])) -> Option<Self> {
        let is_blind = |EncodedCommand { payload, .. }: EncodedCommand<'a>| {
            let commit = payload.get(CONDITIONS_OFFSET..).filter(|_| is_commit(payload));
            commit.and_then(|commit| BlindWrites::decode(commit, &mut visit)).is_some()
        };
        let is_valid =
            Commands::check(payload, is_blind) && proposed_ts_of(payload) <= Timestamp::MAX_COMMIT;
        is_valid.then(|| Self { commands: Commands::of(payload) })
    }
}

impl<'a> Iterator for BlindCommits<'a> {
    type Item = BlindCommit<'a>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        self.commands.next().map(BlindCommit::read)
    }
}

fn fingerprint_of(writes: BlindWrites<'_>) -> u32 {
    let mut fingerprint = Fingerprint::new();
    for (key, value) in writes {
        fingerprint.add(KEY_FIELD, key);
        fingerprint.add(value.map_or(DELETE_FIELD, |_| VALUE_FIELD), value.unwrap_or_default());
    }
    fingerprint.finish()
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use palisade_wire::{
        Arithmetic, Commit, CommitRequest, Expected, MAX_COMMIT_BYTES, MAX_COMMIT_PARTS,
        MAX_KEY_BYTES, MAX_PIECE_BYTES,
    };

    use super::*;
    use crate::CommitCommand;

    fn payload_of(commit: Commit) -> Bytes {
        let txn = TxnId { session: SessionId(7), sequence: 9 };
        let (proposed_ts, expires_ts) = (Timestamp::from_bits(100), Timestamp::from_bits(200));
        let request = CommitRequest { txn, settled_below: 3, expires_ts, commit };
        CommitCommand { proposed_ts, request }.to_payload()
    }

    /// Compares both decoders. Returns true if the payload is a blind commit.
    fn is_blind(payload: &Bytes) -> bool {
        let is_blind = |command: &CommitCommand| command.request.commit.is_blind();
        let expected = CommitCommand::from_payload(payload.clone()).ok().filter(is_blind);
        let expected = expected.as_ref().map(|CommitCommand { proposed_ts, request }| {
            let writes = request.commit.writes.iter();
            let writes = writes.map(|it| (&it.key[..], it.value.bytes().map(|value| &value[..])));
            (*proposed_ts, Attempt::new(request), Vec::from_iter(writes))
        });
        let found = BlindCommits::decode(payload, drop).and_then(|mut commits| commits.next());
        assert!(found.map(|it| (it.proposed_ts, it.attempt, it.writes.collect())) == expected);
        expected.is_some()
    }

    #[test]
    fn only_puts_and_deletes_are_blind() {
        let put = || Commit::new().put("a", "1").delete("b").put("a", "").put("c", vec![2; 300]);
        let mut with_hints = put();
        (with_hints.makes_room, with_hints.knows_deadlines) = (true, true);
        assert!([put(), with_hints].map(payload_of).iter().all(is_blind));
        let mut with_results = put();
        with_results.wants_results = true;
        let others = [
            Commit::new(),
            with_results,
            put().expect("a", Expected::Absent),
            put().delete_span("x".."y"),
            put().compute("n", Arithmetic::Add(1)),
        ];
        assert!(!others.map(payload_of).iter().any(is_blind));
    }

    #[test]
    fn limits_are_those_of_other_commits() {
        for excess in [0, 1] {
            let deletes = 0..MAX_COMMIT_PARTS + excess;
            let half = vec![1; MAX_COMMIT_BYTES / 2 - 1];
            let commits = [
                Commit::new().delete(vec![1; MAX_KEY_BYTES + excess]),
                Commit::new().delete(vec![1; 1 - excess]),
                Commit::new().put("a", vec![1; MAX_PIECE_BYTES + excess]),
                Commit::new().put("a", half.clone()).put(vec![2; 1 + excess], half),
                deletes.fold(Commit::new(), |commit, _| commit.delete("a")),
            ];
            assert_eq!(commits.map(|commit| is_blind(&payload_of(commit))), [excess == 0; 5]);
        }
    }

    #[test]
    fn both_decoders_agree_on_damaged_payloads() {
        let payload = payload_of(Commit::new().put("key", "value").delete("other"));
        for at in 0..payload.len() {
            assert!(!is_blind(&payload.slice(..at)));
            for byte in 0..=u8::MAX {
                let mut damaged = payload.to_vec();
                damaged[at] = byte;
                is_blind(&damaged.into());
            }
        }
        assert!(!is_blind(&[&payload[..], &[0]].concat().into()));
    }
}
