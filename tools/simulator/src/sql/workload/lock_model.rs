//! Follows who holds and awaits which lock, and so knows each cycle of waits.

use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Lock {
    Row(u32),
    Advisory(u32),
}

/// The open transactions on `crossed`, as their clients know them.
#[derive(Debug, Default)]
pub(super) struct LockModel(BTreeMap<u32, Member>);

#[derive(Debug, Default)]
pub(super) struct Member {
    pub(super) held: BTreeSet<Lock>,
    pub(super) wanted: Option<Lock>,
    /// From then on it may be replayed, and wait for the locks that it has held.
    was_in_cycle: bool,
}

impl LockModel {
    pub(super) fn update(&mut self, session: u32, change: impl FnOnce(&mut Member)) {
        change(self.0.entry(session).or_default());
        let is_in_cycle = |id: &u32| self.reached_from(*id).contains(id);
        for id in Vec::from_iter(self.0.keys().copied().filter(is_in_cycle)) {
            self.0.entry(id).or_default().was_in_cycle = true;
        }
    }

    pub(super) fn remove(&mut self, session: u32) {
        self.0.remove(&session);
    }

    pub(super) fn was_in_cycle(&self, session: u32) -> bool {
        self.0.get(&session).is_some_and(|member| member.was_in_cycle)
    }

    /// Returns the sessions that one waits for, also through others.
    fn reached_from(&self, session: u32) -> BTreeSet<u32> {
        let (mut reached, mut left) = (BTreeSet::new(), vec![session]);
        while let Some(id) = left.pop() {
            let Member { held, wanted, was_in_cycle } = &self.0[&id];
            let awaited = || wanted.iter().chain(held.iter().filter(|_| *was_in_cycle));
            for (other, member) in self.0.iter().filter(|(other, _)| **other != id) {
                if awaited().any(|lock| member.held.contains(lock)) && reached.insert(*other) {
                    left.push(*other);
                }
            }
        }
        reached
    }
}
