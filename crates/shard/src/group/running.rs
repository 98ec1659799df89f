//! A replication protocol with its effects, and the entries that wait for a later turn.
//!
//! An entry for which no request waits may be *deferred*. It has its place in the log, and is
//! written and sent with the group's next write or message, or after the next tick. So under load
//! it causes no message and no sync of its own. To the protocol, this is a turn that takes longer.

use std::mem;

use palisade_replication::{Context, Effects, Protocol};

use crate::protocol::messages::PeerBody;

/// A protocol, with the effects that it has requested in this turn.
#[derive(Debug)]
pub(crate) struct Running<P: Protocol> {
    pub(super) protocol: P,
    pub(super) effects: Effects<P::Message>,
    /// The number of writes in `effects` that may wait for a later turn.
    deferred: usize,
}

impl<P: Protocol> Running<P> {
    pub(super) fn new(protocol: P, effects: Effects<P::Message>) -> Self {
        Self { protocol, effects, deferred: 0 }
    }

    pub(super) fn defer_last_entry(&mut self) {
        assert!(self.has_due_writes(), "no entry was proposed");
        self.deferred += 1;
    }

    pub(super) fn send_deferred(&mut self) {
        self.deferred = 0;
    }

    pub(super) fn has_due_writes(&self) -> bool {
        self.effects.appends.len() > self.deferred
    }

    pub(super) fn tick(&mut self, cx: Context<'_>) {
        self.send_deferred();
        self.protocol.tick(cx, &mut self.effects);
    }

    pub(super) fn wants_ticks(&self, cx: Context<'_>) -> bool {
        self.deferred > 0 || self.protocol.wants_ticks(cx)
    }

    pub(super) fn end_turn(
        &mut self,
        written: u64,
        cx: Context<'_>,
        out: &mut Effects<PeerBody>,
        wrap: impl Fn(P::Message) -> PeerBody,
    ) {
        if self.deferred > 0 && !self.has_due_writes() {
            self.protocol.flush_urgent(cx, &mut self.effects);
            // A message may contain the entries, or depend on them.
            if self.effects.sends.is_empty() {
                let deferred = mem::take(&mut self.effects.appends);
                self.effects.move_to(out, wrap);
                self.effects.appends = deferred;
                return;
            }
        }
        self.send_deferred();
        self.protocol.flush(written, cx, &mut self.effects);
        self.effects.move_to(out, wrap);
    }
}
