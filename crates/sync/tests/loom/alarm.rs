//! A timer never sleeps beyond work that is due.

use loom::{
    sync::{Arc, Mutex},
    thread,
};
use palisade_sync::Alarm;

use crate::{NO_TIMEOUT, TRIO, check};

/// The time stays at 0. Two threads bring the work forward, and one of them makes it due.
#[test]
fn earlier_work_wakes_the_timer() {
    check(TRIO, || {
        let shared = Arc::new(Mutex::new((Alarm::default(), 100_u64)));
        let callers = [50, 0].map(|work_us| {
            let shared = shared.clone();
            thread::spawn(move || {
                let (alarm, due_us) = &mut *shared.lock().unwrap();
                *due_us = work_us.min(*due_us);
                alarm.advance(*due_us);
            })
        });
        let set_alarm = || {
            let (alarm, due_us) = &mut *shared.lock().unwrap();
            alarm.set(*due_us);
            *due_us
        };
        while set_alarm() > 0 {
            Alarm::sleep(NO_TIMEOUT);
        }
        callers.into_iter().for_each(|caller| caller.join().unwrap());
    });
}
