use std::{
    collections::HashSet,
    sync::Arc,
    thread::{self, ThreadId},
    time::{Duration, Instant},
};

use parking_lot::Mutex;

use crate::{Cause, Outcome, Scenario, Schedule, Session, drive};

/// Clients that block their thread, and never yield.
#[derive(Clone, Default)]
struct Fake {
    think: Duration,
    work: Duration,
    refused_client: Option<u32>,
    threads: Arc<Mutex<HashSet<ThreadId>>>,
    fails: bool,
}

impl Scenario for Fake {
    type Local = ();
    type Session = Self;

    async fn connect(&self) -> Result<(), Cause> {
        self.threads.lock().insert(thread::current().id());
        Ok(())
    }

    async fn session(&self, (): &(), client: u32) -> Result<Self, Cause> {
        if self.refused_client == Some(client) { Err("no room".into()) } else { Ok(self.clone()) }
    }
}

impl Session for Fake {
    fn pause(&mut self) -> Duration {
        self.think
    }

    async fn run(&mut self) -> Outcome {
        thread::sleep(self.work);
        self.fails = !self.fails;
        match self.fails {
            true => Outcome { aborts: 2, ..Outcome::write("put", Err("full".into())) },
            false => Outcome::read("get", Ok(())),
        }
    }
}

fn endless() -> Schedule {
    Schedule { clients: 5, threads: 3, duration: Duration::MAX, ..Schedule::default() }
}

#[tokio::test]
async fn both_loops_measure_an_exact_number_of_operations_on_several_threads() {
    for rate in [None, Some(50_000)] {
        let schedule = Schedule { rate, operations: Some(1_000), ..endless() };
        let fake = Arc::new(Fake::default());
        let measured = drive(fake.clone(), &schedule, Instant::now(), async |_| {}).await.unwrap();
        let [gets, puts] = &measured.kinds[..] else { panic!("{:?}", measured.kinds) };
        assert_eq!(gets.latencies.count() + puts.errors, 1_000);
        assert_eq!((measured.ops + measured.errors, measured.aborts), (1_000, 2 * puts.errors));
        assert_eq!(measured.first_error.unwrap(), "put: full");
        assert_eq!(fake.threads.lock().len(), 3);
    }
}

#[tokio::test]
async fn open_loop_counts_the_wait_for_a_client_as_latency() {
    let fake = Arc::new(Fake { work: Duration::from_millis(1), ..Fake::default() });
    let schedule = Schedule { clients: 1, rate: Some(10_000), operations: Some(50), ..endless() };
    let measured = drive(fake, &schedule, Instant::now(), async |_| {}).await.unwrap();
    // Operation 50 is due after 5 ms, and ends after 50 ms at the earliest.
    assert!(measured.latency_us.max >= 44_000, "{:?}", measured.latency_us);
    assert!(measured.backlog.unsent >= 400, "{:?}", measured.backlog);
}

#[tokio::test]
async fn stop_ends_a_load_whose_clients_think() {
    let fake = Arc::new(Fake { think: Duration::from_hours(1), ..Fake::default() });
    let schedule = endless();
    let measured = drive(fake, &schedule, Instant::now(), async |_| schedule.stop.request()).await;
    assert!(measured.unwrap().kinds.is_empty());
}

#[tokio::test]
async fn refused_connection_fails_the_load_with_its_cause() {
    let fake = Arc::new(Fake { refused_client: Some(4), ..Fake::default() });
    let error = drive(fake, &endless(), Instant::now(), async |_| {}).await.unwrap_err();
    assert!(error.to_string().ends_with("no room"), "{error}");
}
