//! Injects one fault at each boundary of a future in turn.
//!
//! A boundary lies before each read, before and after each commit, and where a test calls
//! [`Faults::boundary`].

use std::{
    panic::{AssertUnwindSafe, catch_unwind, resume_unwind},
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering::Relaxed},
    },
};

use futures_lite::future::block_on;
use palisade_client::{ClientState, Command, InProcess};
use palisade_embedded::Database;
use palisade_router::{Call, ScanSpan};
use palisade_sync::Submission;
use palisade_wire::{Outcome, ReadKind};

use super::LONG;
use crate::{Client, ClientError, ClientOptions, StorageOptions, Timestamp};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    /// The future is dropped, by unwinding out of its `poll`.
    Drop,
    /// The call fails with an unknown outcome, and the future continues.
    Error,
    /// A transaction loses its locks before its commit, as in a failover. Only the commits with
    /// locks are boundaries.
    LostLocks,
}

/// The payload of that unwinding.
struct Dropped;

/// A database that fails at one boundary.
#[derive(Debug)]
pub(super) struct Faults {
    database: Arc<Database>,
    state: Arc<ClientState>,
    /// Answers each call with an unknown outcome.
    closed: Arc<Database>,
    fault: Fault,
    /// The boundaries before the fault. Negative after it.
    countdown: AtomicI64,
}

/// Runs `test` for each boundary and fault, with a healthy client and a name that is new in the
/// database. Returns the number of runs that had a fault.
pub(super) fn at_each_boundary(test: impl Fn(&Arc<Faults>, &Client, &str)) -> i64 {
    with_each(&[Fault::Drop, Fault::Error], test)
}

/// Runs `test` as [`at_each_boundary`] does, with one transaction that loses its locks.
pub(super) fn with_lost_locks(test: impl Fn(&Arc<Faults>, &Client, &str)) -> i64 {
    with_each(&[Fault::LostLocks], test)
}

fn with_each(faults: &[Fault], test: impl Fn(&Arc<Faults>, &Client, &str)) -> i64 {
    let (state, options) = (Arc::default(), StorageOptions::default());
    let database = Arc::new(Database::in_memory(&options, &state).unwrap());
    let closed = Arc::new(Database::in_memory(&options, &Arc::default()).unwrap());
    closed.close().unwrap();
    let healthy = client(database.clone(), &state);
    let has_fault = |fault, boundary: i64| {
        let (database, state, closed) = (database.clone(), state.clone(), closed.clone());
        let countdown = boundary.into();
        let faults = Arc::new(Faults { database, state, closed, fault, countdown });
        test(&faults, &healthy, &format!("{fault:?}/{boundary}"));
        faults.countdown.load(Relaxed) < 0
    };
    let runs = |fault| (0..).find(|boundary| !has_fault(fault, *boundary)).unwrap();
    faults.iter().copied().map(runs).sum()
}

fn client(database: Arc<dyn InProcess>, state: &Arc<ClientState>) -> Client {
    let options = ClientOptions { timeout: LONG, ..Default::default() };
    Client::in_process(database, state.clone(), options).unwrap()
}

impl Faults {
    pub(super) fn client(self: &Arc<Self>) -> Client {
        client(self.clone(), &self.state)
    }

    /// Returns the output of a future, or `None` if it is dropped.
    pub(super) fn run<T>(&self, future: impl Future<Output = T>) -> Option<T> {
        match catch_unwind(AssertUnwindSafe(|| block_on(future))) {
            Err(panic) if !panic.is::<Dropped>() => resume_unwind(panic),
            result => result.ok(),
        }
    }

    /// Passes a boundary outside of the database. At the fault, drops the future or fails.
    pub(super) fn boundary(&self) -> Result<(), &'static str> {
        if self.is_due() { Err(self.inject()) } else { Ok(()) }
    }

    fn is_due(&self) -> bool {
        self.countdown.fetch_sub(1, Relaxed) == 0
    }

    fn inject(&self) -> &'static str {
        match self.fault {
            Fault::Drop => resume_unwind(Box::new(Dropped)),
            Fault::Error | Fault::LostLocks => "the connection broke",
        }
    }
}

impl InProcess for Faults {
    fn get(&self, _: &[u8], _: ReadKind, _: bool) -> Option<Outcome> {
        None
    }

    fn page(&self, _: &ScanSpan, _: ReadKind, _: bool) -> Option<Outcome> {
        None
    }

    fn keep_versions(&self, at_ts: Timestamp) {
        self.database.keep_versions(at_ts);
    }

    fn call(&self, _: Command) -> Result<Outcome, ClientError> {
        unreachable!("the tests are asynchronous")
    }

    fn submit(&self, command: Command) -> Submission<Result<Outcome, ClientError>> {
        if self.fault == Fault::LostLocks {
            if let Call::Commit { locks: Some(locks), .. } = &command.call
                && self.is_due()
            {
                let call = Call::Rollback(locks.clone());
                self.database.call(Command { call, ..command }).unwrap();
            }
            return self.database.submit(command);
        }
        let is_commit = matches!(command.call, Call::Commit { .. });
        let is_read =
            matches!(command.call, Call::Get { .. } | Call::Scan { .. } | Call::WideScan { .. });
        let failing = Command { call: Call::Topology, ..command };
        if (is_commit || is_read) && self.is_due() {
            // The locks of a commit that never arrives would last until they time out.
            if let Call::Commit { locks: Some(locks), .. } = command.call {
                drop(self.database.submit(Command { call: Call::Rollback(locks), ..failing }));
            }
        } else if is_commit && self.is_due() {
            drop(self.database.call(command));
        } else {
            return self.database.submit(command);
        }
        self.inject();
        self.closed.submit(failing)
    }

    fn close(&self) -> Result<(), ClientError> {
        Ok(())
    }
}
