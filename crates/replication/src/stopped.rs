//! The log of a replica that does not run.

use bytes::Bytes;
use palisade_wire::{Generation, Mode, PeerAddress, WireError};

use crate::{
    Append, EntryKind, Members, Membership, RecoveredGroup, SnapshotPart, codec::encode_members,
    raft::state::encode_state,
};

impl RecoveredGroup {
    /// Returns the term and the index of the last entry, which may be in the snapshot.
    pub fn last_entry(&self) -> (u64, u64) {
        let of_snapshot = self.snapshot.as_ref().map_or((0, 0), |it| (it.term, it.index));
        self.entries.last().map_or(of_snapshot, |entry| (entry.term, entry.index))
    }

    /// Returns the latest configuration of a generation in Raft mode, if the log has one.
    ///
    /// # Errors
    ///
    /// [`WireError`] if it can't be decoded. Not retryable.
    pub fn last_members(&self, generation: Generation) -> Result<Option<Members>, WireError> {
        let changes = self.entries.iter().filter(|entry| entry.kind == EntryKind::Members);
        let head = self.snapshot.iter().filter_map(|it| Some((it.term, it.parts.first()?)));
        let mut all = head.chain(changes.map(|entry| (entry.term, &entry.payload)));
        let last = all.rfind(|(term, _)| Generation::of(*term) == generation);
        last.map(|(_, payload)| Members::from_bytes(payload.clone())).transpose()
    }
}

/// Returns the writes that begin the log of a group with the single member `me`: a snapshot whose
/// parts hold the `state`. It follows `seal_index`, at which the generation of `epoch` has begun.
pub fn log_of_single_member(
    (mode, epoch): (Mode, u64),
    seal_index: u64,
    me: PeerAddress,
    state: Vec<Bytes>,
) -> Vec<Append> {
    let (term, head, payload) = match mode {
        Mode::Raft => (
            Generation::of(epoch).first_epoch(),
            Members::of(vec![me]).to_bytes(),
            encode_state(None, 1),
        ),
        Mode::Chain => {
            (epoch, Bytes::new(), encode_members(&Membership { epoch, members: vec![me] }))
        }
    };
    let (index, parts) = (seal_index + 1, state.len());
    let snapshot = [head].into_iter().chain(state).zip(0..).map(|(payload, part)| {
        let part = SnapshotPart { index, term, part, last: part as usize == parts, payload };
        Append::Snapshot { part, replaces: false }
    });
    [Append::State { term, payload }].into_iter().chain(snapshot).collect()
}
