//! How the calls of a client reach the database: through connections that a driver keeps, into a
//! database in this process, or into a simulated cluster.

use std::{
    cell::Cell,
    fmt,
    future::{Ready, ready},
    pin::{Pin, pin},
    sync::{Arc, Weak},
    task::{Context, Poll, Waker},
    time::{Duration, Instant},
};

use palisade_clock::Timestamp;
use palisade_router::{Call, DEFAULT_TIMEOUT_US, ScanSpan};
use palisade_sync::Submission;
use palisade_wire::{Outcome, ReadKind};

#[cfg(feature = "remote")]
use crate::remote::handle::{Remote, RemoteCall, WeakRemote};
use crate::{
    ClientError, FirstRenewal, InProcess, SimulatedCall, Simulation, fork::Creator,
    in_process::Command,
};

/// Reaches a database from the process that has created it. A forked child's calls do nothing.
#[derive(Clone, Debug)]
pub(crate) struct Transport {
    target: Target,
    creator: Creator,
}

#[derive(Clone, Debug)]
pub(crate) enum Target {
    #[cfg(feature = "remote")]
    Remote(Remote),
    InProcess(Arc<dyn InProcess>),
    Simulated(Arc<dyn Simulation>),
}

/// A [`Transport`] that does not keep its database or its connections open.
#[derive(Debug)]
pub(crate) struct WeakTransport {
    target: WeakTarget,
    creator: Creator,
}

#[derive(Debug)]
enum WeakTarget {
    #[cfg(feature = "remote")]
    Remote(WeakRemote),
    InProcess(Weak<dyn InProcess>),
    Simulated(Weak<dyn Simulation>),
}

impl WeakTransport {
    /// Starts a call whose result is not needed, unless the client is closed.
    pub(crate) fn send(&self, call: Call) {
        let target = match &self.target {
            #[cfg(feature = "remote")]
            WeakTarget::Remote(remote) => remote.upgrade().map(Target::Remote),
            WeakTarget::InProcess(database) => database.upgrade().map(Target::InProcess),
            WeakTarget::Simulated(simulation) => simulation.upgrade().map(Target::Simulated),
        };
        let Some(target) = target else { return };
        let now = match &target {
            Target::Simulated(simulation) => simulation.now(),
            _ => Instant::now(),
        };
        let (timeout_us, is_restore) = (DEFAULT_TIMEOUT_US, false);
        let deadline = now + Duration::from_micros(timeout_us);
        let transport = Transport { target, creator: self.creator };
        transport.send(Command { call, deadline, timeout_us, is_restore });
    }
}

/// A call that was started. It does not hold the command: each enclosing `async fn` would keep its
/// own copy of that, in memory that is not in the processor's caches.
#[must_use = "the result may be an error"]
pub(crate) enum StartedCall {
    #[cfg(feature = "remote")]
    Remote(RemoteCall),
    Submitted(Submission<Result<Outcome, ClientError>>),
    Simulated(SimulatedCall),
    Done(Ready<Result<Outcome, ClientError>>),
}

impl Future for StartedCall {
    type Output = Result<Outcome, ClientError>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        match self.get_mut() {
            #[cfg(feature = "remote")]
            Self::Remote(call) => Pin::new(call).poll(cx),
            Self::Submitted(call) => Pin::new(call).poll(cx),
            Self::Simulated(call) => call.as_mut().poll(cx),
            Self::Done(result) => Pin::new(result).poll(cx),
        }
    }
}

impl StartedCall {
    /// Returns true if the call waits for room in the driver's queue. It then holds up other calls
    /// unless it is polled or dropped.
    pub(crate) fn is_delayed(&self) -> bool {
        match self {
            #[cfg(feature = "remote")]
            Self::Remote(call) => matches!(call, RemoteCall::Delayed(_)),
            Self::Submitted(_) | Self::Simulated(_) | Self::Done(_) => false,
        }
    }
}

impl fmt::Debug for StartedCall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("StartedCall")
    }
}

impl Transport {
    pub(crate) fn new(target: Target) -> Self {
        Self { target, creator: Creator::this_process() }
    }

    pub(crate) fn downgrade(&self) -> WeakTransport {
        let target = match &self.target {
            #[cfg(feature = "remote")]
            Target::Remote(remote) => WeakTarget::Remote(remote.downgrade()),
            Target::InProcess(database) => WeakTarget::InProcess(Arc::downgrade(database)),
            Target::Simulated(simulation) => WeakTarget::Simulated(Arc::downgrade(simulation)),
        };
        WeakTransport { target, creator: self.creator }
    }

    /// Returns the handle of the driver, or `None` if there is no real cluster.
    #[cfg(feature = "remote")]
    pub(crate) fn remote(&self) -> Option<&Remote> {
        match self.target()? {
            Target::Remote(remote) => Some(remote),
            Target::InProcess(_) | Target::Simulated(_) => None,
        }
    }

    pub(crate) fn is_in_process(&self) -> bool {
        matches!(self.target, Target::InProcess(_))
    }

    pub(crate) fn is_forked(&self) -> bool {
        self.creator.is_another()
    }

    /// Returns the target, unless this is a forked child.
    fn target(&self) -> Option<&Target> {
        (!self.creator.is_another()).then_some(&self.target)
    }

    /// Closes a database in this process.
    pub(crate) fn close(&self) -> Result<(), ClientError> {
        match self.target().ok_or(ClientError::Forked)? {
            #[cfg(feature = "remote")]
            Target::Remote(_) => Ok(()),
            Target::InProcess(database) => database.close(),
            Target::Simulated(_) => Ok(()),
        }
    }

    /// Starts a call at once. Call this only from a future that is being polled.
    #[inline(always)]
    pub(crate) fn start(&self, command: Command) -> StartedCall {
        let Some(target) = self.target() else {
            return StartedCall::Done(ready(Err(ClientError::Forked)));
        };
        match target {
            #[cfg(feature = "remote")]
            // `Box::new` would copy the command once more.
            Target::Remote(remote) => {
                StartedCall::Remote(remote.start(Box::write(Box::new_uninit(), command)))
            }
            Target::InProcess(database) if MAY_BLOCK.get() && may_block_for(&command.call) => {
                let _restored = Blocking::forbid();
                StartedCall::Done(ready(database.call(command)))
            }
            Target::InProcess(database) => StartedCall::Submitted(database.submit(command)),
            Target::Simulated(simulation) => StartedCall::Simulated(simulation.start(command)),
        }
    }

    /// Starts a call whose result is not needed. It may be dropped under overload.
    pub(crate) fn send(&self, command: Command) {
        let Some(target) = self.target() else { return };
        match target {
            #[cfg(feature = "remote")]
            Target::Remote(remote) => remote.send(command),
            Target::InProcess(database) => {
                let _restored = Blocking::forbid();
                drop(database.submit(command));
            }
            Target::Simulated(simulation) => drop(simulation.start(command)),
        }
    }

    /// Reads a key without waiting, if that is possible.
    pub(crate) fn get(&self, key: &[u8], kind: ReadKind) -> Option<Outcome> {
        match self.target()? {
            #[cfg(feature = "remote")]
            Target::Remote(_) => None,
            Target::Simulated(_) => None,
            Target::InProcess(database) => {
                let restored = Blocking::forbid();
                database.get(key, kind, restored.0)
            }
        }
    }

    /// Reads a page of a scan without waiting, if that is possible.
    pub(crate) fn page(&self, span: &ScanSpan, kind: ReadKind) -> Option<Outcome> {
        match self.target()? {
            #[cfg(feature = "remote")]
            Target::Remote(_) => None,
            Target::Simulated(_) => None,
            Target::InProcess(database) => {
                let restored = Blocking::forbid();
                database.page(span, kind, restored.0)
            }
        }
    }

    /// Makes a database in this process keep the versions at a timestamp of the caller, which may
    /// be about to be collected. A cluster does so when the snapshot is opened.
    pub(crate) fn keep_versions(&self, at_ts: Timestamp) {
        let Some(target) = self.target() else { return };
        match target {
            #[cfg(feature = "remote")]
            Target::Remote(_) => {}
            Target::Simulated(_) => {}
            Target::InProcess(database) => database.keep_versions(at_ts),
        }
    }

    /// Makes the cluster keep the versions of a snapshot that was just opened.
    pub(crate) fn snapshot_opened(&self, renewal: FirstRenewal) {
        let Some(target) = self.target() else { return };
        match target {
            #[cfg(feature = "remote")]
            Target::Remote(remote) => remote.snapshot_opened(renewal),
            Target::Simulated(simulation) => simulation.snapshot_opened(renewal),
            // Every version is kept for one second, and the next renewal comes sooner.
            Target::InProcess(_) => {}
        }
    }
}

thread_local! {
    /// Whether the calls that this thread polls may block it.
    static MAY_BLOCK: Cell<bool> = const { Cell::new(false) };

    /// Whether that holds only for commits, which nothing interrupts.
    static ONLY_COMMITS_BLOCK: Cell<bool> = const { Cell::new(false) };
}

#[inline]
fn may_block_for(call: &Call) -> bool {
    matches!(call, Call::Commit { .. }) || !ONLY_COMMITS_BLOCK.get()
}

/// Runs a future of this crate on this thread. Calls of an embedded database then run on the thread
/// too, and may sync the log there.
pub fn block_on<T>(future: impl Future<Output = T>) -> T {
    let _restored = Blocking::allow();
    futures_lite::future::block_on(future)
}

/// Like [`block_on`], for a future that races its reads against timers. A read that waits for a
/// lock leaves it pending. It also works while the thread destroys its thread-local values.
#[doc(hidden)]
pub fn block_on_interruptible<T>(future: impl Future<Output = T>) -> T {
    struct Restored(bool);

    impl Drop for Restored {
        fn drop(&mut self) {
            ONLY_COMMITS_BLOCK.set(self.0);
        }
    }

    let _restored = (Blocking::allow(), Restored(ONLY_COMMITS_BLOCK.replace(true)));
    let mut future = pin!(future);
    let mut poll = |waker: &Waker| future.as_mut().poll(&mut Context::from_waker(waker));
    // Most futures end at once, and need no parker.
    if let Poll::Ready(result) = poll(Waker::noop()) {
        return result;
    }
    let (parker, unparker) = parking::pair();
    let waker = Waker::from(unparker);
    loop {
        match poll(&waker) {
            Poll::Ready(result) => return result,
            Poll::Pending => parker.park(),
        }
    }
}

/// Restores the earlier value of `MAY_BLOCK` when it is dropped.
struct Blocking(bool);

impl Blocking {
    fn allow() -> Self {
        Self(MAY_BLOCK.replace(true))
    }

    /// For calls into a database: it may wake tasks of other executors, which must not block.
    fn forbid() -> Self {
        Self(MAY_BLOCK.replace(false))
    }
}

impl Drop for Blocking {
    fn drop(&mut self) {
        MAY_BLOCK.set(self.0);
    }
}
