//! The state of each transaction at a coordinator, and the totals over those that wait for votes.

use palisade_wire::{Outcome, TxnId};

use super::{
    hot_rows::HotRows,
    voting::{OwnPart, Voting},
};
use crate::{Decided, TxnMap, resend_timer::ResendTimer};

/// Transactions that may wait for votes at one replica.
const MAX_VOTING: usize = 4 * 1024;

/// Bytes of the participants' writes in these transactions, about. More transactions are refused.
const MAX_VOTING_BYTES: usize = 64 * 1024 * 1024;

/// A transaction has no record while a commit whose answer is certain waits to be applied.
#[derive(Debug)]
pub(super) enum Record<C> {
    /// The log has no decision.
    Voting(Box<Voting<C>>),
    /// The abort is proposed and not applied. The client will receive this cause.
    Aborting(Box<Outcome>),
    /// The `Decide` is proposed, and evaluates the coordinator's part when it is applied.
    Evaluating(Box<Voting<C>>),
    /// The commit is applied. It is resent to the participants that have not acknowledged it.
    Committed(Decided, ResendTimer),
}

#[derive(Debug)]
pub(super) struct Records<C> {
    by_txn: TxnMap<Record<C>>,
    /// The number of [`Record::Voting`]. The other fields are sums over these too.
    votings: usize,
    participants_bytes: usize,
    unlogged_bytes: usize,
    hot_rows: HotRows,
}

impl<C> Records<C> {
    pub(super) fn new() -> Self {
        let (by_txn, votings, participants_bytes, unlogged_bytes, hot_rows) = Default::default();
        Self { by_txn, votings, participants_bytes, unlogged_bytes, hot_rows }
    }

    pub(super) fn votings(&self) -> usize {
        self.votings
    }

    pub(super) fn is_full(&self) -> bool {
        self.votings >= MAX_VOTING || self.participants_bytes >= MAX_VOTING_BYTES
    }

    pub(super) fn unlogged_bytes(&self) -> usize {
        self.unlogged_bytes
    }

    pub(super) fn hot_rows(&self) -> &HotRows {
        &self.hot_rows
    }

    pub(super) fn get(&self, txn: TxnId) -> Option<&Record<C>> {
        self.by_txn.get(txn)
    }

    /// The caller must leave the variant and the parts of a voting as they are.
    pub(super) fn get_mut(&mut self, txn: TxnId) -> Option<&mut Record<C>> {
        self.by_txn.get_mut(txn)
    }

    pub(super) fn voting_mut(&mut self, txn: TxnId) -> Option<&mut Voting<C>> {
        let Record::Voting(voting) = self.get_mut(txn)? else { return None };
        Some(voting)
    }

    #[inline]
    pub(super) fn any(&self, predicate: impl Fn(&Record<C>) -> bool) -> bool {
        !self.by_txn.is_empty() && self.by_txn.unordered().any(predicate)
    }

    /// See [`TxnMap::select`] and [`Records::get_mut`].
    pub(super) fn select<T>(
        &mut self,
        select: impl FnMut(&mut Record<C>) -> Option<T>,
    ) -> std::vec::IntoIter<(TxnId, T)> {
        self.by_txn.select(select)
    }

    pub(super) fn into_values(self) -> impl Iterator<Item = Record<C>> {
        self.by_txn.into_sorted().map(|(_, record)| record)
    }

    /// # Panics
    ///
    /// If the transaction has a record.
    pub(super) fn insert(&mut self, txn: TxnId, record: Record<C>) {
        if let Record::Voting(voting) = &record {
            self.votings += 1;
            self.participants_bytes += voting.participants_bytes;
            self.unlogged_bytes += voting.unlogged_bytes();
            if let OwnPart::Last { request, .. } = &voting.own {
                self.hot_rows.add(&request.commit);
            }
        }
        assert!(self.by_txn.insert(txn, record).is_none(), "{txn:?} is in two states");
    }

    pub(super) fn remove(&mut self, txn: TxnId) -> Option<Record<C>> {
        let record = self.by_txn.remove(txn)?;
        if let Record::Voting(voting) = &record {
            self.votings -= 1;
            self.participants_bytes -= voting.participants_bytes;
            self.unlogged_bytes -= voting.unlogged_bytes();
            if let OwnPart::Last { request, .. } = &voting.own {
                self.hot_rows.remove(&request.commit);
            }
        }
        Some(record)
    }

    /// # Panics
    ///
    /// Unless the transaction waits for votes.
    pub(super) fn end_voting(&mut self, txn: TxnId) -> Box<Voting<C>> {
        let Some(Record::Voting(voting)) = self.remove(txn) else {
            panic!("{txn:?} has no voting")
        };
        voting
    }
}
