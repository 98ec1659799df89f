//! The graph of transactions that wait for each other, and the way out of a cycle in it.
//!
//! A range and a client use the same rule. It needs no agreement: each patient transaction asks for
//! its own [`Remedy`], and in each cycle at least one of them has one.
//!
//! | the cycle | who acts | remedy |
//! | --- | --- | --- |
//! | a patient member waits only for its turn | that member | overtakes the queue |
//! | its victim is not patient | the member that waits for the victim | wounds it |
//! | otherwise | the victim | gives up |
//!
//! The *victim* is the youngest member. So each transaction is the oldest one in the end, if it
//! keeps its age when it runs again.

use std::collections::{BTreeMap, VecDeque};

use bytes::{BufMut, BytesMut};
use palisade_clock::Timestamp;
use sha2::{Digest, Sha256};

use crate::{Decode, Encode, Patience, RangeId, Reader, TxnId, WireError};

/// The number of waits that a shard reports, at most.
pub const MAX_LOCK_WAITS: usize = 32 * 1024;

/// The [number](LockWait::number) of the request that a commit makes.
pub const COMMIT_LOCK_NUMBER: u32 = u32::MAX;

/// How long the commit of a patient transaction may wait for locks, in microseconds, unless it is
/// staged. Its client then waits in a read, which it can cancel.
pub const MAX_PATIENT_COMMIT_WAIT_US: u64 = 50_000;

/// A transaction that can run again unseen counts as younger by this, in microseconds.
const REPEATABLE_HANDICAP_US: u64 = 2_000_000;

/// Stands for an owner of locks. Its id must stay secret, because that allows their release.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Pseudonym(pub u64);

impl From<TxnId> for Pseudonym {
    fn from(owner: TxnId) -> Self {
        let digest =
            Sha256::digest([owner.session.0, owner.sequence].map(u64::to_le_bytes).as_flattened());
        Self(u64::from_le_bytes(*digest.first_chunk().expect("a digest has 32 bytes")))
    }
}

/// A transaction that waits, or that is waited for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Party<Id = Pseudonym> {
    /// The owner of its locks.
    pub id: Id,
    /// The start of its first try.
    pub start_ts: Timestamp,
    /// `None` if it follows wound-wait.
    pub patience: Option<Patience>,
}

impl<Id: Copy> Party<Id> {
    /// Returns its [label](Patience::label), or 0 if it is not patient.
    pub fn label(&self) -> u32 {
        self.patience.map_or(0, |patience| patience.label)
    }

    /// Returns a key that is largest for the victim of a cycle.
    fn victim_order(&self) -> (Timestamp, Id) {
        let is_repeatable = self.patience.is_none_or(|patience| patience.is_repeatable);
        let handicap_us = if is_repeatable { REPEATABLE_HANDICAP_US } else { 0 };
        (self.start_ts.saturating_add_us(handicap_us), self.id)
    }
}

/// An edge of the graph: one request waits for one transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LockWait<Id = Pseudonym> {
    /// The range in which it waits.
    pub range: RangeId,
    /// The transaction of the request.
    pub waiter: Party<Id>,
    /// The [number](crate::Locking::number) of the request.
    pub number: u32,
    /// How long it has waited, in microseconds.
    pub waited_us: u64,
    /// The transaction that it waits for.
    pub blocker: Party<Id>,
    /// True if the blocker waits before it, and false if the blocker holds a conflicting lock.
    pub is_queued: bool,
}

impl LockWait {
    /// Returns true for the wait of a patient commit that has probably not reached its limit yet.
    /// A cycle through it ends by itself, so it needs no victim.
    pub fn ends_soon(&self) -> bool {
        self.number == COMMIT_LOCK_NUMBER
            && self.waiter.patience.is_some()
            && self.waited_us < 4 * MAX_PATIENT_COMMIT_WAIT_US
    }
}

impl LockWait<TxnId> {
    /// Returns the wait as clients may see it.
    pub fn with_pseudonyms(self) -> LockWait {
        let Self { range, waiter, number, waited_us, blocker, is_queued } = self;
        let [waiter, blocker] = [waiter, blocker].map(|Party { id, start_ts, patience }| Party {
            id: id.into(),
            start_ts,
            patience,
        });
        LockWait { range, waiter, number, waited_us, blocker, is_queued }
    }
}

/// What a patient transaction does to end a cycle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Remedy {
    /// [`LockChange::Overtake`](crate::LockChange::Overtake).
    Overtake,
    /// [`LockChange::Wound`](crate::LockChange::Wound).
    Wound,
    /// It stops waiting, and reports a deadlock.
    GiveUp,
}

/// Waits, each of whose blocker is the waiter of the next. The last one leads to the first.
pub type Cycle<Id = Pseudonym> = Vec<LockWait<Id>>;

/// Some waits, by their waiters.
///
/// # Examples
///
/// ```
/// use palisade_clock::Timestamp;
/// use palisade_wire::{LockWait, Party, Patience, RangeId, Remedy, WaitGraph};
///
/// let patience = Some(Patience { label: 0, is_repeatable: false });
/// let party = |id| Party { id, start_ts: Timestamp::from_physical_us(id), patience };
/// let graph = WaitGraph::from_iter([(1, 2), (2, 1)].map(|(waiter, blocker)| LockWait {
///     range: RangeId(1),
///     waiter: party(waiter),
///     number: 1,
///     waited_us: 0,
///     blocker: party(blocker),
///     is_queued: false,
/// }));
/// assert_eq!(graph.remedy_of(1), None);
/// assert_eq!(graph.remedy_of(2).unwrap().0, Remedy::GiveUp);
/// ```
#[derive(Clone, Debug)]
pub struct WaitGraph<Id = Pseudonym>(BTreeMap<Id, Vec<LockWait<Id>>>);

impl<Id: Copy + Ord> FromIterator<LockWait<Id>> for WaitGraph<Id> {
    fn from_iter<I: IntoIterator<Item = LockWait<Id>>>(waits: I) -> Self {
        let mut graph = BTreeMap::<_, Vec<_>>::new();
        for wait in waits {
            graph.entry(wait.waiter.id).or_default().push(wait);
        }
        Self(graph)
    }
}

impl<Id: Copy + Ord> WaitGraph<Id> {
    /// Returns all waits.
    pub fn waits(&self) -> impl Iterator<Item = &LockWait<Id>> {
        self.0.values().flatten()
    }

    /// Returns the waits of one transaction.
    pub fn waits_of(&self, waiter: Id) -> &[LockWait<Id>] {
        self.0.get(&waiter).map_or(&[], Vec::as_slice)
    }

    /// Returns true if the same request waits for the same blocker in this graph.
    pub fn contains(&self, wait: &LockWait<Id>) -> bool {
        let name = |it: &LockWait<Id>| (it.range, it.number, it.blocker.id, it.is_queued);
        self.waits_of(wait.waiter.id).iter().any(|own| name(own) == name(wait))
    }

    /// Returns a cycle that begins with a wait of this transaction.
    pub fn cycle_through(&self, waiter: Id) -> Option<Cycle<Id>> {
        self.waits_of(waiter).iter().find_map(|first| self.cycle_from(first, |_| true))
    }

    /// Returns what a patient transaction must do, and the cycle that this ends. The cycle begins
    /// with its own wait. Returns `None` if it is on no cycle, or if another member acts.
    pub fn remedy_of(&self, waiter: Id) -> Option<(Remedy, Cycle<Id>)> {
        self.waits_of(waiter).iter().find_map(|first| {
            first.waiter.patience?;
            if first.is_queued {
                return Some((Remedy::Overtake, self.cycle_from(first, |_| true)?));
            }
            let with_victim = |victim: Party<Id>| {
                self.cycle_from(first, |wait| {
                    let can_overtake = wait.is_queued && wait.waiter.patience.is_some();
                    !can_overtake && wait.waiter.victim_order() <= victim.victim_order()
                })
            };
            if first.blocker.patience.is_none()
                && let Some(cycle) = with_victim(first.blocker)
            {
                return Some((Remedy::Wound, cycle));
            }
            Some((Remedy::GiveUp, with_victim(first.waiter)?))
        })
    }

    /// Returns the shortest cycle that begins with a wait, and has only waits that are `allowed`.
    fn cycle_from(
        &self,
        first: &LockWait<Id>,
        is_allowed: impl Fn(&LockWait<Id>) -> bool,
    ) -> Option<Cycle<Id>> {
        let (mut reached_by, mut left) = (BTreeMap::new(), VecDeque::from([first]));
        while !reached_by.contains_key(&first.waiter.id) {
            let wait = left.pop_front()?;
            if is_allowed(wait) && !reached_by.contains_key(&wait.blocker.id) {
                reached_by.insert(wait.blocker.id, *wait);
                left.extend(self.waits_of(wait.blocker.id));
            }
        }
        let (mut cycle, mut member) = (Vec::new(), first.waiter.id);
        while cycle.last() != Some(first) {
            cycle.push(reached_by[&member]);
            member = reached_by[&member].waiter.id;
        }
        cycle.reverse();
        Some(cycle)
    }
}

impl Encode for Party {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u64_le(self.id.0);
        out.put_u64_le(self.start_ts.to_bits());
        out.put_u8(u8::from(self.patience.is_some()));
        if let Some(Patience { label, is_repeatable }) = self.patience {
            out.put_u32_le(label);
            out.put_u8(u8::from(is_repeatable));
        }
    }
}

impl Decode for Party {
    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        let (id, start_ts) = (Pseudonym(reader.u64()?), Timestamp::from_bits(reader.u64()?));
        let patience = if reader.bool()? {
            Some(Patience { label: reader.u32()?, is_repeatable: reader.bool()? })
        } else {
            None
        };
        Ok(Self { id, start_ts, patience })
    }
}

impl Encode for LockWait {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u32_le(self.range.0);
        self.waiter.encode(out);
        out.put_u32_le(self.number);
        out.put_u64_le(self.waited_us);
        self.blocker.encode(out);
        out.put_u8(u8::from(self.is_queued));
    }
}

impl Decode for LockWait {
    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        Ok(Self {
            range: RangeId(reader.u32()?),
            waiter: Party::decode(reader)?,
            number: reader.u32()?,
            waited_us: reader.u64()?,
            blocker: Party::decode(reader)?,
            is_queued: reader.bool()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PATIENT: Option<Patience> = Some(Patience { label: 0, is_repeatable: false });

    /// Returns the remedies in a cycle of members that have a start in seconds, a patience, and
    /// true if they wait only for their turn.
    fn remedies(members: &[(u64, Option<Patience>, bool)]) -> Vec<Option<Remedy>> {
        let party = |at: usize| {
            let (start_s, patience, _) = members[at % members.len()];
            let start_ts = Timestamp::from_physical_us(start_s * 1_000_000);
            Party { id: at % members.len(), start_ts, patience }
        };
        let graph = WaitGraph::from_iter((0..members.len()).map(|at| LockWait {
            range: RangeId(1),
            waiter: party(at),
            number: 1,
            waited_us: 0,
            blocker: party(at + 1),
            is_queued: members[at].2,
        }));
        assert_eq!(graph.cycle_through(0).map(|cycle| cycle.len()), Some(members.len()));
        (0..members.len()).map(|at| Some(graph.remedy_of(at)?.0)).collect()
    }

    #[test]
    fn youngest_member_gives_up() {
        let members = [(5, PATIENT, false), (7, PATIENT, false), (6, PATIENT, false)];
        assert_eq!(remedies(&members), [None, Some(Remedy::GiveUp), None]);
    }

    #[test]
    fn cycle_through_a_queue_has_no_victim() {
        let members = [(5, PATIENT, true), (7, PATIENT, false), (6, PATIENT, false)];
        assert_eq!(remedies(&members), [Some(Remedy::Overtake), None, None]);
    }

    #[test]
    fn member_that_can_run_again_yields_until_it_is_two_seconds_older() {
        let repeatable = Some(Patience { label: 0, is_repeatable: true });
        let beside = |other| remedies(&[(10, PATIENT, false), other]);
        assert_eq!(beside((9, None, false)), [Some(Remedy::Wound), None]);
        assert_eq!(beside((9, repeatable, false)), [None, Some(Remedy::GiveUp)]);
        assert_eq!(beside((7, None, false)), [Some(Remedy::GiveUp), None]);
    }
}
