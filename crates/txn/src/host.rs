//! The interface between two-phase commit and the replica that leads a range.
//!
//! The protocol reads a [`View`], and emits [`Effect`]s. A proposal is a call instead, because the
//! next step depends on whether the log has accepted it.

use palisade_base::Planted;
use palisade_clock::{Now, Timestamp};
use palisade_wire::{Commit, Outcome, RangeId, Rejection, TxnId};

use crate::{
    Command, Decided, Footprint, LockManager, OutcomeTable, Prepare, Prepared, PreparedTable,
    StageTable, TxnFault, TxnMap, TxnMessage, resend_timer::ResendTimer,
};

/// The index and the term of an entry.
pub type EntryId = (u64, u64);

/// The leader of a range, or the head of its chain.
pub trait Host {
    /// The address of a reply.
    type Client: Copy;
    /// A read that waits for locks.
    type Read;

    /// Returns the applied state and the time. They do not change during an input.
    fn view(&self) -> View<'_>;

    /// Returns the locks of this term.
    fn locks(&mut self) -> &mut LockManager<Self::Client, Self::Read>;

    /// Returns a new timestamp of the node's clock.
    fn tick_clock(&mut self) -> Timestamp;

    /// Returns a timestamp above those of all proposed entries, and not below true time.
    ///
    /// # Errors
    ///
    /// [`Rejection::ClockUncertain`]. Retryable.
    fn next_commit_ts(&self) -> Result<Timestamp, Rejection>;

    /// Returns a timestamp up to which no later leader commits, or `None` without a lease.
    fn lease_ts(&self) -> Option<Timestamp>;

    /// Returns true if damage may have destroyed the outcome of a transaction.
    fn may_have_lost_outcome(&self, txn: TxnId) -> bool;

    /// Checks a step against the bounds and the resources of the range.
    ///
    /// # Errors
    ///
    /// The cause of the refusal, as the client is to receive it.
    fn admit(&mut self, admission: Admission<'_>) -> Result<(), Rejection>;

    /// Appends a command to the log. Later commits get higher timestamps, and reads wait for its
    /// writes. It may share its entry with [others of its kind](crate::Commands).
    ///
    /// # Errors
    ///
    /// The log has refused it. Retryable.
    fn propose(&mut self, command: &Command) -> Result<EntryId, Rejection>;

    /// Like [`Host::propose`], for a `Prepare`.
    ///
    /// # Errors
    ///
    /// The log has refused it, or keeps its room for decisions. Retryable.
    fn propose_prepare(&mut self, prepare: &Prepare) -> Result<EntryId, Rejection>;

    /// Carries out an effect, before it returns.
    fn emit(&mut self, effect: Effect<Self::Client>);

    /// Emits the first try of a message.
    #[inline]
    fn send(&mut self, to: RangeId, message: TxnMessage) {
        self.emit(Effect::Send { to, tries: 0, message });
    }
}

/// The facts about a range that two-phase commit reads.
#[derive(Clone, Copy, Debug)]
pub struct View<'a> {
    /// The range of this leader.
    pub range: RangeId,
    /// The Raft term, or the chain's epoch.
    pub term: u64,
    /// The number of the range's replicas.
    pub replicas: usize,
    /// True if the range was recovered from a minority, so that entries may be lost.
    pub was_recovered: bool,
    /// True while the range refuses new transactions, because it is to retire.
    pub is_draining: bool,
    /// True once the entries of all earlier terms are applied.
    pub is_caught_up: bool,
    /// The index of the last applied entry.
    pub applied_index: u64,
    /// The highest applied timestamp.
    pub applied_ts: Timestamp,
    /// The parts whose `Prepare` is applied, and whose `Resolve` is not.
    pub prepared: &'a PreparedTable,
    /// The decisions to commit that are not forgotten.
    pub decided: &'a TxnMap<Decided>,
    /// The chunks of large transactions that are not prepared.
    pub stages: &'a StageTable,
    /// The outcomes that the range remembers.
    pub outcomes: &'a OutcomeTable,
    /// The time of this input.
    pub now: Now,
    /// The configured round trip between nodes, in microseconds.
    pub round_trip_us: u64,
    /// The rule that a test breaks.
    pub planted: Planted<TxnFault>,
}

impl<'a> View<'a> {
    /// Returns the prepared part of a transaction that this range coordinates.
    #[inline]
    pub(crate) fn own_part(self, txn: TxnId) -> Option<&'a Prepared> {
        self.prepared.get(txn).filter(|part| part.prepare.is_coordinators())
    }

    /// Returns the staged keys of a part, or `Aborted` if the applied state lacks a chunk.
    #[inline]
    pub(crate) fn footprint(
        self,
        txn: TxnId,
        part: &Commit,
    ) -> Result<Option<Footprint>, Rejection> {
        let find = || self.stages.footprint(txn, part.staged_chunks).ok_or(Rejection::Aborted);
        part.is_staged().then(find).transpose()
    }

    #[inline]
    pub(crate) fn check_not_draining(self) -> Result<(), Rejection> {
        if self.is_draining { Err(Rejection::NotServing { hint: None }) } else { Ok(()) }
    }

    /// Returns the timer of a message that is sent now.
    #[inline]
    pub(crate) fn resend_timer(self) -> ResendTimer {
        ResendTimer::new(self.now.monotonic_us, self.round_trip_us)
    }
}

/// A step that the range may refuse.
#[derive(Clone, Copy, Debug)]
pub enum Admission<'a> {
    /// The keys of a part must lie in the range.
    Keys(&'a Commit),
    /// The state will grow by the writes of a part.
    Writes(&'a Commit),
    /// The `Prepare` entry of a part is proposed next.
    Prepare(&'a Commit),
    /// The outcome table must have room for a decision, because applying one can't fail.
    Outcome {
        /// The transaction.
        txn: TxnId,
        /// The number of other decisions that will follow, and have no entry yet.
        undecided: usize,
    },
    /// A chunk of a large transaction is installed next.
    Install {
        /// The size of its keys and values.
        bytes: u32,
        /// True if the transaction [makes room](Commit::makes_room).
        makes_room: bool,
    },
}

/// An output of two-phase commit. `C` is [`Host::Client`].
#[derive(Debug)]
pub enum Effect<C> {
    /// Sends a message, which may be lost.
    Send {
        /// The range whose leader receives it.
        to: RangeId,
        /// The number of earlier tries. Each try may go to another replica.
        tries: u32,
        /// The content.
        message: TxnMessage,
    },
    /// Answers a client.
    Reply(C, Outcome),
    /// Answers the client of a transaction whose parts are all prepared.
    ReplyCommitted {
        /// The receiver.
        client: C,
        /// The timestamp and the results.
        outcome: Outcome,
        /// When the voting began, on the monotonic clock.
        since_us: u64,
    },
    /// Answers a client with the outcome of an entry.
    ReplyWhenApplied(C, EntryId),
    /// Sends `Done` to a coordinator once the leadership is confirmed, unless the transaction is
    /// prepared by then.
    ConfirmDone(RangeId, TxnId),
    /// Keeps the timestamps of later commits above this one.
    RaiseTimestamps(Timestamp),
    /// Makes all current reads wait for the entry at this index.
    HoldReads(u64),
    /// Lets the last command wait for the next one, for at most [`MAX_DEFERRAL_US`].
    DeferLastEntry,
}

/// How long a host may defer an entry or a `Done`, in microseconds.
pub const MAX_DEFERRAL_US: u64 = 10_000;
