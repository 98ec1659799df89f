//! The ring: starts operations, and owns what the kernel uses until they complete.

use std::{
    ffi::CString,
    fmt, io,
    mem::{self, ManuallyDrop},
    ops::Range,
    os::fd::{AsRawFd, FromRawFd, OwnedFd},
    ptr,
    rc::Rc,
    task::{Context, Poll, Waker},
    time::{Duration, Instant},
};

use bytes::BytesMut;
use io_uring::{
    IoUring, Probe, cqueue, opcode, squeue,
    types::{CancelBuilder, Fd, FsyncFlags, SubmitArgs, Timespec},
};
use slab::Slab;
use socket2::SockAddr;

use crate::{
    inflow::{Inflow, UnreadBytes},
    pages::Pages,
    receive_buffers::{RECEIVE_GROUP, ReceiveBuffers},
};

/// Entries of the submission queue. More are submitted in several system calls.
const SUBMISSIONS: u32 = 1024;

/// Entries of the completion queue. The kernel keeps more until there is room.
const COMPLETIONS: u32 = 8192;

/// Received bytes that may wait for the readers of all sockets. Beyond this, a socket fills one
/// buffer for each read, and the kernel keeps the rest.
pub(crate) const MAX_UNREAD_BYTES: usize = 16 << 20;

/// Since Linux 6.13, an entry into the kernel completes about 20 operations, and no flag shows that
/// more are left. After this many, the ring asks again.
const MANY_COMPLETED: usize = 16;

/// Marks completions that no operation waits for.
const IGNORED: u64 = u64::MAX;

/// Marks interrupts by other threads.
const INTERRUPT: u64 = u64::MAX - 1;

/// Limit on the time until all operations have ended when the ring is closed, and the time after
/// which they are cancelled again.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
const CANCEL_AGAIN: Duration = Duration::from_millis(10);

/// An operation, with all memory and files that the kernel uses for it.
#[derive(Debug)]
pub(crate) enum Operation {
    Accept {
        listener: Rc<OwnedFd>,
    },
    Connect {
        socket: Rc<OwnedFd>,
        address: Box<SockAddr>,
    },
    /// Sends the bytes from an offset on.
    Send {
        socket: Rc<OwnedFd>,
        bytes: BytesMut,
        from: usize,
    },
    /// Opens an existing file with flags of open(2).
    Open {
        path: CString,
        flags: i32,
    },
    /// Fills pages from a position in bytes.
    Read {
        file: Rc<OwnedFd>,
        pages: Pages,
        position: u64,
    },
    /// Writes pages at a position, both in bytes.
    Write {
        file: Rc<OwnedFd>,
        pages: Pages,
        position: u64,
    },
    /// Makes a range of a file's data durable, in bytes.
    SyncData {
        file: Rc<OwnedFd>,
        range: Range<u64>,
    },
    Close {
        file: ManuallyDrop<OwnedFd>,
    },
}

/// What happens when an operation completes.
#[derive(Debug)]
enum Slot {
    /// A task waits for the result.
    Started(Operation, Option<Waker>),
    /// The result waits for its task.
    Completed(Operation, i32),
    /// The task has dropped its future.
    Abandoned(Operation),
    /// Received bytes go to a socket's reader, for as long as the socket is open.
    Receives(Rc<Inflow>),
    /// Takes the place of a slot that is being changed.
    Changing,
}

pub(crate) struct Ring {
    io: IoUring,
    slots: Slab<Slot>,
    receive_buffers: ReceiveBuffers,
    unread_bytes: UnreadBytes,
    /// False from when too many bytes are unread until half of them were read.
    receives_ahead: bool,
    /// True if the kernel may have held back completions: see [`MANY_COMPLETED`].
    may_have_more: bool,
    interrupt: OwnedFd,
    /// How often this thread has entered the kernel for the ring.
    entries: u64,
}

impl Operation {
    /// Returns the submission. It points to memory that `self` owns on the heap, so `self` may
    /// move.
    fn entry(&mut self) -> squeue::Entry {
        let fd = |file: &OwnedFd| Fd(file.as_raw_fd());
        match self {
            Self::Accept { listener } => {
                opcode::Accept::new(fd(listener), ptr::null_mut(), ptr::null_mut())
                    .flags(libc::SOCK_CLOEXEC)
                    .build()
            }
            Self::Connect { socket, address } => {
                opcode::Connect::new(fd(socket), address.as_ptr().cast(), address.len()).build()
            }
            Self::Send { socket, bytes, from } => {
                let bytes = &bytes[*from..];
                let len = u32::try_from(bytes.len()).unwrap_or(u32::MAX);
                opcode::Send::new(fd(socket), bytes.as_ptr(), len)
                    .flags(libc::MSG_NOSIGNAL | libc::MSG_WAITALL)
                    .build()
            }
            Self::Open { path, flags } => {
                opcode::OpenAt::new(Fd(libc::AT_FDCWD), path.as_ptr()).flags(*flags).build()
            }
            Self::Read { file, pages, position } => {
                let bytes = pages.as_mut_bytes();
                let len = u32::try_from(bytes.len()).expect("a read is shorter than 4 GiB");
                opcode::Read::new(fd(file), bytes.as_mut_ptr(), len).offset(*position).build()
            }
            Self::Write { file, pages, position } => {
                let bytes = pages.as_bytes();
                let len = u32::try_from(bytes.len()).expect("a write is shorter than 4 GiB");
                opcode::Write::new(fd(file), bytes.as_ptr(), len).offset(*position).build()
            }
            Self::SyncData { file, range } => {
                let whole_file = opcode::Fsync::new(fd(file)).flags(FsyncFlags::DATASYNC);
                // The kernel includes the byte at the offset plus the length.
                match u32::try_from(range.end - range.start - 1) {
                    Ok(len) => whole_file.offset(range.start).len(len).build(),
                    Err(_) => whole_file.build(),
                }
            }
            Self::Close { file } => opcode::Close::new(fd(file)).build(),
        }
    }

    /// Closes the file that an abandoned operation has opened.
    fn discard(self, result: i32) {
        if matches!(self, Self::Accept { .. } | Self::Open { .. }) && result >= 0 {
            drop(new_file(result));
        }
    }
}

/// Takes the file that an operation has opened.
#[expect(unsafe_code, reason = "a completion carries a file as a number")]
pub(crate) fn new_file(result: i32) -> OwnedFd {
    // SAFETY: the kernel opened the file for this operation, and each result is used once.
    unsafe { OwnedFd::from_raw_fd(result) }
}

/// Returns the result of an operation, as a system call would.
pub(crate) fn check(result: i32) -> io::Result<usize> {
    usize::try_from(result).map_err(|_| io::Error::from_raw_os_error(-result))
}

/// Makes each of the three system calls of io_uring once, in a form that Linux 5.6 knows.
///
/// # Errors
///
/// The error of the first call that the kernel refuses.
pub fn check_io_uring() -> io::Result<()> {
    let io = IoUring::new(1)?;
    io.submitter().register_probe(&mut Probe::new())?;
    io.submit().map(drop)
}

impl Ring {
    /// Creates the ring of the current thread. Each write to the event file `interrupt` ends a
    /// wait.
    pub(crate) fn new(interrupt: OwnedFd) -> io::Result<Self> {
        let io = IoUring::builder()
            .setup_single_issuer()
            .setup_defer_taskrun()
            .setup_taskrun_flag()
            .setup_submit_all()
            .setup_cqsize(COMPLETIONS)
            .build(SUBMISSIONS)?;
        let receive_buffers = ReceiveBuffers::register(&io)?;
        let mut ring = Self {
            io,
            slots: Slab::new(),
            receive_buffers,
            unread_bytes: UnreadBytes::default(),
            receives_ahead: true,
            may_have_more: false,
            interrupt,
            entries: 0,
        };
        ring.poll_interrupts();
        Ok(ring)
    }

    pub(crate) fn entries(&self) -> u64 {
        self.entries
    }

    pub(crate) fn unread_bytes(&self) -> UnreadBytes {
        self.unread_bytes.clone()
    }

    /// Returns true if the next [`Ring::submit`] may bring completions of earlier events.
    pub(crate) fn may_have_more(&self) -> bool {
        self.may_have_more
    }

    fn poll_interrupts(&mut self) {
        let events = libc::POLLIN as u32;
        let entry = opcode::PollAdd::new(Fd(self.interrupt.as_raw_fd()), events).multi(true);
        self.push(entry.build(), INTERRUPT);
    }

    /// Starts an operation with the next submission. Returns its key.
    pub(crate) fn start(&mut self, mut operation: Operation) -> usize {
        let entry = operation.entry();
        let key = self.slots.insert(Slot::Started(operation, None));
        self.push(entry, key as u64);
        key
    }

    /// Receives from a socket until it ends, fails, or the buffers run out. Receives only once
    /// while too many bytes are unread.
    pub(crate) fn start_receiving(&mut self, inflow: &Rc<Inflow>) {
        self.receives_ahead |= self.unread_bytes.get() < MAX_UNREAD_BYTES / 2;
        let socket = Fd(inflow.socket.as_raw_fd());
        let entry = if self.receives_ahead {
            opcode::RecvMulti::new(socket, RECEIVE_GROUP).build()
        } else {
            let once = opcode::Recv::new(socket, ptr::null_mut(), 0).buf_group(RECEIVE_GROUP);
            once.build().flags(squeue::Flags::BUFFER_SELECT)
        };
        let key = self.slots.insert(Slot::Receives(inflow.clone()));
        inflow.begin(key);
        self.push(entry, key as u64);
    }

    /// Cancels the operation of [`Ring::start_receiving`] with this key.
    pub(crate) fn stop_receiving(&mut self, key: usize) {
        self.push(opcode::AsyncCancel::new(key as u64).build(), IGNORED);
    }

    /// Returns an operation and its result once it has completed.
    pub(crate) fn poll(&mut self, key: usize, cx: &Context<'_>) -> Poll<(Operation, i32)> {
        if let Slot::Started(_, waker) = &mut self.slots[key] {
            match waker {
                Some(waker) => waker.clone_from(cx.waker()),
                None => *waker = Some(cx.waker().clone()),
            }
            return Poll::Pending;
        }
        let Slot::Completed(operation, result) = self.slots.remove(key) else {
            unreachable!("only a started operation is polled");
        };
        Poll::Ready((operation, result))
    }

    /// Cancels an operation whose result is no longer of interest.
    pub(crate) fn abandon(&mut self, key: usize) {
        match mem::replace(&mut self.slots[key], Slot::Changing) {
            Slot::Completed(operation, result) => {
                self.slots.remove(key);
                operation.discard(result);
            }
            Slot::Started(operation, _) => {
                self.slots[key] = Slot::Abandoned(operation);
                self.push(opcode::AsyncCancel::new(key as u64).build(), IGNORED);
            }
            other => unreachable!("abandoned {other:?}"),
        }
    }

    /// Submits what was started, and takes in completions without waiting.
    pub(crate) fn submit(&mut self) {
        if self.may_have_more {
            return self.submit_and_wait(Some(Duration::ZERO));
        }
        let submissions = self.io.submission();
        if submissions.is_empty() && !submissions.taskrun() && !submissions.cq_overflow() {
            return;
        }
        drop(submissions);
        self.enter(|io| io.submit());
    }

    /// Submits what was started, and waits for a completion, but no longer than `timeout`.
    pub(crate) fn submit_and_wait(&mut self, timeout: Option<Duration>) {
        let Some(timeout) = timeout else { return self.enter(|io| io.submit_and_wait(1)) };
        let timeout = Timespec::from(timeout);
        let args = SubmitArgs::new().timespec(&timeout);
        self.enter(|io| io.submitter().submit_with_args(1, &args));
    }

    /// Enters the kernel.
    ///
    /// # Panics
    ///
    /// If the kernel refuses submissions for a lasting reason.
    fn enter(&mut self, call: impl FnOnce(&IoUring) -> io::Result<usize>) {
        self.entries += 1;
        match call(&self.io) {
            Ok(_) => {}
            // A timeout, a signal, or no room for completions. The caller takes these in and comes
            // back, and the kernel has kept what was not submitted.
            Err(error)
                if matches!(
                    error.raw_os_error(),
                    Some(libc::ETIME | libc::EINTR | libc::EBUSY | libc::EAGAIN)
                ) => {}
            Err(error) => panic!("the kernel refuses the ring's submissions: {error}"),
        }
    }

    #[expect(unsafe_code, reason = "the kernel uses the memory that an entry points to")]
    fn push(&mut self, entry: squeue::Entry, user_data: u64) {
        let entry = entry.user_data(user_data);
        loop {
            // SAFETY: what the entry points to belongs to the operation in its slot, which stays
            // there until the completion. See `Operation::entry`.
            if unsafe { self.io.submission().push(&entry) }.is_ok() {
                return;
            }
            self.submit();
            self.take_completions();
        }
    }

    /// Takes in all completions, and wakes their tasks.
    pub(crate) fn take_completions(&mut self) {
        let (mut operations, mut last) = (0, None);
        loop {
            // One at a time, because a completion may start another operation.
            let next = self.io.completion().next();
            let Some(completion) = next else { break };
            // A receive has one completion for each buffer.
            operations += usize::from(last != Some(completion.user_data()));
            last = Some(completion.user_data());
            match completion.user_data() {
                IGNORED => {}
                // The wait has ended, so the tasks that other threads have woken run.
                INTERRUPT if cqueue::more(completion.flags()) => {}
                INTERRUPT => self.poll_interrupts(),
                _ => self.complete(&completion),
            }
        }
        self.may_have_more = operations >= MANY_COMPLETED;
        if self.receives_ahead && self.unread_bytes.get() > MAX_UNREAD_BYTES {
            self.stop_receiving_ahead();
        }
    }

    /// Cancels all receives. Readers that wait start them again, for one buffer each.
    fn stop_receiving_ahead(&mut self) {
        self.receives_ahead = false;
        let receives = self.slots.iter().filter(|(_, slot)| matches!(slot, Slot::Receives(_)));
        let keys: Vec<_> = receives.map(|(key, _)| key).collect();
        // No task runs meanwhile, so no other operation takes one of the keys.
        keys.into_iter().for_each(|key| self.stop_receiving(key));
    }

    fn complete(&mut self, completion: &cqueue::Entry) {
        let key = usize::try_from(completion.user_data()).expect("keys are usize");
        let (result, has_more) = (completion.result(), cqueue::more(completion.flags()));
        match &mut self.slots[key] {
            Slot::Receives(inflow) => {
                let inflow = inflow.clone();
                let buffer = cqueue::buffer_select(completion.flags());
                if let Some(id) = buffer {
                    let received = usize::try_from(result).unwrap_or(0);
                    self.receive_buffers.take(id, received, |bytes| inflow.receive(bytes));
                }
                if !has_more {
                    self.slots.remove(key);
                    inflow.end(result);
                } else if inflow.begin_stop() {
                    self.stop_receiving(key);
                }
            }
            Slot::Started(..) => {
                let slot = &mut self.slots[key];
                let Slot::Started(operation, waker) = mem::replace(slot, Slot::Changing) else {
                    unreachable!("it was matched");
                };
                *slot = Slot::Completed(operation, result);
                waker.into_iter().for_each(Waker::wake);
            }
            Slot::Abandoned(_) => {
                if let Slot::Abandoned(operation) = self.slots.remove(key) {
                    operation.discard(result);
                }
            }
            Slot::Completed(..) | Slot::Changing => {
                panic!("an operation completed twice: {completion:?}");
            }
        }
    }

    /// Cancels all operations, and waits until the kernel no longer uses their memory.
    pub(crate) fn close(&mut self) {
        let deadline = Instant::now() + CLOSE_TIMEOUT;
        while self.slots.iter().any(|(_, slot)| !matches!(slot, Slot::Completed(..))) {
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                // Leaks the memory rather than free what the kernel may still use.
                mem::forget(mem::take(&mut self.slots));
                return self.receive_buffers.leak();
            }
            self.push(opcode::AsyncCancel2::new(CancelBuilder::any()).build(), IGNORED);
            self.submit_and_wait(Some(left.min(CANCEL_AGAIN)));
            self.take_completions();
        }
    }
}

impl fmt::Debug for Ring {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Ring").field("operations", &self.slots.len()).finish_non_exhaustive()
    }
}
