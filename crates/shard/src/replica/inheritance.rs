//! The locks of patient transactions that a replica has received, in case it is the next leader.

use palisade_clock::Timestamp;
use palisade_txn::{HandOver, HandedOwner, IDLE_US};
use palisade_wire::{PeerAddress, RangeId};

use crate::group::Group;

/// The latest locks of each range that has sent some. A merged range has those of two.
#[derive(Debug, Default)]
pub(super) struct Inheritance(Vec<Received>);

/// The locks of one message.
#[derive(Debug)]
pub(super) struct Received {
    /// The range of the sender.
    pub(super) from: RangeId,
    /// True if that is a parent, whose terms are not those of this range.
    pub(super) is_of_parent: bool,
    pub(super) locks: HandOver,
    pub(super) sent_ts: Timestamp,
    /// When they have arrived, on the monotonic clock.
    pub(super) at_us: u64,
}

impl Received {
    /// Returns the first term of this range whose leader may inherit the locks.
    fn term(&self) -> u64 {
        if self.is_of_parent { 0 } else { self.locks.term }
    }

    /// Orders the messages of a range. A former leader may send its last one after its successor.
    fn version(&self) -> (u64, Timestamp) {
        (self.locks.term, self.sent_ts)
    }
}

impl Inheritance {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Keeps the locks of a range, unless it has sent later ones.
    pub(super) fn receive(&mut self, new: Received) {
        match self.0.iter_mut().find(|known| known.from == new.from) {
            None => self.0.push(new),
            Some(known) if known.version() < new.version() => *known = new,
            Some(_) => {}
        }
    }

    /// Drops the locks that another replica has inherited, and those of dead clients.
    pub(super) fn expire(&mut self, group: &Group, me: PeerAddress, now_us: u64) {
        // The leader of a sealed log only completes the seal, and inherits nothing.
        let follows = group.is_ready()
            && group.leader().is_some_and(|leader| leader != me)
            && group.held_seal().is_none();
        self.0.retain(|received| {
            now_us < received.at_us + IDLE_US && !(follows && received.term() < group.term())
        });
    }

    /// Returns the owners that earlier terms have left to the present one.
    pub(super) fn owners(&self, term: u64, now_us: u64) -> Vec<HandedOwner> {
        let mut owners = Vec::new();
        for received in self.0.iter().filter(|received| received.term() <= term) {
            for mut owner in received.locks.owners.iter().cloned() {
                owner.idle_us += now_us.saturating_sub(received.at_us);
                owners.push(owner);
            }
        }
        owners
    }

    /// Like [`Inheritance::owners`], and forgets them. It still ignores earlier messages.
    pub(super) fn take_owners(&mut self, term: u64, now_us: u64) -> Vec<HandedOwner> {
        let owners = self.owners(term, now_us);
        for received in self.0.iter_mut().filter(|received| received.term() <= term) {
            received.locks.owners.clear();
        }
        owners
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn message_of_an_earlier_term_or_time_replaces_nothing() {
        let mut inheritance = Inheritance::default();
        for (term, sent_us, kept_us) in [(2, 5, 5), (1, 6, 5), (2, 4, 5), (2, 7, 7), (3, 1, 1)] {
            inheritance.receive(Received {
                from: RangeId(1),
                is_of_parent: true,
                locks: HandOver { term, owners: Vec::new() },
                sent_ts: Timestamp::from_physical_us(sent_us),
                at_us: sent_us,
            });
            assert_eq!(Vec::from_iter(inheritance.0.iter().map(|kept| kept.at_us)), [kept_us]);
        }
    }
}
