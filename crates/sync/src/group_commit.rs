//! Group commit without a thread of its own: callers run a state machine under a lock, and one of
//! them at a time flushes for all.
//!
//! The problem: if a thread of its own runs the machine, each call switches threads twice, which
//! takes longer than most calls. If a lock covers the slow step too, calls cannot share it.
//!
//! So a caller queues its request, and runs the machine under a lock for all queued requests. If
//! their replies need a flush, such as the sync of a log, it carries that out without the lock.
//! Requests that come meanwhile need the next flush, which one of their callers carries out:
//!
//! ```text
//! thread 1   run |------ flush ------| run, reply
//! thread 2         run, wait          |------ flush ------| run, reply
//! thread 3             run, wait                           reply
//! ```
//!
//! A future never flushes, because it would block its executor. A thread of its own flushes for
//! futures: see [`GroupCommit::flush_until_closed`].
//!
//! # Protocol
//!
//! - **Every queued request is run.** A caller queues its request before it tries to take the lock.
//!   A thread that releases the lock looks at the queue afterwards. With a fence between the two
//!   steps on both sides, the caller gets the lock or the other thread sees the request.
//! - **Every flush that is needed is carried out.** Before a thread releases the lock, it checks
//!   whether a flush is needed and none is in progress. If so, it nominates a waiting caller. That
//!   caller takes the lock, even if its reply has come meanwhile, and flushes or nominates another.
//!
//! After a panic of the machine, its state may be inconsistent. All calls then end with
//! [`Machine::broken`].

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    future::Future,
    mem,
    panic::{self, AssertUnwindSafe},
    pin::Pin,
    task::{Context, Poll, Waker},
};

use crate::{
    primitives::{
        Arc, LOCK_TRIES, Mutex, Ordering, RwLock, RwLockWriteGuard, SegQueue, enter, fence,
        spin_loop, wait_for,
    },
    yielding::Yielding,
};

/// How often a thread that leaves the machine runs it again for requests that were queued
/// meanwhile. Then it nominates another thread.
const MAX_ROUNDS: u32 = 8;

/// A state machine that its callers run.
pub trait Machine {
    /// A request of a caller.
    type Request;
    /// The reply to a request.
    type Reply;
    /// A slow step that does not need the machine, such as the sync of a log.
    type Flush;

    /// Takes in a request. The machine replies to it once, under the same id.
    fn start(&mut self, id: u64, request: Self::Request);

    /// Does what can be done without a flush, and adds the replies. Takes a bounded time.
    fn run(&mut self, replies: &mut Vec<(u64, Self::Reply)>);

    /// Returns true if replies wait for a flush that has not begun.
    fn needs_flush(&self) -> bool;

    /// Begins the next flush, if one is needed. At most one is in progress.
    fn begin_flush(&mut self) -> Option<Self::Flush>;

    /// Carries out a flush. The caller does not hold the lock.
    fn flush(flush: &mut Self::Flush);

    /// Takes in a flush that was carried out.
    fn end_flush(&mut self, flush: Self::Flush);

    /// Returns the reply to all requests after a panic.
    fn broken() -> Self::Reply;
}

/// A [`Machine`] that is shared by its callers. One thread must run
/// [`GroupCommit::flush_until_closed`], unless a single thread makes all calls.
///
/// # Examples
///
/// ```
/// use palisade_sync::{GroupCommit, group_commit::Machine};
///
/// /// Adds numbers, and replies with the sum once it is flushed.
/// #[derive(Default)]
/// struct Sum {
///     sum: u64,
///     waiting: Vec<u64>,
///     flushed: Vec<(u64, u64)>,
/// }
///
/// impl Machine for Sum {
///     type Request = u64;
///     type Reply = u64;
///     type Flush = (u64, Vec<u64>);
///
///     fn start(&mut self, id: u64, number: u64) {
///         self.sum += number;
///         self.waiting.push(id);
///     }
///     fn run(&mut self, replies: &mut Vec<(u64, u64)>) {
///         replies.append(&mut self.flushed);
///     }
///     fn needs_flush(&self) -> bool {
///         !self.waiting.is_empty()
///     }
///     fn begin_flush(&mut self) -> Option<Self::Flush> {
///         self.needs_flush().then(|| (self.sum, std::mem::take(&mut self.waiting)))
///     }
///     fn flush(_: &mut Self::Flush) {}
///     fn end_flush(&mut self, (sum, ids): Self::Flush) {
///         self.flushed.extend(ids.into_iter().map(|id| (id, sum)));
///     }
///     fn broken() -> u64 {
///         0
///     }
/// }
///
/// let sum = GroupCommit::new(Sum::default());
/// assert_eq!(sum.call(2), 2);
/// assert_eq!(sum.call(3), 5);
/// assert_eq!(sum.read(|sum| Some(sum.sum)), Some(5));
/// ```
pub struct GroupCommit<M: Machine> {
    inner: RwLock<Inner<M>>,
    queued: SegQueue<Queued<M>>,
    /// Where the thread of [`GroupCommit::flush_until_closed`] waits. The reply ends it.
    flusher: Arc<Call<()>>,
    yielding: Yielding,
}

struct Queued<M: Machine> {
    request: M::Request,
    call: Arc<Call<M::Reply>>,
    /// The caller's thread waits for the reply, so it can flush.
    blocks: bool,
}

struct Inner<M: Machine> {
    machine: M,
    next_id: u64,
    /// The calls without a reply, by id.
    calls: BTreeMap<u64, Arc<Call<M::Reply>>>,
    /// The ids of the calls whose threads wait.
    blocked: BTreeSet<u64>,
    /// Empty between runs; kept for its capacity.
    replies: Vec<(u64, M::Reply)>,
    /// Callers whose threads are to be woken once the lock is released.
    unparks: Vec<Waker>,
    /// The same for futures. Waking one may run any code, which may call the machine.
    wakes: Vec<Waker>,
    is_flushing: bool,
    /// A thread was nominated and has not taken the lock yet.
    is_nominated: bool,
    /// The machine runs, or has panicked.
    is_running: bool,
}

type Guard<'a, M> = RwLockWriteGuard<'a, Inner<M>>;

impl<M: Machine> GroupCommit<M> {
    /// Shares a machine.
    pub fn new(machine: M) -> Self {
        let inner = Inner {
            machine,
            next_id: 0,
            calls: BTreeMap::new(),
            blocked: BTreeSet::new(),
            replies: Vec::new(),
            unparks: Vec::new(),
            wakes: Vec::new(),
            is_flushing: false,
            is_nominated: false,
            is_running: false,
        };
        Self {
            inner: RwLock::new(inner),
            queued: SegQueue::default(),
            flusher: Arc::default(),
            yielding: Yielding::default(),
        }
    }

    /// Sends a request and blocks this thread until the reply. The thread may flush for others, but
    /// not after its own reply is there.
    pub fn call(&self, request: M::Request) -> M::Reply {
        let call = Arc::new(Call::default());
        self.queue(request, &call, true);
        if let Some(inner) = self.try_enter() {
            self.lead(inner, &call);
        }
        loop {
            self.yielding.wait(|| call.has_event());
            match wait_for(|cx| call.poll(cx)) {
                Event::Replied(reply) => return reply,
                Event::Nominated => self.lead_nominated(&call),
            }
        }
    }

    /// Sends a request and returns a future of the reply. Blocks this thread for a few runs of the
    /// machine at most. The request takes effect even if the future is dropped.
    pub fn submit(&self, request: M::Request) -> Submission<M::Reply> {
        let call = Arc::new(Call::default());
        self.queue(request, &call, false);
        if let Some(inner) = self.try_enter() {
            self.run_and_leave(inner);
        }
        Submission { call }
    }

    /// Sends a request whose reply is not needed. Does not wait for the lock: the thread of
    /// [`GroupCommit::flush_until_closed`] runs the request, if no other thread does before. So a
    /// machine may call this for another one while it runs.
    pub fn post(&self, request: M::Request) {
        self.queue(request, &Arc::new(Call::default()), false);
        // If that thread leads, it looks at the queue after it has released the lock.
        self.flusher.nominate().flatten().into_iter().for_each(Waker::wake);
    }

    /// Reads the machine, at the same time as other readers. Returns `None` if the machine has
    /// panicked, or if `read` returns it.
    pub fn read<T>(&self, read: impl FnOnce(&M) -> Option<T>) -> Option<T> {
        let inner = self.inner.read();
        let value = if inner.is_running { None } else { read(&inner.machine) };
        drop(inner);
        if let Some(inner) = self.enter_if_queued() {
            self.run_and_leave(inner);
        }
        value
    }

    /// Runs the machine without a request, because time has passed, and then calls `then`. Returns
    /// `None` if the machine has panicked.
    pub fn run<T>(&self, then: impl FnOnce(&mut M) -> T) -> Option<T> {
        let mut inner = self.inner.write();
        let value = inner.run(&self.queued).then(|| then(&mut inner.machine));
        self.leave(inner);
        value
    }

    /// Does the same as [`GroupCommit::run`], unless another thread uses the machine.
    pub fn try_run<T>(&self, then: impl FnOnce(&mut M) -> T) -> Option<T> {
        let mut inner = self.inner.try_write()?;
        let value = inner.run(&self.queued).then(|| then(&mut inner.machine));
        self.leave(inner);
        value
    }

    /// Ends all calls with [`Machine::broken`], because a thread that they rely on has panicked.
    pub fn fail(&self) {
        let mut inner = self.inner.write();
        inner.is_running = true;
        self.run_and_leave(inner);
    }

    /// Flushes for futures, and runs what other threads leave, until [`GroupCommit::close`]. One
    /// thread runs this.
    pub fn flush_until_closed(&self) {
        while let Event::Nominated = wait_for(|cx| self.flusher.poll(cx)) {
            self.lead_nominated(&self.flusher);
        }
    }

    /// Ends [`GroupCommit::flush_until_closed`].
    pub fn close(&self) {
        self.flusher.complete(()).into_iter().for_each(Waker::wake);
    }

    fn queue(&self, request: M::Request, call: &Arc<Call<M::Reply>>, blocks: bool) {
        self.queued.push(Queued { request, call: call.clone(), blocks });
        fence(Ordering::SeqCst);
    }

    /// Takes the lock. Returns `None` if another thread holds it, which then runs what was queued
    /// before this call.
    fn try_enter(&self) -> Option<Guard<'_, M>> {
        // Readers and short runs release the lock soon. Taking it here saves a switch of threads.
        for _ in 1..LOCK_TRIES {
            if let Some(inner) = self.inner.try_write() {
                return Some(inner);
            }
            spin_loop();
        }
        enter(&self.inner)
    }

    /// Takes the lock if requests are queued. Every thread calls this after it has released the
    /// lock.
    fn enter_if_queued(&self) -> Option<Guard<'_, M>> {
        fence(Ordering::SeqCst);
        if self.queued.is_empty() { None } else { enter(&self.inner) }
    }

    fn lead_nominated<R>(&self, call: &Call<R>) {
        let mut inner = self.inner.write();
        inner.is_nominated = false;
        self.lead(inner, call);
    }

    /// Runs the machine, and flushes until `call` has its reply or another thread flushes.
    fn lead<'a, R>(&'a self, mut inner: Guard<'a, M>, call: &Call<R>) {
        if call.begin_to_lead() {
            inner.is_nominated = false;
        }
        inner.run(&self.queued);
        let mut has_woken = false;
        while !call.has_reply() {
            if !inner.wakes.is_empty() && !has_woken {
                // Not while a flush has begun: the code that a future runs may wait for it.
                has_woken = true;
                release_and_wake(inner);
                inner = self.inner.write();
                inner.run(&self.queued);
                continue;
            }
            let Some(mut flush) = inner.begin_flush() else { break };
            has_woken = false;
            self.release_to_flush(inner);
            M::flush(&mut flush);
            inner = self.inner.write();
            inner.end_flush(flush);
            inner.run(&self.queued);
        }
        call.end_to_lead();
        self.leave(inner);
    }

    /// Releases the lock, wakes the callers that have their replies, and runs what was queued
    /// meanwhile. Wakes no future: the code that it runs may wait for this flush. Another thread
    /// does that, or this one after the flush if there is no other.
    fn release_to_flush<'a>(&'a self, mut inner: Guard<'a, M>) {
        for round in 1.. {
            let hands_over = round >= MAX_ROUNDS || !inner.wakes.is_empty();
            let is_handed_over = hands_over && inner.nominate(&self.flusher);
            let unparks = mem::take(&mut inner.unparks);
            drop(inner);
            unparks.into_iter().for_each(Waker::wake);
            if is_handed_over || round >= MAX_ROUNDS {
                // The nominated thread runs what is queued now, or this one does after the flush.
                return;
            }
            let Some(queued) = self.enter_if_queued() else { return };
            inner = queued;
            inner.run(&self.queued);
        }
    }

    fn run_and_leave<'a>(&'a self, mut inner: Guard<'a, M>) {
        inner.run(&self.queued);
        self.leave(inner);
    }

    /// Releases the lock, and wakes the callers that have their replies. Makes sure that another
    /// thread flushes, if that is needed, and that requests which were queued meanwhile are run.
    fn leave<'a>(&'a self, mut inner: Guard<'a, M>) {
        for round in 1.. {
            let hands_over = round >= MAX_ROUNDS && !inner.is_running;
            let is_handed_over =
                (hands_over || inner.needs_flusher()) && inner.nominate(&self.flusher);
            release_and_wake(inner);
            if hands_over && is_handed_over {
                // The nominated thread runs what is queued now.
                return;
            }
            let Some(queued) = self.enter_if_queued() else { return };
            inner = queued;
            inner.run(&self.queued);
        }
    }
}

/// Releases the lock, and wakes the callers that have their replies.
fn release_and_wake<M: Machine>(mut inner: Guard<'_, M>) {
    let (unparks, wakes) = (mem::take(&mut inner.unparks), mem::take(&mut inner.wakes));
    drop(inner);
    unparks.into_iter().for_each(Waker::wake);
    for waker in wakes {
        // An executor that has ended may panic here. That must not keep the others asleep.
        let _ = panic::catch_unwind(AssertUnwindSafe(|| waker.wake()));
    }
}

impl<M: Machine> Inner<M> {
    /// Runs the machine for all queued requests. Returns false if it has panicked.
    fn run(&mut self, queued: &SegQueue<Queued<M>>) -> bool {
        let has_panicked = mem::replace(&mut self.is_running, true);
        while let Some(Queued { request, call, blocks }) = queued.pop() {
            let id = self.next_id;
            self.next_id += 1;
            self.calls.insert(id, call);
            if has_panicked {
                continue;
            }
            if blocks {
                self.blocked.insert(id);
            }
            self.machine.start(id, request);
        }
        if has_panicked {
            self.replies = self.calls.keys().map(|id| (*id, M::broken())).collect();
            self.pass_replies();
            return false;
        }
        self.machine.run(&mut self.replies);
        self.pass_replies();
        self.is_running = false;
        true
    }

    fn pass_replies(&mut self) {
        for (id, reply) in self.replies.drain(..) {
            let call = self.calls.remove(&id).expect("each request gets one reply");
            let wakes = if self.blocked.remove(&id) { &mut self.unparks } else { &mut self.wakes };
            wakes.extend(call.complete(reply));
        }
    }

    fn begin_flush(&mut self) -> Option<M::Flush> {
        if self.is_flushing || self.is_running {
            return None;
        }
        self.is_running = true;
        let flush = self.machine.begin_flush();
        self.is_running = false;
        self.is_flushing = flush.is_some();
        flush
    }

    fn end_flush(&mut self, flush: M::Flush) {
        self.is_flushing = false;
        if !mem::replace(&mut self.is_running, true) {
            self.machine.end_flush(flush);
            self.is_running = false;
        }
    }

    /// Returns true if a flush is needed that no thread carries out.
    fn needs_flusher(&self) -> bool {
        !self.is_flushing && !self.is_running && self.machine.needs_flush()
    }

    /// Makes another thread take the lock: the caller that has waited longest, or the thread that
    /// flushes for futures. Returns false if there is none.
    fn nominate(&mut self, flusher: &Call<()>) -> bool {
        if self.is_nominated {
            return true;
        }
        let mut blocked = self.blocked.iter().filter_map(|id| self.calls.get(id));
        let nominated = blocked.find_map(|call| call.nominate()).or_else(|| flusher.nominate());
        let Some(waker) = nominated else { return false };
        self.is_nominated = true;
        // A flush takes longer than anything else, so its thread is woken first.
        self.unparks.extend(waker);
        let last = self.unparks.len().saturating_sub(1);
        if last > 0 {
            self.unparks.swap(0, last);
        }
        true
    }
}

/// What ends the wait of a caller.
enum Event<R> {
    /// The reply has come.
    Replied(R),
    /// The caller must take the lock, and flush if that is still needed.
    Nominated,
}

/// The place where a caller waits.
struct Call<R> {
    state: Mutex<CallState<R>>,
}

struct CallState<R> {
    reply: Option<R>,
    is_nominated: bool,
    /// The caller's thread runs the machine or flushes.
    leads: bool,
    waker: Option<Waker>,
}

impl<R> Default for Call<R> {
    fn default() -> Self {
        let state = CallState { reply: None, is_nominated: false, leads: false, waker: None };
        Self { state: Mutex::new(state) }
    }
}

impl<R> Call<R> {
    /// Stores the reply. Returns the waker of the caller, to be woken once the lock is released.
    fn complete(&self, reply: R) -> Option<Waker> {
        let mut state = self.state.lock();
        state.reply = Some(reply);
        state.waker.take()
    }

    /// Nominates the caller, unless it leads already. Returns its waker if it sleeps.
    fn nominate(&self) -> Option<Option<Waker>> {
        let mut state = self.state.lock();
        if state.leads {
            return None;
        }
        state.is_nominated = true;
        Some(state.waker.take())
    }

    /// Returns true if the caller was nominated.
    fn begin_to_lead(&self) -> bool {
        let mut state = self.state.lock();
        state.leads = true;
        mem::take(&mut state.is_nominated)
    }

    fn end_to_lead(&self) {
        self.state.lock().leads = false;
    }

    fn has_event(&self) -> bool {
        let state = self.state.lock();
        state.is_nominated || state.reply.is_some()
    }

    fn has_reply(&self) -> bool {
        self.state.lock().reply.is_some()
    }

    fn poll(&self, cx: &Context<'_>) -> Poll<Event<R>> {
        let mut state = self.state.lock();
        if mem::take(&mut state.is_nominated) {
            return Poll::Ready(Event::Nominated);
        }
        if let Some(reply) = state.reply.take() {
            return Poll::Ready(Event::Replied(reply));
        }
        state.waker = Some(cx.waker().clone());
        Poll::Pending
    }
}

/// The reply to a request that was submitted. Completes once.
#[must_use = "the reply may be an error"]
pub struct Submission<R> {
    call: Arc<Call<R>>,
}

impl<R> Submission<R> {
    /// Returns the reply to a request that is refused before it reaches a machine.
    pub fn ready(reply: R) -> Self {
        let call = Call::default();
        call.complete(reply);
        Self { call: Arc::new(call) }
    }
}

impl<R> Future for Submission<R> {
    type Output = R;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<R> {
        self.call.poll(cx).map(|event| match event {
            Event::Replied(reply) => reply,
            Event::Nominated => unreachable!("only threads that wait are nominated"),
        })
    }
}

impl<M: Machine> fmt::Debug for GroupCommit<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GroupCommit").finish_non_exhaustive()
    }
}

impl<R> fmt::Debug for Submission<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Submission").finish_non_exhaustive()
    }
}
