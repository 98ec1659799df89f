//! A replication protocol with its effects, and the entries that wait for a later turn.
//!
//! An entry for which no request waits may be *deferred*. It has its place in the log, and is
//! written and sent with the group's next write or message, or after the next tick. So under load
//! it causes no message and no sync of its own. To the protocol, this is a turn that takes longer.
//!
//! The commands of a batch learn their index at once, but their entry is proposed when the batch is
//! closed. Invariant: that happens before any call that could append an entry or end the
//! leadership. Those calls take a [`Context`], and reach the protocol through [`Running::call`]. A
//! batch is deferred if all of its commands are.

use std::mem;

use bytes::BytesMut;
use palisade_replication::{Context, Effects, Protocol, Refusal};
use palisade_txn::{BatchBuilder, Batchable};

use crate::protocol::messages::PeerBody;

/// A protocol, with the effects that it has requested in this turn.
#[derive(Debug)]
pub(crate) struct Running<P: Protocol> {
    pub(super) protocol: P,
    pub(super) effects: Effects<P::Message>,
    /// The number of writes in `effects` that may wait for a later turn.
    deferred: usize,
    batch: BatchBuilder,
    /// The index and the term of `batch`, unless that is empty.
    batch_at: (u64, u64),
    /// The number of its commands that may wait for a later turn.
    deferred_commands: usize,
}

impl<P: Protocol> Running<P> {
    pub(super) fn new(protocol: P, effects: Effects<P::Message>) -> Self {
        let (deferred, batch, batch_at, deferred_commands) = Default::default();
        Self { protocol, effects, deferred, batch, batch_at, deferred_commands }
    }

    /// Closes the batch, and calls the protocol.
    #[inline]
    pub(super) fn call<T>(
        &mut self,
        cx: Context<'_>,
        call: impl FnOnce(&mut P, &mut Effects<P::Message>) -> T,
    ) -> T {
        self.close_batch(cx);
        call(&mut self.protocol, &mut self.effects)
    }

    #[inline]
    pub(super) fn propose_in_batch(
        &mut self,
        command: Batchable<'_>,
        encode: impl FnOnce(&mut BytesMut),
        cx: Context<'_>,
    ) -> Result<(u64, u64), Refusal> {
        if !self.batch.accepts(command) {
            self.close_batch(cx);
        }
        let at = self.protocol.check_proposal(self.batch.bytes() + command.payload_bytes())?;
        assert!(self.batch.is_empty() || at == self.batch_at, "an entry has overtaken a batch");
        self.batch_at = at;
        self.batch.push(command, encode);
        Ok(at)
    }

    #[inline]
    pub(super) fn close_batch(&mut self, cx: Context<'_>) {
        if !self.batch.is_empty() {
            self.propose_batch(cx);
        }
    }

    fn propose_batch(&mut self, cx: Context<'_>) {
        self.deferred += usize::from(mem::take(&mut self.deferred_commands) == self.batch.len());
        let at = self.protocol.propose(self.batch.finish(), cx, &mut self.effects);
        assert_eq!(at, Ok(self.batch_at), "an entry has overtaken a batch");
    }

    /// Returns the batch that is not closed yet. It may be empty.
    pub(super) fn batch(&self) -> &BatchBuilder {
        &self.batch
    }

    pub(super) fn shrink_to_fit(&mut self) {
        self.effects.shrink_to_fit();
        self.batch.shrink_to_fit();
    }

    pub(super) fn defer_last_entry(&mut self) {
        assert!(self.has_due_writes(), "no entry was proposed");
        if self.batch.is_empty() { self.deferred += 1 } else { self.deferred_commands += 1 }
    }

    pub(super) fn send_deferred(&mut self) {
        (self.deferred, self.deferred_commands) = (0, 0);
    }

    pub(super) fn has_due_writes(&self) -> bool {
        self.effects.appends.len() > self.deferred || self.batch.len() > self.deferred_commands
    }

    pub(super) fn tick(&mut self, cx: Context<'_>) {
        self.send_deferred();
        self.call(cx, |protocol, effects| protocol.tick(cx, effects));
    }

    pub(super) fn wants_ticks(&self, cx: Context<'_>) -> bool {
        self.deferred + self.deferred_commands > 0 || self.protocol.wants_ticks(cx)
    }

    pub(super) fn end_turn(
        &mut self,
        written: u64,
        cx: Context<'_>,
        out: &mut Effects<PeerBody>,
        wrap: impl Fn(P::Message) -> PeerBody,
    ) {
        self.close_batch(cx);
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
