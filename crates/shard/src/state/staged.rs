//! Applies the commands that store the chunks of a large transaction, and that write them.
//!
//! Invariants:
//! - The engine holds exactly the chunks that are staged or prepared, and not yet written.
//! - Each step is applied once, and all steps of a transaction have one timestamp.

use bytes::Bytes;
use palisade_base::Work;
use palisade_clock::Timestamp;
use palisade_txn::{Attempt, Installed, Settled, Settling, Verdict};
use palisade_wire::{Outcome, Rejection, StageRequest, TxnId};

use super::{
    distributed::Parts,
    effect::{Effect, NotApplied},
    large_values::writes_of,
    writes::write,
};

impl Parts<'_> {
    /// Stores the payload of the entry at `index`, unless its transaction is prepared or has ended.
    pub(super) fn stage(
        self,
        (index, payload): (u64, Bytes),
        request: &StageRequest,
        has_outline: bool,
        work: &mut Work,
    ) -> Effect {
        let Self { engine, outcomes, distributed, .. } = self;
        let StageRequest { txn, expires_ts, .. } = *request;
        work.keys(request.writes.parts(), 0);
        let attempt = Attempt { txn, fingerprint: 0, settled_below: 0, expires_ts };
        let accepted = match outcomes.look_up(&attempt, engine.last_ts()) {
            Verdict::New | Verdict::Full if distributed.prepared.get(txn).is_none() => {
                distributed.stages.check_room(txn)
            }
            _ => Err(Rejection::Aborted),
        };
        if accepted.is_ok() && distributed.stages.add(index, request, has_outline) {
            debug_assert!(
                distributed.stages.chunks().any(|chunk| chunk.index == index),
                "the engine holds only staged chunks"
            );
            engine.stage(index, payload);
        }
        Effect {
            outcome: accepted.map_or_else(Outcome::Rejected, |()| Outcome::Kept),
            ..Effect::done()
        }
    }

    /// Applies the next step of a large transaction that has committed.
    pub(super) fn install(
        self,
        txn: TxnId,
        commit_ts: Timestamp,
        step: u16,
        work: &mut Work,
    ) -> Result<Effect, NotApplied> {
        let Self { engine, outcomes, distributed, garbage, .. } = self;
        let prepared = distributed.prepared.get(txn).filter(|it| {
            it.steps_left(commit_ts).next() == Some(step)
                && it.installed.is_none_or(|installed| installed.commit_ts == commit_ts)
        });
        let prepared =
            prepared.ok_or(NotApplied::Contradiction("a step is installed out of order"))?;
        let written_bytes = prepared.chunk_of(step).map_or(0, |chunk| chunk.written_bytes);
        let mut effect = Effect::of(Settling::Installed { txn, commit_ts, step, written_bytes });
        if let chunks @ [chunk, ..] = prepared.written_chunks(step) {
            if let Some(mut writes) = writes_of(chunks, engine, work) {
                write(engine, commit_ts, &mut writes, garbage);
            } else {
                effect.lost = Some(Box::new((commit_ts, vec![chunk.bounds()])));
            }
            chunks.iter().for_each(|chunk| engine.unstage(chunk.index));
        } else if step == 0 {
            outcomes.record_decided(&prepared.attempt(), Settled::Committed(commit_ts));
            engine.raise(commit_ts);
            write(engine, commit_ts, &mut prepared.prepare.writes.clone(), garbage);
        }
        distributed.prepared.set_installed(txn, Installed { commit_ts, steps: step + 1 });
        Ok(effect)
    }
}
