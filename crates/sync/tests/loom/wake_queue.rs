//! The receiver of a wake queue never sleeps beside an item.

use loom::{
    sync::{Arc, Notify},
    thread,
};
use palisade_sync::WakeQueue;

use crate::{TRIO, check};

/// Two senders and a receiver that sleeps until it is interrupted, as a thread does in a system
/// call.
#[test]
fn wake_queue_interrupts_each_sleep_that_misses_an_item() {
    check(TRIO, || {
        let shared = Arc::new((WakeQueue::default(), Notify::new()));
        let senders = [1_u8, 2].map(|item| {
            let shared = shared.clone();
            thread::spawn(move || {
                if shared.0.push(item) {
                    shared.1.notify();
                }
            })
        });
        let (queue, interrupt) = &*shared;
        let mut got = Vec::new();
        while got.len() < 2 {
            while let Some(item) = queue.pop() {
                got.push(item);
            }
            if got.len() < 2 && queue.begin_sleep() {
                interrupt.wait();
                queue.end_sleep();
            }
        }
        got.sort_unstable();
        assert_eq!(got, [1, 2]);
        senders.into_iter().for_each(|sender| sender.join().unwrap());
    });
}
