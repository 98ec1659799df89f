//! Joins the pieces of a large value: those that a client has staged, or those that a pending child
//! inherits. The engine gets the whole value in one write.

use bytes::Bytes;
use palisade_base::Work;
use palisade_clock::Timestamp;
use palisade_storage::{Engine, Wanted};
use palisade_txn::{Chunk, Command, InheritedPiece};
use palisade_wire::{Commit, MAX_STORED_VALUE_BYTES, MAX_VALUE_BYTES, Span, StageRequest};

use super::{
    effect::Effect,
    writes::{keep, write_inherited},
};

/// Returns the writes of one chunk, or of the pieces of one value. `None` if a chunk is lost.
pub(super) fn writes_of(chunks: &[Chunk], engine: &Engine, work: &mut Work) -> Option<Commit> {
    let mut requests = Vec::new();
    for chunk in chunks {
        let payload = engine.staged(chunk.index)?;
        work.apply(1, payload.len());
        let Command::Stage { request, .. } = Command::of_distributed(&payload)? else {
            return None;
        };
        requests.push(request);
    }
    if let [_, .., last] = &requests[..] {
        let pieces = requests.iter().map(|request| request.piece().cloned());
        let mut writes = last.writes.clone();
        *writes.writes.first_mut()?.value.bytes_mut()? = joined(pieces, MAX_VALUE_BYTES)?;
        return Some(writes);
    }
    let StageRequest { mut writes, .. } = requests.pop()?;
    // The payload may share its memory with other chunks, so all values are copied.
    keep(&mut writes, usize::MAX, work);
    Some(writes)
}

/// Stages an inherited piece, or writes the value that it ends.
pub(super) fn inherit(
    engine: &mut Engine,
    commit_ts: Timestamp,
    piece: InheritedPiece,
    garbage: &mut usize,
    work: &mut Work,
) -> Effect {
    let is_fetched = missing_for(engine, commit_ts, &piece).is_empty();
    let (InheritedPiece { earlier, content, key }, mut effect) = (piece, Effect::done());
    let Some(key) = key else {
        engine.stage(earlier.end, content);
        return effect;
    };
    engine.raise(commit_ts);
    let pieces = earlier.clone().map(|id| engine.staged(id)).chain([Some(content)]);
    if let Some(value) = joined(pieces, MAX_STORED_VALUE_BYTES).filter(|_| is_fetched) {
        work.apply(1, key.len() + value.len());
        write_inherited(engine, commit_ts, &mut Commit::new().put(key, value), garbage);
    } else {
        effect.lost = Some(Box::new((commit_ts, vec![Span::key(&key)])));
    }
    earlier.for_each(|id| engine.unstage(id));
    effect
}

/// Returns the pieces and the row that must be fetched before a piece is [inherited](inherit).
pub(super) fn missing_for(
    engine: &Engine,
    commit_ts: Timestamp,
    piece: &InheritedPiece,
) -> Vec<Wanted> {
    let Some(key) = &piece.key else { return Vec::new() };
    // After a restart, the tables may have a later version.
    let lacks_row = engine.lacks_row_for_replay(commit_ts, key);
    let staged = engine.staged_ids().into_iter().filter(|id| piece.earlier.contains(id));
    let on_disk = staged.filter(|id| engine.staged(*id).is_none());
    on_disk.map(Wanted::Staged).chain(lacks_row.then(|| Wanted::key(key))).collect()
}

fn joined(pieces: impl Iterator<Item = Option<Bytes>>, max_bytes: usize) -> Option<Bytes> {
    let pieces: Vec<_> = pieces.collect::<Option<_>>()?;
    let fits = pieces.iter().map(Bytes::len).sum::<usize>() <= max_bytes;
    fits.then(|| pieces.concat().into())
}
