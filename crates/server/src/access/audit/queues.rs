//! The events that wait for the thread of the audit log.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use crossbeam::queue::ArrayQueue;
use palisade_clock::read_wall_us;

use super::event::{Actor, Class, Event, Origin, Record};

pub(super) type ByClass = [u64; Class::ALL.len()];

/// Takes the events of all threads of a node.
#[derive(Debug)]
pub(crate) struct AuditLog {
    is_enabled: bool,
    /// True while the last write to one of its files has failed.
    is_failing: AtomicBool,
    queues: [Queue; Class::ALL.len()],
}

#[derive(Debug)]
struct Queue {
    records: ArrayQueue<Box<Record>>,
    events: AtomicU64,
    lost: AtomicU64,
    /// The lost events that the thread has not seen yet.
    dropped: AtomicU64,
}

/// The events of one class since the start.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AuditCounts {
    pub(crate) class: &'static str,
    /// Includes the lost ones.
    pub(crate) events: u64,
    pub(crate) lost: u64,
}

/// Returns how many events may wait. The thread takes them at an interval, so this also bounds the
/// rate of its writes.
pub(super) fn capacity(class: Class) -> usize {
    match class {
        Class::Handshakes | Class::Refusals | Class::Backups => 512,
        Class::Logins => 4096,
        // A restore marks each range.
        Class::Changes => palisade_map::MAX_RANGES,
    }
}

impl AuditLog {
    pub(super) fn new(is_enabled: bool) -> Self {
        let queue = |class| Queue {
            records: ArrayQueue::new(capacity(class)),
            events: AtomicU64::new(0),
            lost: AtomicU64::new(0),
            dropped: AtomicU64::new(0),
        };
        Self { is_enabled, is_failing: false.into(), queues: Class::ALL.map(queue) }
    }

    /// Queues an event, or counts it as lost. Never blocks.
    pub(crate) fn record(&self, origin: Origin, actor: Option<&Actor>, event: Event) {
        if !self.is_enabled {
            return;
        }
        let (class, time_us) = (event.class(), read_wall_us());
        let record = Record { time_us, origin: Some(origin), actor: actor.cloned(), event };
        self.queue(class).events.fetch_add(1, Relaxed);
        if self.queue(class).records.push(Box::new(record)).is_err() {
            self.count_drop(class);
        }
    }

    pub(crate) fn is_failing(&self) -> bool {
        self.is_failing.load(Relaxed)
    }

    pub(super) fn set_failing(&self, is_failing: bool) {
        self.is_failing.store(is_failing, Relaxed);
    }

    pub(crate) fn counts(&self) -> [AuditCounts; Class::ALL.len()] {
        Class::ALL.map(|class| AuditCounts {
            class: class.into(),
            events: self.queue(class).events.load(Relaxed),
            lost: self.queue(class).lost.load(Relaxed),
        })
    }

    /// Counts an event that no file receives.
    pub(super) fn count_drop(&self, class: Class) {
        self.queue(class).dropped.fetch_add(1, Relaxed);
        self.count_loss(class);
    }

    /// Returns how many events of each class were dropped since the last call.
    pub(super) fn take_drops(&self) -> ByClass {
        Class::ALL.map(|class| self.queue(class).dropped.swap(0, Relaxed))
    }

    pub(super) fn count_loss(&self, class: Class) {
        self.queue(class).lost.fetch_add(1, Relaxed);
    }

    /// Takes the queued events, in the order of their times.
    pub(super) fn take(&self) -> Vec<Record> {
        let mut taken = Vec::new();
        for Queue { records, .. } in &self.queues {
            taken.extend((0..records.len()).map_while(|_| Some(*records.pop()?)));
        }
        taken.sort_by_key(|record| record.time_us);
        taken
    }

    fn queue(&self, class: Class) -> &Queue {
        &self.queues[class as usize]
    }
}
