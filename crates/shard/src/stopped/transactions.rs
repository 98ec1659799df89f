//! Decides the transactions over several ranges that are prepared in a stopped database, as their
//! coordinators would after a start.

use std::collections::BTreeMap;

use palisade_clock::Timestamp;
use palisade_txn::{Command, Footprint, Prepare, Prepared, Settled};
use palisade_wire::{Evaluation, RangeId};

use super::range::{Loss, LossKind, StoppedRange};
use crate::state::written_by;

type Ranges<'a> = BTreeMap<RangeId, &'a mut StoppedRange>;

enum Decision {
    Commit(Timestamp),
    Abort,
    /// It may be in a part of a log that is lost.
    Unknown,
}

/// Applies a decision to each prepared part in the `ranges`, which are all ranges of a database. A
/// part whose decision may be lost is aborted, and its keys are reported as a [`Loss`]. No staged
/// chunk remains.
pub fn decide_transactions(ranges: &mut [StoppedRange]) {
    let mut ranges: Ranges<'_> = ranges.iter_mut().map(|it| (it.descriptor.range, it)).collect();
    let mut decided = Vec::new();
    for (id, range) in &ranges {
        let parts = range.applied.state.distributed().into_iter().flat_map(|it| it.prepared.iter());
        decided.extend(parts.map(|part| (*id, part.clone(), decision(&ranges, part))));
    }
    for (id, part, decision) in decided {
        let Prepared { ref prepare, prepare_ts, ref footprint, .. } = part;
        let range = ranges.get_mut(&id).expect("it has the part");
        let commit_ts = match decision {
            Decision::Commit(commit_ts) => {
                for step in part.steps_left(commit_ts) {
                    range.apply_payload(
                        Command::Install { txn: prepare.txn, commit_ts, step }.to_payload(),
                    );
                }
                Some(commit_ts)
            }
            Decision::Abort => None,
            Decision::Unknown => {
                let kind = LossKind::CommitsAfter(prepare_ts.previous());
                let cause = "the decision about a transaction over several ranges is lost";
                let loss = |span| Loss { span, kind, cause: cause.to_owned() };
                let staged = footprint.as_ref().map(Footprint::bounds);
                range.losses.extend(written_by(&prepare.writes).chain(staged).map(loss));
                None
            }
        };
        range.apply_payload(Command::Resolve { txn: prepare.txn, commit_ts }.to_payload());
    }
    for (&coordinator, range) in &mut ranges {
        let stages = range.applied.state.distributed().into_iter().flat_map(|it| it.stages.iter());
        for (txn, expires_ts) in stages.collect::<Vec<_>>() {
            let proposed_ts = Timestamp::ZERO;
            range.apply_payload(
                Command::Prevent { proposed_ts, txn, expires_ts, coordinator }.to_payload(),
            );
        }
    }
}

fn decision(ranges: &Ranges<'_>, part: &Prepared) -> Decision {
    let Prepare { txn, coordinator, expires_ts, .. } = *part.prepare;
    let prepared_in = |id: &RangeId| {
        let found = ranges.get(id)?.applied.state.distributed()?.prepared.get(txn);
        found.filter(|it| {
            (it.prepare.coordinator, it.prepare.expires_ts) == (coordinator, expires_ts)
        })
    };
    if let Some(installed) = part.installed.or_else(|| prepared_in(&coordinator)?.installed) {
        return Decision::Commit(installed.commit_ts);
    }
    let without = |id: &RangeId| match ranges.get(id) {
        Some(range)
            if range.is_cut || range.applied.poisoned.hide_outcome_of(txn, part.prepare_ts) =>
        {
            Decision::Unknown
        }
        // A range retires without transactions, but it may also be lost as a whole.
        None if ranges.values().any(|range| range.is_cut) => Decision::Unknown,
        _ => Decision::Abort,
    };
    let Some(state) = ranges.get(&coordinator).map(|range| &range.applied.state) else {
        return without(&coordinator);
    };
    let decided = state.distributed().and_then(|state| state.decided.get(txn));
    match state.outcome_of(txn).or(decided.map(|it| Settled::Committed(it.commit_ts))) {
        Some(Settled::Committed(commit_ts)) => return Decision::Commit(commit_ts),
        Some(_) => return Decision::Abort,
        None => {}
    }
    // A coordinator may abort a transaction whose parts are all prepared.
    let Some(own) = prepared_in(&coordinator).filter(|_| !ranges[&coordinator].is_cut) else {
        return without(&coordinator);
    };
    let (mut commit_ts, mut deadline_ts) = (own.prepare_ts, Timestamp::MAX);
    for range in own.prepare.participants.iter().chain([&coordinator]) {
        let Some(prepared) = prepared_in(range) else { return without(range) };
        deadline_ts = deadline_ts.min(prepared.prepare.deadline_ts);
        match prepared.evaluation {
            Evaluation::Holds(_) | Evaluation::HoldsWithValues(_) => {
                commit_ts = commit_ts.max(prepared.prepare_ts);
            }
            Evaluation::Fails(_) => return Decision::Abort,
            Evaluation::Unknown => return Decision::Unknown,
        }
    }
    if commit_ts < deadline_ts { Decision::Commit(commit_ts) } else { Decision::Abort }
}
