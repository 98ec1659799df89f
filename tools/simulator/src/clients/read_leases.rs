//! Callers take read leases on one cell, and transactions rely on the last one, however old it is.
//!
//! The leased read enters the histories with the commit of its transaction.

use palisade_router::ReadMode;
use palisade_wire::{Basis, Outcome};

use super::{Clients, task::Task};
use crate::{
    interactive::{cell_at, unique},
    invariants::Seen,
};

/// The time that clients believe a lease to have left, so that only the ranges end it.
const DAY_US: u64 = 24 * 3_600 * 1_000_000;

impl Clients {
    /// Returns true for a share of the draws. A run without leases draws no number.
    fn draws_leased(&mut self, one_in: u32) -> bool {
        let percent = self.settings.mix.leased_percent;
        percent > 0 && self.mix_random.u32(0..100 * one_in) < percent
    }

    /// Returns the place and the number of the cell that is leased.
    fn leased_cell(&self) -> (usize, usize) {
        (self.settings.leased_place, self.settings.cells - 1)
    }

    /// Chooses whether a caller requests a lease next.
    pub(super) fn draw_lease_request(&mut self) -> Option<Task> {
        let (place, cell) = self.leased_cell();
        self.draws_leased(4).then_some(Task::Cells { place, cell: Some(cell) })
    }

    /// Returns the mode of a read of one cell.
    pub(super) fn mode_of_cell(&self, place: usize, cell: usize) -> ReadMode {
        let is_leased = self.settings.mix.leased_percent > 0 && (place, cell) == self.leased_cell();
        if is_leased { ReadMode::Leased } else { ReadMode::Latest }
    }

    /// Keeps the lease in the answer to a read of cells, if it has one.
    pub(super) fn keep_lease(&mut self, mut answer: Outcome) {
        if let Outcome::Value { basis: Basis::Leased { left_us, .. }, version_ts, value } =
            &mut answer
        {
            *left_us = DAY_US;
            let (place, cell) = self.leased_cell();
            let (cell, value) = (cell_at(place, cell), value.as_ref().map(unique));
            self.lease = Some((Seen { cell, ts: *version_ts, value }, answer));
        }
    }

    /// Chooses whether a caller's new transaction relies on the lease.
    pub(super) fn draw_leased_read(&mut self, at: usize) {
        if self.draws_leased(1)
            && let (Some(lease), Some(tx)) = (&self.lease, &mut self.callers[at].transaction)
        {
            tx.rely_on(lease);
        }
    }
}
