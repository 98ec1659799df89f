//! The clients that may rely on the read lease of one key.
//!
//! Invariant: no client relies on the lease above [`LeaseHolders::end_ts`].

use std::collections::BTreeMap;

use palisade_clock::Timestamp;
use palisade_wire::{Outcome, Rejection, TxnId};

use crate::turn::{RequestOrigin, Turn};

/// The holders of one lease that can give it back, at most. Further ones keep it until its end.
const MAX_HOLDERS: usize = 1024;

#[derive(Debug, Default)]
pub(super) struct LeaseHolders {
    known: BTreeMap<TxnId, Holder>,
    /// The last timestamp at which any other client may rely on the lease, or has done so.
    others_ts: Timestamp,
}

#[derive(Debug, Default)]
struct Holder {
    until_ts: Timestamp,
    /// Its request that waits for a recall.
    waiting: Option<RequestOrigin>,
}

impl LeaseHolders {
    /// Notes that a client gets the lease until a timestamp. Without a name, it can't give it back.
    pub(super) fn add(&mut self, name: Option<TxnId>, until_ts: Timestamp) {
        let known_ts = match name.filter(|_| self.known.len() < MAX_HOLDERS) {
            Some(name) => &mut self.known.entry(name).or_default().until_ts,
            None => &mut self.others_ts,
        };
        *known_ts = until_ts.max(*known_ts);
    }

    pub(super) fn end_ts(&self) -> Timestamp {
        self.known.values().map(|holder| holder.until_ts).fold(self.others_ts, Timestamp::max)
    }

    /// Keeps a request until the recall. Returns false if its holder is unknown.
    pub(super) fn await_recall(
        &mut self,
        name: TxnId,
        origin: RequestOrigin,
        turn: &mut Turn<'_>,
    ) -> bool {
        let Some(holder) = self.known.get_mut(&name) else { return false };
        holder.answer(Outcome::Kept, turn);
        holder.waiting = Some(origin);
        true
    }

    pub(super) fn give_back(&mut self, name: TxnId, used_ts: Timestamp, turn: &mut Turn<'_>) {
        if let Some(mut holder) = self.known.remove(&name) {
            holder.answer(Outcome::Kept, turn);
            self.add(None, used_ts.min(holder.until_ts));
        }
    }

    /// Forgets the holders whose time has passed.
    pub(super) fn expire(&mut self, turn: &mut Turn<'_>) {
        let wall = turn.now.wall;
        let ended = self.known.extract_if(.., |_, holder| wall.has_passed(holder.until_ts));
        for (_, mut holder) in ended {
            holder.answer(Outcome::Kept, turn);
            self.others_ts = self.others_ts.max(holder.until_ts);
        }
    }

    /// Rejects the requests that wait for a recall.
    pub(super) fn reject(&mut self, rejection: Rejection, turn: &mut Turn<'_>) {
        for holder in self.known.values_mut() {
            holder.answer(Outcome::Rejected(rejection), turn);
        }
    }
}

impl Holder {
    fn answer(&mut self, outcome: Outcome, turn: &mut Turn<'_>) {
        if let Some(origin) = self.waiting.take() {
            // The wait does not make it a slow request.
            turn.reply(RequestOrigin { since_us: turn.now.monotonic_us, ..origin }, outcome);
        }
    }
}
