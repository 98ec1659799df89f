//! The queues between threads.

use std::thread;

use criterion::{Bencher, Criterion, Throughput};
use futures_lite::future::block_on;
use palisade_sync::{Completions, WakeQueue, mailbox};

const BATCH: usize = 64;

pub(crate) fn queues(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("threads");
    group.bench_function("mailbox, round trip between two threads", round_trip);
    group.bench_function("wake queue, uncontended", |bencher| {
        let queue = WakeQueue::default();
        bencher.iter(|| assert!(queue.begin_sleep() && queue.push(1) && queue.pop() == Some(1)));
    });
    group.bench_function("completions, uncontended", |bencher| {
        let queue = Completions::default();
        bencher.iter(|| assert!(queue.push(1) && queue.pop() == Some(1)));
    });
    group.throughput(Throughput::Elements(BATCH as u64));
    group.bench_function(format!("mailbox, {BATCH} messages, uncontended"), |bencher| {
        let ((sender, mut receiver), mut received) = (mailbox(BATCH), Vec::new());
        bencher.iter(|| {
            (0..BATCH).for_each(|message| sender.try_send(message).expect("there is room"));
            assert_eq!(block_on(receiver.recv_batch(&mut received, BATCH)), BATCH);
            received.clear();
        });
    });
}

fn round_trip(bencher: &mut Bencher<'_>) {
    thread::scope(|scope| {
        let ((ask, mut questions), (answer, mut answers)) = (mailbox(1), mailbox(1));
        // Ends when `ask` is dropped.
        scope.spawn(move || {
            while block_on(questions.recv_batch(&mut Vec::new(), 1)) > 0 {
                answer.try_send(()).expect("the last answer was received");
            }
        });
        bencher.iter(|| {
            ask.try_send(()).expect("the last question was received");
            assert_eq!(block_on(answers.recv_batch(&mut Vec::new(), 1)), 1);
        });
    });
}
