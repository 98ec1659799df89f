//! Every request of a group commit gets its reply.

use loom::{
    future::block_on,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    thread,
};
use palisade_sync::{GroupCommit, group_commit::Machine};

use crate::{PAIR, TRIO, check};

/// Replies to a request once a flush has covered it. Counts the flushes in progress.
struct Flushed {
    in_progress: Arc<AtomicUsize>,
    waiting: Vec<u64>,
    flushed: Vec<u64>,
}

impl Machine for Flushed {
    type Request = ();
    type Reply = ();
    type Flush = (Vec<u64>, Arc<AtomicUsize>);

    fn start(&mut self, id: u64, (): ()) {
        self.waiting.push(id);
    }

    fn run(&mut self, replies: &mut Vec<(u64, ())>) {
        replies.extend(self.flushed.drain(..).map(|id| (id, ())));
    }

    fn needs_flush(&self) -> bool {
        !self.waiting.is_empty()
    }

    fn begin_flush(&mut self) -> Option<Self::Flush> {
        let ids = std::mem::take(&mut self.waiting);
        (!ids.is_empty()).then(|| (ids, self.in_progress.clone()))
    }

    fn flush((_, in_progress): &mut Self::Flush) {
        assert_eq!(in_progress.fetch_add(1, Ordering::Relaxed), 0, "two flushes at once");
        in_progress.fetch_sub(1, Ordering::Relaxed);
    }

    fn end_flush(&mut self, (ids, _): Self::Flush) {
        self.flushed.extend(ids);
    }

    fn broken() {}
}

fn flushed() -> Arc<GroupCommit<Flushed>> {
    let in_progress = Arc::new(AtomicUsize::new(0));
    let machine = Flushed { in_progress, waiting: Vec::new(), flushed: Vec::new() };
    Arc::new(GroupCommit::new(machine))
}

#[test]
fn group_commit_replies_to_two_threads() {
    check(PAIR, || {
        let shared = flushed();
        let other = shared.clone();
        let other = thread::spawn(move || other.call(()));
        shared.call(());
        other.join().unwrap();
        assert_eq!(shared.read(|machine| Some(machine.needs_flush())), Some(false));
    });
}

#[test]
fn group_commit_replies_to_three_threads() {
    check(TRIO, || {
        let shared = flushed();
        let others = [shared.clone(), shared.clone()];
        let others = others.map(|shared| thread::spawn(move || shared.call(())));
        shared.call(());
        others.into_iter().for_each(|other| other.join().unwrap());
    });
}

/// A nominated caller may get its reply from another thread's flush.
#[test]
fn group_commit_nominee_passes_its_nomination_on() {
    check(TRIO, || {
        let shared = flushed();
        let others = [(shared.clone(), 2), (shared.clone(), 1)];
        let others = others
            .map(|(shared, calls)| thread::spawn(move || (0..calls).for_each(|_| shared.call(()))));
        shared.call(());
        others.into_iter().for_each(|other| other.join().unwrap());
    });
}

#[test]
fn group_commit_flushes_for_futures() {
    check(PAIR, || {
        let shared = flushed();
        let flusher = shared.clone();
        let flusher = thread::spawn(move || flusher.flush_until_closed());
        block_on(shared.submit(()));
        shared.close();
        flusher.join().unwrap();
    });
}

#[test]
fn group_commit_readers_run_requests_that_found_them() {
    check(TRIO, || {
        let shared = flushed();
        let (reader, other) = (shared.clone(), shared.clone());
        // The load lets loom switch threads while the reader holds the lock.
        let read = |machine: &Flushed| Some(machine.in_progress.load(Ordering::Relaxed));
        let reader = thread::spawn(move || reader.read(read));
        let other = thread::spawn(move || other.call(()));
        shared.call(());
        other.join().unwrap();
        assert!(reader.join().unwrap().is_some());
    });
}

#[test]
fn group_commit_serves_threads_and_futures() {
    check(TRIO, || {
        let shared = flushed();
        let (flusher, other) = (shared.clone(), shared.clone());
        let flusher = thread::spawn(move || flusher.flush_until_closed());
        let other = thread::spawn(move || other.call(()));
        block_on(shared.submit(()));
        other.join().unwrap();
        shared.close();
        flusher.join().unwrap();
    });
}

/// Flushes after each request. Replies to all once there was a request `true`, and nothing is to be
/// flushed.
#[derive(Default)]
struct Gate {
    waiting: Vec<u64>,
    is_open: bool,
    needs_flush: bool,
    is_flushing: bool,
}

impl Machine for Gate {
    type Request = bool;
    type Reply = ();
    type Flush = ();

    fn start(&mut self, id: u64, opens: bool) {
        self.waiting.push(id);
        self.is_open |= opens;
        self.needs_flush = true;
    }

    fn run(&mut self, replies: &mut Vec<(u64, ())>) {
        if self.is_open && !self.needs_flush && !self.is_flushing {
            replies.extend(self.waiting.drain(..).map(|id| (id, ())));
        }
    }

    fn needs_flush(&self) -> bool {
        self.needs_flush
    }

    fn begin_flush(&mut self) -> Option<()> {
        self.is_flushing = std::mem::take(&mut self.needs_flush);
        self.is_flushing.then_some(())
    }

    fn flush((): &mut ()) {}

    fn end_flush(&mut self, (): ()) {
        self.is_flushing = false;
    }

    fn broken() {}
}

/// Posts the request that makes `wait` return.
fn check_post(wait: fn(&GroupCommit<Gate>)) {
    check(TRIO, move || {
        let shared = Arc::new(GroupCommit::new(Gate::default()));
        let (flusher, other) = (shared.clone(), shared.clone());
        let flusher = thread::spawn(move || flusher.flush_until_closed());
        let other = thread::spawn(move || other.post(true));
        wait(&shared);
        other.join().unwrap();
        shared.close();
        flusher.join().unwrap();
    });
}

/// The thread that must run a posted request may sleep, or flush for another one.
#[test]
fn group_commit_runs_posted_requests() {
    check_post(|shared| block_on(shared.submit(false)));
}

/// Each thread may flush, and leave the posted request to another.
#[test]
fn group_commit_runs_posted_requests_while_threads_wait() {
    check_post(|shared| shared.call(false));
}

#[test]
fn group_commit_timer_runs_requests_that_found_it() {
    check(PAIR, || {
        let shared = flushed();
        let caller = shared.clone();
        let caller = thread::spawn(move || caller.call(()));
        // The load lets loom switch threads while the timer holds the lock.
        let tick = |machine: &mut Flushed| machine.in_progress.load(Ordering::Relaxed);
        assert!(shared.run(tick).is_some());
        shared.try_run(tick);
        caller.join().unwrap();
    });
}

/// The gate stays closed, so only the failure can end the call.
#[test]
fn group_commit_failure_ends_a_call() {
    check(PAIR, || {
        let shared = Arc::new(GroupCommit::new(Gate::default()));
        let caller = shared.clone();
        let caller = thread::spawn(move || caller.call(false));
        shared.fail();
        caller.join().unwrap();
        assert_eq!(shared.read(|_| Some(())), None);
    });
}
