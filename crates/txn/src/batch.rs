//! Several commands in one entry, from cluster version 21 on.
//!
//! An entry has a fixed cost in the log, in messages and in the protocol, which exceeds that of a
//! small put. So a leader proposes consecutive commands of one [kind](BatchKind) as one entry. A
//! pending child inherits their writes as one entry too.
//!
//! ```text
//! batch     u64::MAX │ highest timestamp: u64 │ tag: u8 │ count: u16 │ command │ command │ …
//! command   length: u32 │ fingerprint: u32 │ payload
//! ```
//!
//! Invariants:
//! - A batch has the effect of its commands as consecutive entries. Each commit keeps its own
//!   timestamp and its own outcome.
//! - It has at least two commands. A single one is an entry of its own.
//! - All have one kind. So each step of a transaction has an index of its own, and a command never
//!   depends on a part that its own entry prepares.
//! - The fingerprint is that of a commit or a `Prepare`, so that only the leader computes it.
//!   Otherwise it is 0.

use bytes::Buf;
use palisade_clock::Timestamp;

use crate::command::{TAG_OFFSET, is_commit, proposed_ts_of};

/// The tag of a batch among the commands.
pub(crate) const BATCH: u8 = 25;

/// Bytes before the first command, and before the payload of each.
pub(crate) const HEAD_BYTES: usize = TAG_OFFSET + 1 + 2;
pub(crate) const COMMAND_HEAD_BYTES: usize = 4 + 4;

/// The commands that may share an entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum BatchKind {
    /// [Blind](crate::BlindCommit) commits in one range.
    #[default]
    Commit,
    Prepare,
    /// Only those that commit. So a client waits for each `Decide`, and for no `Resolve`.
    Decide,
    Resolve,
    InheritWrites,
}

/// The commands in the payload of an entry: those of a batch, or the payload itself. Ends early if
/// a batch is cut short.
///
/// ```
/// use palisade_txn::{Command, Commands};
///
/// let payload = Command::Forget(Vec::new()).to_payload();
/// assert!(Commands::of(&payload).map(|command| command.payload).eq([&payload]));
/// ```
#[derive(Clone, Debug)]
pub struct Commands<'a> {
    /// The number of commands in `rest`.
    count: usize,
    rest: &'a [u8],
    is_batch: bool,
}

/// One of the [`Commands`] of an entry.
#[derive(Clone, Copy, Debug)]
pub struct EncodedCommand<'a> {
    /// The payload that the command would have as an entry.
    pub payload: &'a [u8],
    /// That of its writes, for a commit or a `Prepare`. `None` outside of a batch.
    pub fingerprint: Option<u32>,
}

impl<'a> Commands<'a> {
    /// Returns the commands of a payload, without checking them.
    #[inline]
    pub fn of(payload: &'a [u8]) -> Self {
        match payload.split_first_chunk::<HEAD_BYTES>() {
            Some((&[.., BATCH, low, high], rest)) if !is_commit(payload) => {
                Self { count: u16::from_le_bytes([low, high]).into(), rest, is_batch: true }
            }
            _ => Self { count: 1, rest: payload, is_batch: false },
        }
    }

    /// Returns how many commands are left, as the batch states it.
    #[inline]
    pub fn count_left(&self) -> usize {
        self.count
    }

    /// Returns true if the payload is a batch.
    #[inline]
    pub fn is_batch(&self) -> bool {
        self.is_batch
    }

    /// Returns true if the payload is a batch, and its next command is a commit in one range.
    #[inline]
    pub fn is_batch_of_commits(&self) -> bool {
        self.is_batch && self.rest.get(COMMAND_HEAD_BYTES..).is_some_and(is_commit)
    }

    /// Returns true if `payload` has as many commands as it states and nothing after them, if it
    /// states their highest timestamp, and if `is_valid` returns true for each.
    #[inline]
    pub(crate) fn check(
        payload: &'a [u8],
        mut is_valid: impl FnMut(EncodedCommand<'a>) -> bool,
    ) -> bool {
        let (mut commands, mut highest_ts) = (Self::of(payload), Timestamp::ZERO);
        (!commands.is_batch || commands.count >= 2)
            && commands.by_ref().all(|command| {
                highest_ts = highest_ts.max(proposed_ts_of(command.payload));
                is_valid(command)
            })
            && (commands.count, commands.rest.len()) == (0, 0)
            && highest_ts == proposed_ts_of(payload)
    }
}

impl<'a> Iterator for Commands<'a> {
    type Item = EncodedCommand<'a>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        let count = self.count.checked_sub(1)?;
        let (mut len, mut fingerprint) = (self.rest.len(), None);
        if self.is_batch {
            len = self.rest.try_get_u32_le().ok()? as usize;
            fingerprint = Some(self.rest.try_get_u32_le().ok()?);
        }
        let payload = self.rest.split_off(..len)?;
        self.count = count;
        Some(EncodedCommand { payload, fingerprint })
    }
}
