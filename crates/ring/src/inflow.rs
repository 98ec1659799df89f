//! Bytes that a socket has received and its reader has not read.

use std::{
    cell::{Cell, RefCell},
    mem,
    os::fd::OwnedFd,
    rc::Rc,
    task::{Context, Poll, Waker},
};

use bytes::{Buf, BytesMut};

/// Bytes that one read takes at most. If more wait for a reader that is busy, the socket receives
/// nothing until they were read.
const READ_BYTES: usize = 64 * 1024;

/// The same limit for a reader that was woken and is about to read.
const MAX_WAITING_BYTES: usize = 4 * 1024 * 1024;

/// The bytes that wait in all inflows of a ring.
pub(crate) type UnreadBytes = Rc<Cell<usize>>;

/// Bytes that a socket has received and its reader has not read.
#[derive(Debug)]
pub(crate) struct Inflow {
    pub(crate) socket: Rc<OwnedFd>,
    bytes: RefCell<BytesMut>,
    /// Includes the length of `bytes`.
    unread_bytes: UnreadBytes,
    reader: RefCell<Option<Waker>>,
    /// True if the reader was woken for bytes that it has not read yet.
    is_reader_woken: Cell<bool>,
    /// The key of the ring's operation that receives, if there is one.
    receive_key: Cell<Option<usize>>,
    /// True if that operation was cancelled.
    is_stopping: Cell<bool>,
    /// The result that ended the connection: 0 at the end of the stream, or an error.
    end: Cell<Option<i32>>,
}

impl Inflow {
    pub(crate) fn new(socket: Rc<OwnedFd>, unread_bytes: UnreadBytes) -> Rc<Self> {
        Rc::new(Self {
            socket,
            bytes: RefCell::default(),
            unread_bytes,
            reader: RefCell::default(),
            is_reader_woken: Cell::new(false),
            receive_key: Cell::new(None),
            is_stopping: Cell::new(false),
            end: Cell::new(None),
        })
    }

    /// Moves bytes that have arrived to the end of `into`. Returns their number, 0 at the end of
    /// the stream, or a negative error.
    pub(crate) fn poll_read(&self, into: &mut BytesMut, cx: &Context<'_>) -> Poll<i32> {
        let mut arrived = self.bytes.borrow_mut();
        if arrived.is_empty() {
            if let Some(result) = self.end.get() {
                return Poll::Ready(result);
            }
            *self.reader.borrow_mut() = Some(cx.waker().clone());
            return Poll::Pending;
        }
        self.is_reader_woken.set(false);
        let read = arrived.len().min(READ_BYTES);
        self.unread_bytes.update(|unread| unread - read);
        if into.is_empty() && read == arrived.len() {
            mem::swap(&mut *arrived, into);
        } else {
            into.extend_from_slice(&arrived[..read]);
            arrived.advance(read);
        }
        if arrived.is_empty() && arrived.capacity() > 2 * READ_BYTES {
            // Returns the memory of a burst.
            *arrived = BytesMut::new();
        }
        Poll::Ready(i32::try_from(read).expect("a read is short"))
    }

    /// Returns the key of the ring's operation that receives, if there is one.
    pub(crate) fn receive_key(&self) -> Option<usize> {
        self.receive_key.get()
    }

    /// Records the key of the operation that receives.
    pub(crate) fn begin(&self, key: usize) {
        self.receive_key.set(Some(key));
    }

    /// Takes in bytes that have arrived.
    pub(crate) fn receive(&self, bytes: &[u8]) {
        self.bytes.borrow_mut().extend_from_slice(bytes);
        self.unread_bytes.update(|unread| unread + bytes.len());
        self.wake();
    }

    /// Records that this operation has ended.
    pub(crate) fn end(&self, result: i32) {
        self.receive_key.set(None);
        self.is_stopping.set(false);
        // The next read receives again after these: the buffers ran out, or the reader was slow.
        if result != -libc::ENOBUFS && result != -libc::ECANCELED && result <= 0 {
            self.end.set(Some(result));
        }
        self.wake();
    }

    /// Returns true, once for each operation, if too many bytes wait: it is to be cancelled.
    pub(crate) fn begin_stop(&self) -> bool {
        let limit = if self.is_reader_woken.get() { MAX_WAITING_BYTES } else { READ_BYTES };
        self.bytes.borrow().len() > limit && !self.is_stopping.replace(true)
    }

    fn wake(&self) {
        let reader = self.reader.borrow_mut().take();
        if let Some(reader) = reader {
            self.is_reader_woken.set(true);
            reader.wake();
        }
    }
}

impl Drop for Inflow {
    fn drop(&mut self) {
        self.unread_bytes.update(|unread| unread - self.bytes.borrow().len());
    }
}
