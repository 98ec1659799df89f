//! Delivers the items of a catch-up stream in order and once, although mailboxes drop messages.

use std::collections::VecDeque;

use crate::{CatchUpItem, CatchUpMessage};

/// Bytes of items that a pending child has received and not used, about.
const WINDOW_BYTES: u64 = 1024 * 1024;

/// Time without an acknowledgement after which items are sent again, in microseconds.
const RESEND_US: u64 = 20_000;

/// Items in their order, with their total size.
#[derive(Debug, Default)]
pub(super) struct ItemQueue {
    items: VecDeque<CatchUpItem>,
    bytes: u64,
    /// Number of items that were removed.
    popped: u64,
}

/// The items that a pending child has not used yet.
#[derive(Debug, Default)]
pub(super) struct Window {
    queue: ItemQueue,
    /// Number of the first item that was not sent.
    sent: u64,
    resend_due_us: u64,
}

impl ItemQueue {
    pub(super) fn push(&mut self, item: CatchUpItem) {
        self.bytes += item.bytes();
        self.items.push_back(item);
    }

    pub(super) fn pop(&mut self) -> Option<CatchUpItem> {
        let item = self.items.pop_front()?;
        self.bytes -= item.bytes();
        self.popped += 1;
        Some(item)
    }

    pub(super) fn front(&self) -> Option<&CatchUpItem> {
        self.items.front()
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn popped(&self) -> u64 {
        self.popped
    }

    /// Returns the number of items that were ever added.
    pub(super) fn pushed(&self) -> u64 {
        self.popped + self.items.len() as u64
    }

    /// Adds the new items of a message, unless earlier ones are missing.
    pub(super) fn receive(&mut self, first: u64, items: Vec<CatchUpItem>) {
        if let Some(known) = self.pushed().checked_sub(first) {
            items.into_iter().skip(known as usize).for_each(|item| self.push(item));
        }
    }
}

impl Window {
    pub(super) fn queue(&self) -> &ItemQueue {
        &self.queue
    }

    pub(super) fn has_room(&self) -> bool {
        self.queue.bytes < WINDOW_BYTES
    }

    pub(super) fn push(&mut self, item: CatchUpItem) {
        self.queue.push(item);
    }

    /// Drops the first `taken` items of the catch-up stream. Returns true if some were still here.
    pub(super) fn acknowledge(&mut self, taken: u64, now_us: u64) -> bool {
        let is_new = self.queue.popped < taken;
        while self.queue.popped < taken && self.queue.pop().is_some() {
            self.resend_due_us = now_us + RESEND_US;
        }
        is_new
    }

    /// Returns the items that were not sent yet, or all of them if an acknowledgement is late.
    pub(super) fn next_message(&mut self, now_us: u64) -> Option<CatchUpMessage> {
        if self.resend_due_us <= now_us || self.sent <= self.queue.popped {
            (self.sent, self.resend_due_us) = (self.queue.popped, now_us + RESEND_US);
        }
        let first = std::mem::replace(&mut self.sent, self.queue.pushed());
        let items = self.queue.items.range((first - self.queue.popped) as usize..);
        (first < self.sent)
            .then(|| CatchUpMessage::Items { first, items: items.cloned().collect() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn items_arrive_once_and_in_order_when_messages_are_lost_or_late() {
        let (mut window, mut received) = (Window::default(), ItemQueue::default());
        let (mut random, mut in_flight) = (fastrand::Rng::with_seed(1), Vec::new());
        for step in 0..2_000 {
            if step < 500 {
                window.push(CatchUpItem::CloneEnd(step));
            }
            in_flight.extend(window.next_message(step * 5_000).filter(|_| random.bool()));
            random.shuffle(&mut in_flight);
            if let Some(CatchUpMessage::Items { first, items }) =
                in_flight.pop_if(|_| random.bool())
            {
                received.receive(first, items);
                window.acknowledge(random.u64(..=received.pushed()), step * 5_000);
            }
        }
        assert!(received.items.into_iter().eq((0..500).map(CatchUpItem::CloneEnd)));
    }
}
