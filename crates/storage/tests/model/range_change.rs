//! Carries clones and streamed writes from parents to their children, with random delays.

use std::collections::VecDeque;

use bytes::Bytes;
use palisade_base::Work;
use palisade_storage::{AppliedWrite, CloneError, ClonePart, CloneTarget, Request};
use palisade_wire::Span;

use crate::{
    drive::SharedDrive,
    owner::{Owner, Transaction},
};

/// A split, a move or a merge in progress.
pub(crate) struct RangeChange {
    pub(crate) children: Vec<Owner>,
    links: Vec<Link>,
    /// Limit on the cost of a step.
    step_bytes: usize,
}

/// What is in flight from one parent to one child.
#[derive(Default)]
struct Link {
    source: usize,
    target: usize,
    part: Option<Bytes>,
    has_ended: bool,
    streamed: VecDeque<Transaction>,
}

impl RangeChange {
    pub(crate) fn begin(parents: &mut [Owner], targets: Vec<(Span, SharedDrive)>) -> Self {
        let child = |(bounds, drive)| parents[0].child(bounds, drive);
        let mut children: Vec<_> = targets.into_iter().map(child).collect();
        children.iter_mut().for_each(|it| {
            it.engine.request(Request::BeginCloning { sources: parents.len() });
        });
        let mut links = Vec::new();
        for (source, old) in parents.iter_mut().enumerate() {
            let targets = children.iter().map(|new| CloneTarget {
                bounds: new.bounds.clone(),
                shares_tables: new.is_on(&old.drive),
            });
            old.engine.request(Request::BeginCatchUp(&Vec::from_iter(targets)));
            links.extend((0..children.len()).map(|target| Link {
                source,
                target,
                ..Link::default()
            }));
        }
        let step_bytes = 4 * parents[0].config.format.table_bytes;
        Self { children, links, step_bytes }
    }

    /// Advances one random link. Returns true if the children are durable, and have all writes.
    pub(crate) fn step(&mut self, parents: &mut [Owner]) -> Result<bool, CloneError> {
        let chosen = parents[0].random.usize(..self.links.len());
        let link = &mut self.links[chosen];
        let (old, new) = (&mut parents[link.source], &mut self.children[link.target]);
        old.step(self.step_bytes);
        new.step(self.step_bytes);
        link.carry_part(old, new)?;
        let work = &mut Work::new(new.random.u32(1..self.step_bytes as u32 / 16));
        if new.has_durable_record() {
            link.streamed.pop_front().into_iter().for_each(|it| new.commit(it));
        } else if new.engine.advance_cloning(&mut new.drive.borrow_mut().disk, work)? {
            new.engine.request(Request::Flush);
        }
        for (source, old) in parents.iter_mut().enumerate() {
            let streamed = old.engine.take_streamed_writes();
            let mut has_ended = true;
            for link in self.links.iter_mut().filter(|link| link.source == source) {
                link.streamed.extend(
                    streamed.chunk_by(|one, next| one.ts() == next.ts()).map(transaction_of),
                );
                has_ended &= link.has_ended;
            }
            if has_ended {
                old.engine.request(Request::ReleaseClone);
            }
        }
        Ok(self.children.iter().all(Owner::has_durable_record)
            && self.links.iter().all(|link| link.streamed.is_empty()))
    }

    /// Closes the parents, and returns the children.
    pub(crate) fn succeed(mut self, parents: Vec<Owner>) -> Vec<Owner> {
        if parents.len() > 1 {
            self.children.iter_mut().for_each(Owner::end_merge);
        }
        for old in parents {
            for new in &mut self.children {
                new.snapshots.retain(|ts| old.snapshots.contains(ts));
                new.commit(Transaction { ts: old.engine.last_ts(), ..Transaction::default() });
            }
            old.close();
        }
        self.children
    }

    pub(crate) fn cancel(self, parents: &mut [Owner]) {
        parents.iter_mut().for_each(|old| old.engine.request(Request::EndCatchUp));
        self.children.into_iter().for_each(Owner::close);
    }
}

impl Link {
    fn carry_part(&mut self, old: &mut Owner, new: &mut Owner) -> Result<(), CloneError> {
        if let Some(part) = self.part.clone() {
            let disk = &mut new.drive.borrow_mut().disk;
            if new.engine.add_clone_part(self.source, ClonePart::Part(part), disk)? {
                self.part = None;
            }
            return Ok(());
        }
        let next = old.engine.next_clone_part(self.target, &mut old.drive.borrow_mut().disk)?;
        match next {
            ClonePart::Wait => {}
            ClonePart::Part(part) => self.part = Some(part),
            ClonePart::End => {
                new.engine.add_clone_part(self.source, next, &mut new.drive.borrow_mut().disk)?;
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
