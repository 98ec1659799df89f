//! The durable state of a replica: its term, its vote and its commit index.

use bytes::{BufMut, Bytes, BytesMut};
use palisade_wire::{Decode, Encode, PeerAddress, Reader, WireError};

use super::{Message, Raft};
use crate::Effects;

impl Raft {
    pub(super) fn persist_state(&mut self, now_us: u64, effects: &mut Effects<Message>) {
        let payload = encode_state(self.vote, self.commit_index);
        self.log.append_state(self.term, payload, now_us, effects);
        self.state_asked_us = now_us;
    }
}

pub(crate) fn encode_state(vote: Option<PeerAddress>, commit_index: u64) -> Bytes {
    let mut out = BytesMut::new();
    out.put_u64_le(commit_index);
    if let Some(candidate) = vote {
        candidate.encode(&mut out);
    }
    out.freeze()
}

pub(super) fn decode_state(payload: Bytes) -> Result<(Option<PeerAddress>, u64), WireError> {
    let has_vote = payload.len() > size_of::<u64>();
    let mut reader = Reader::new(payload);
    let commit_index = reader.u64()?;
    let vote = if has_vote { Some(PeerAddress::decode(&mut reader)?) } else { None };
    reader.finish()?;
    Ok((vote, commit_index))
}
