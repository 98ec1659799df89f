//! The receiver of completions never sleeps beside a result.

use loom::{
    sync::{Arc, Notify},
    thread,
};
use palisade_sync::Completions;

use crate::{TRIO, check};

/// Two threads send a result each. The receiver sleeps whenever `take` finds none.
fn check_receiver(take: fn(&Completions<u8>) -> Option<u8>) {
    check(TRIO, move || {
        let shared = Arc::new((Completions::default(), Notify::new()));
        let senders = [1, 2].map(|result| {
            let shared = shared.clone();
            thread::spawn(move || {
                if shared.0.push(result) {
                    shared.1.notify();
                }
            })
        });
        let (results, wake) = &*shared;
        let mut got = Vec::new();
        while got.len() < 2 {
            match take(results) {
                Some(result) => got.push(result),
                None => wake.wait(),
            }
        }
        got.sort_unstable();
        assert_eq!(got, [1, 2]);
        senders.into_iter().for_each(|sender| sender.join().unwrap());
    });
}

#[test]
fn result_after_an_empty_pop_wakes() {
    check_receiver(Completions::pop);
}

#[test]
fn result_after_an_empty_look_wakes() {
    check_receiver(|results| if results.is_empty() { None } else { results.pop() });
}
