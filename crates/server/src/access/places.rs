//! Bounds the connections and the handshakes at a port, in all and for each source address.
//!
//! Invariants:
//! - A handshake always begins, because only its hello shows whether it is an administrator's.
//! - A handshake beyond a limit evicts the oldest one of the address that has the most. So an
//!   address never evicts one that has fewer handshakes.

use std::{
    cell::{Cell, RefCell},
    cmp::Reverse,
    collections::BTreeMap,
    net::SocketAddr,
    rc::Rc,
};

use palisade_base::Signal;
use palisade_wire::{LoginRefusal, Refusal};

use super::{audit::Actor, source::Source};

/// Limit on the handshakes at a port.
const MAX_HANDSHAKES: usize = 256;

/// Handshakes beyond the limit of a port or an address, and connections of administrators beyond
/// that of a port.
const SPARE: usize = 8;

/// The connections at a port.
#[derive(Debug)]
pub(crate) struct Places {
    port_limit: usize,
    address_limit: usize,
    open: Cell<usize>,
    open_by_source: RefCell<BTreeMap<Source, usize>>,
    /// Oldest first, each with the signal that evicts it.
    handshakes: RefCell<Vec<(Source, Rc<Signal>)>>,
}

/// The place of one connection: among the handshakes until [`Place::occupy`].
#[derive(Debug)]
pub(crate) struct Place {
    pub(crate) address: SocketAddr,
    /// The other side, as far as the handshake has shown it.
    pub(crate) actor: RefCell<Option<Actor>>,
    places: Rc<Places>,
    evicted: Rc<Signal>,
    is_open: Cell<bool>,
}

/// Selects the limits that apply to a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Priority {
    Normal,
    /// Exempt from the limits of users and addresses. May take the spare places of a port.
    Administrator,
}

impl Places {
    pub(crate) fn new(port_limit: usize, address_limit: Option<usize>) -> Rc<Self> {
        Rc::new(Self {
            port_limit,
            address_limit: address_limit.unwrap_or(port_limit).min(port_limit),
            open: Cell::new(0),
            open_by_source: RefCell::default(),
            handshakes: RefCell::default(),
        })
    }

    /// Begins a handshake, which may evict another.
    pub(crate) fn begin(self: &Rc<Self>, address: SocketAddr) -> Place {
        let (source, evicted) = (address.ip().into(), Rc::new(Signal::default()));
        self.handshakes.borrow_mut().push((source, evicted.clone()));
        if let Some(at) = self.excess_handshake(source) {
            self.handshakes.borrow_mut().remove(at).1.raise();
        }
        let actor = RefCell::default();
        Place { address, actor, places: self.clone(), evicted, is_open: Cell::new(false) }
    }

    /// Returns the index of the handshake to evict, after one from `newest` has begun.
    fn excess_handshake(&self, newest: Source) -> Option<usize> {
        let handshakes = self.handshakes.borrow();
        let mut counts = BTreeMap::<Source, usize>::new();
        handshakes.iter().for_each(|(source, _)| *counts.entry(*source).or_default() += 1);
        if counts[&newest] > self.address_limit.saturating_sub(self.open_from(newest)) + SPARE {
            return handshakes.iter().position(|(source, _)| *source == newest);
        }
        let room = self.port_limit.saturating_sub(self.open.get()) + SPARE;
        if handshakes.len() <= room.min(MAX_HANDSHAKES) {
            return None;
        }
        (0..handshakes.len()).min_by_key(|at| Reverse(counts[&handshakes[*at].0]))
    }

    fn open_from(&self, source: Source) -> usize {
        self.open_by_source.borrow().get(&source).copied().unwrap_or(0)
    }

    fn count(&self, source: Source, change: isize) {
        self.open.set(self.open.get().strict_add_signed(change));
        let open = self.open_from(source).strict_add_signed(change);
        match open {
            0 => self.open_by_source.borrow_mut().remove(&source),
            _ => self.open_by_source.borrow_mut().insert(source, open),
        };
    }

    fn end_handshake(&self, signal: &Rc<Signal>) {
        self.handshakes.borrow_mut().retain(|(_, other)| !Rc::ptr_eq(other, signal));
    }
}

impl Place {
    /// Checks that the port and the address have room for one more open connection.
    pub(crate) fn room(&self, priority: Priority) -> Result<(), Refusal> {
        let Places { port_limit, address_limit, .. } = *self.places;
        let (spare, address_limit) = match priority {
            Priority::Normal => (0, address_limit),
            Priority::Administrator => (SPARE, usize::MAX),
        };
        if self.places.open.get() >= port_limit + spare {
            let limit = u32::try_from(port_limit).unwrap_or(u32::MAX);
            return Err(Refusal::TooManyConnections { limit });
        }
        if self.places.open_from(self.address.ip().into()) >= address_limit {
            return Err(LoginRefusal::AddressLimit.into());
        }
        Ok(())
    }

    /// Ends the handshake, and counts the connection as open. Fails as [`Place::room`] does.
    pub(crate) fn occupy(&self, priority: Priority) -> Result<(), Refusal> {
        self.room(priority)?;
        self.places.end_handshake(&self.evicted);
        self.places.count(self.address.ip().into(), 1);
        self.is_open.set(true);
        Ok(())
    }

    pub(crate) fn is_open(&self) -> bool {
        self.is_open.get()
    }

    /// Waits until the handshake is evicted.
    pub(crate) async fn evicted(&self) {
        self.evicted.wait().await;
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        if self.is_open.get() {
            self.places.count(self.address.ip().into(), -1);
        } else {
            self.places.end_handshake(&self.evicted);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn from(host: u8) -> SocketAddr {
        ([192, 0, 2, host], 1).into()
    }

    #[test]
    fn flood_of_handshakes_evicts_only_its_own() {
        for (address_limit, kept) in [(None, MAX_HANDSHAKES - 1), (Some(4), 4 + SPARE)] {
            let places = Places::new(4096, address_limit);
            let other = places.begin(from(1));
            let flood: Vec<_> = (0..300).map(|_| places.begin(from(2))).collect();
            assert!(!other.evicted.is_raised());
            assert_eq!(flood.iter().position(|it| !it.evicted.is_raised()), Some(300 - kept));
        }
    }

    #[test]
    fn administrator_enters_a_full_port_and_places_return() {
        let places = Places::new(2, Some(1));
        let open = |host, priority| {
            let place = places.begin(from(host));
            place.occupy(priority).map(|()| place)
        };
        let mut all = vec![open(1, Priority::Normal).unwrap()];
        assert_eq!(open(1, Priority::Normal).unwrap_err(), LoginRefusal::AddressLimit.into());
        all.push(open(2, Priority::Normal).unwrap());
        let full = Refusal::TooManyConnections { limit: 2 };
        assert_eq!(open(3, Priority::Normal).unwrap_err(), full);
        all.extend((0..SPARE).map(|_| open(1, Priority::Administrator).unwrap()));
        assert_eq!(open(1, Priority::Administrator).unwrap_err(), full);
        drop(all);
        assert_eq!(places.open.get(), 0);
        assert!(places.open_by_source.take().is_empty() && places.handshakes.take().is_empty());
    }
}
