//! Carries seeds and fed writes from predecessors to their successors, with random delays.

use std::collections::VecDeque;

use bytes::Bytes;
use palisade_base::Work;
use palisade_storage::{AppliedWrite, Request, SeedError, SeedPart, SeedTarget};
use palisade_wire::Span;

use crate::{
    drive::SharedDrive,
    owner::{Owner, Transaction},
};

/// A split, a move or a merge in progress.
pub(crate) struct Succession {
    pub(crate) successors: Vec<Owner>,
    links: Vec<Link>,
    /// Limit on the cost of a step.
    step_bytes: usize,
}

/// What is in flight from one predecessor to one successor.
#[derive(Default)]
struct Link {
    source: usize,
    target: usize,
    part: Option<Bytes>,
    has_ended: bool,
    fed: VecDeque<Transaction>,
}

impl Succession {
    pub(crate) fn begin(predecessors: &mut [Owner], targets: Vec<(Span, SharedDrive)>) -> Self {
        let successor = |(bounds, drive)| predecessors[0].successor(bounds, drive);
        let mut successors: Vec<_> = targets.into_iter().map(successor).collect();
        successors.iter_mut().for_each(|it| {
            it.engine.request(Request::BeginSeeding { sources: predecessors.len() });
        });
        let mut links = Vec::new();
        for (source, old) in predecessors.iter_mut().enumerate() {
            let targets = successors.iter().map(|new| SeedTarget {
                bounds: new.bounds.clone(),
                shares_tables: new.is_on(&old.drive),
            });
            old.engine.request(Request::BeginFeed(&Vec::from_iter(targets)));
            links.extend((0..successors.len()).map(|target| Link {
                source,
                target,
                ..Link::default()
            }));
        }
        let step_bytes = 4 * predecessors[0].config.format.table_bytes;
        Self { successors, links, step_bytes }
    }

    /// Advances one random link. Returns true if the successors are durable, and have all writes.
    pub(crate) fn step(&mut self, predecessors: &mut [Owner]) -> Result<bool, SeedError> {
        let chosen = predecessors[0].random.usize(..self.links.len());
        let link = &mut self.links[chosen];
        let (old, new) = (&mut predecessors[link.source], &mut self.successors[link.target]);
        old.step(self.step_bytes);
        new.step(self.step_bytes);
        link.carry_part(old, new)?;
        let work = &mut Work::new(new.random.u32(1..self.step_bytes as u32 / 16));
        if new.has_durable_record() {
            link.fed.pop_front().into_iter().for_each(|it| new.commit(it));
        } else if new.engine.advance_seeding(&mut new.drive.borrow_mut().disk, work)? {
            new.engine.request(Request::Flush);
        }
        for (source, old) in predecessors.iter_mut().enumerate() {
            let fed = old.engine.take_fed_writes();
            let mut has_ended = true;
            for link in self.links.iter_mut().filter(|link| link.source == source) {
                link.fed
                    .extend(fed.chunk_by(|one, next| one.ts() == next.ts()).map(transaction_of));
                has_ended &= link.has_ended;
            }
            if has_ended {
                old.engine.request(Request::ReleaseSeed);
            }
        }
        Ok(self.successors.iter().all(Owner::has_durable_record)
            && self.links.iter().all(|link| link.fed.is_empty()))
    }

    /// Closes the predecessors, and returns the successors.
    pub(crate) fn succeed(mut self, predecessors: Vec<Owner>) -> Vec<Owner> {
        if predecessors.len() > 1 {
            self.successors.iter_mut().for_each(Owner::end_merge);
        }
        for old in predecessors {
            for new in &mut self.successors {
                new.snapshots.retain(|ts| old.snapshots.contains(ts));
                new.commit(Transaction { ts: old.engine.last_ts(), ..Transaction::default() });
            }
            old.close();
        }
        self.successors
    }

    pub(crate) fn cancel(self, predecessors: &mut [Owner]) {
        predecessors.iter_mut().for_each(|old| old.engine.request(Request::EndFeed));
        self.successors.into_iter().for_each(Owner::close);
    }
}

impl Link {
    fn carry_part(&mut self, old: &mut Owner, new: &mut Owner) -> Result<(), SeedError> {
        if let Some(part) = self.part.clone() {
            let disk = &mut new.drive.borrow_mut().disk;
            if new.engine.add_seed_part(self.source, SeedPart::Part(part), disk)? {
                self.part = None;
            }
            return Ok(());
        }
        let next = old.engine.next_seed_part(self.target, &mut old.drive.borrow_mut().disk)?;
        match next {
            SeedPart::Wait => {}
            SeedPart::Part(part) => self.part = Some(part),
            SeedPart::End => {
                new.engine.add_seed_part(self.source, next, &mut new.drive.borrow_mut().disk)?;
                self.has_ended = true;
            }
        }
        Ok(())
    }
}

fn transaction_of(writes: &[AppliedWrite]) -> Transaction {
    let mut transaction = Transaction { ts: writes[0].ts(), ..Transaction::default() };
    for write in writes.iter().cloned() {
        match write {
            AppliedWrite::Key(_, key, value) => transaction.writes.push((key, value)),
            AppliedWrite::DeletedSpan(_, (begin, end)) => {
                transaction.deleted = Some(Span { begin, end });
            }
        }
    }
    transaction
}

/// Returns the two parts of a span on both sides of a key.
pub(crate) fn halves(Span { begin, end }: Span, key: Bytes) -> [Span; 2] {
    [Span { begin, end: Some(key.clone()) }, Span { begin: key, end }]
}
