//! The requests of a connection that its shard has not answered.
//!
//! A client may repeat an id. So the shard sees a ticket in its place, and each answer finds the
//! bytes and the audit event of its own request.

use slab::Slab;

use super::audit::Action;
use crate::quota::Charge;

/// A request that the shard has not answered.
#[derive(Debug)]
pub(super) struct PendingRequest {
    /// The id that the client has chosen.
    pub(super) request_id: u64,
    /// The description for the audit log, if the request is administrative.
    pub(super) action: Option<Box<Action>>,
    pub(super) charge: Charge,
}

/// Requests by ticket. A ticket has a serial number in its high half, and a slot in its low half.
#[derive(Debug, Default)]
pub(super) struct PendingRequests {
    slots: Slab<Slot>,
    serial: u32,
}

#[derive(Debug)]
struct Slot {
    ticket: u64,
    /// True once [`PendingRequests::overdue`] has seen it.
    is_old: bool,
    request: PendingRequest,
}

impl PendingRequests {
    /// Adds a request, and returns its ticket.
    pub(super) fn insert(&mut self, request: PendingRequest) -> u64 {
        self.serial = self.serial.wrapping_add(1);
        let ticket = u64::from(self.serial) << 32 | self.slots.vacant_key() as u64;
        self.slots.insert(Slot { ticket, is_old: false, request });
        ticket
    }

    /// Removes the request of a ticket. Returns `None` if it was answered already.
    pub(super) fn remove(&mut self, ticket: u64) -> Option<PendingRequest> {
        let key = ticket as u32 as usize;
        (self.slots.get(key)?.ticket == ticket).then(|| self.slots.remove(key).request)
    }

    /// Returns the tickets that were pending at the last call too. Frees the memory of a burst.
    pub(super) fn overdue(&mut self) -> Vec<u64> {
        self.slots.shrink_to_fit();
        let slots = self.slots.iter_mut().map(|(_, slot)| slot);
        slots
            .filter_map(|it| std::mem::replace(&mut it.is_old, true).then_some(it.ticket))
            .collect()
    }

    pub(super) fn drain(&mut self) -> impl Iterator<Item = PendingRequest> {
        self.slots.drain().map(|slot| slot.request)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quota::{Account, Quota, Usage};

    #[test]
    fn repeated_ids_and_missing_answers_return_their_bytes() {
        let quota = Quota { of_user: Some(Account::new(80)), of_address: None };
        let request = || PendingRequest {
            request_id: 7,
            action: None,
            charge: quota.charge(Usage::Request, 80),
        };
        let mut pending = PendingRequests::default();
        let [answered, forgotten] = [(); 2].map(|()| pending.insert(request()));
        assert!(pending.overdue().is_empty());
        assert_eq!(pending.remove(answered).unwrap().request_id, 7);
        let later = pending.insert(request());
        assert!(pending.remove(answered).is_none(), "a second answer finds the slot reused");
        assert_eq!(pending.overdue(), [forgotten]);
        assert!(pending.remove(forgotten).is_some() && !quota.has_room(Usage::Request));
        assert!(pending.remove(later).is_some() && quota.has_room(Usage::Request));
    }
}
