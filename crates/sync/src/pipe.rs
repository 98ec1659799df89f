//! A connection between two threads of one process, which carries bytes as a socket does.
//!
//! Each direction is two [mailboxes](mod@crate::mailbox), through which a fixed number of buffers
//! circulate:
//!
//! ```text
//!            ── filled buffers ──▶
//! PipeWriter                       PipeReader
//!            ◀── empty buffers ───
//! ```
//!
//! Invariants:
//! - Each mailbox has room for all buffers, so no side waits to pass one on. A writer without an
//!   empty buffer is pending, which bounds the memory.
//! - The reader receives all bytes in their order, and then the end of the writer.
//! - The end of the reader wakes a pending writer, and fails its write.

use std::{
    io,
    task::{Context, Poll, ready},
};

use crate::{Receiver, Sender, TrySendError, mailbox};

/// Limit on the bytes of one write.
pub const PIPE_WRITE_BYTES: usize = 64 * 1024;

/// A larger buffer is freed after its use, so an idle pipe has little memory.
const KEPT_BYTES: usize = 4 * 1024;

/// One end of a pipe.
#[derive(Debug)]
pub struct Pipe {
    /// Receives what the other end writes.
    pub reader: PipeReader,
    /// Sends to the other end.
    pub writer: PipeWriter,
}

/// Creates both ends of a pipe. Each direction holds up to `unread_writes` writes.
///
/// ```
/// use std::task::{Context, Poll, Waker};
///
/// let (mut ours, mut theirs) = palisade_sync::pipe(1);
/// let cx = &mut Context::from_waker(Waker::noop());
/// assert!(matches!(ours.writer.poll_write(cx, b"one"), Poll::Ready(Ok(3))));
/// assert!(ours.writer.poll_write(cx, b"two").is_pending());
///
/// assert_eq!(theirs.reader.poll_unread(cx), Poll::Ready(&b"one"[..]));
/// theirs.reader.consume(3);
/// assert!(ours.writer.poll_write(cx, b"two").is_ready());
/// ```
///
/// # Panics
///
/// If `unread_writes` is zero.
pub fn pipe(unread_writes: usize) -> (Pipe, Pipe) {
    let (our_writer, their_reader) = direction(unread_writes);
    let (their_writer, our_reader) = direction(unread_writes);
    let ours = Pipe { reader: our_reader, writer: our_writer };
    (ours, Pipe { reader: their_reader, writer: their_writer })
}

fn direction(buffers: usize) -> (PipeWriter, PipeReader) {
    let (to_reader, filled) = mailbox(buffers);
    let (to_writer, empty) = mailbox(buffers);
    for _ in 0..buffers {
        to_writer.try_send(Vec::new()).expect("a new mailbox has room");
    }
    let reader = PipeReader { filled, to_writer, buffer: Vec::new(), read_bytes: 0 };
    (PipeWriter { empty, to_reader }, reader)
}

/// The sending side of a pipe. Its drop ends the stream.
#[derive(Debug)]
pub struct PipeWriter {
    empty: Receiver<Vec<u8>>,
    to_reader: Sender<Vec<u8>>,
}

impl PipeWriter {
    /// Writes up to [`PIPE_WRITE_BYTES`] of `bytes`, and returns their number.
    ///
    /// # Errors
    ///
    /// [`io::ErrorKind::BrokenPipe`] once the reader was dropped.
    pub fn poll_write(&mut self, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let bytes = &bytes[..bytes.len().min(PIPE_WRITE_BYTES)];
        if bytes.is_empty() {
            return Poll::Ready(Ok(0));
        }
        let mut buffer = ready!(self.empty.poll_recv(cx)).ok_or(io::ErrorKind::BrokenPipe)?;
        buffer.extend_from_slice(bytes);
        let is_sent = pass_on(buffer, &self.to_reader);
        Poll::Ready(if is_sent { Ok(bytes.len()) } else { Err(io::ErrorKind::BrokenPipe.into()) })
    }
}

/// The receiving side of a pipe.
#[derive(Debug)]
pub struct PipeReader {
    filled: Receiver<Vec<u8>>,
    to_writer: Sender<Vec<u8>>,
    /// The write that is being read. Empty if there is none.
    buffer: Vec<u8>,
    read_bytes: usize,
}

impl PipeReader {
    /// Returns the rest of the oldest write, or no bytes at the end of the stream. They stay in the
    /// pipe until they are [consumed](Self::consume).
    pub fn poll_unread(&mut self, cx: &mut Context<'_>) -> Poll<&[u8]> {
        if self.buffer.is_empty() {
            self.buffer = ready!(self.filled.poll_recv(cx)).unwrap_or_default();
        }
        Poll::Ready(&self.buffer[self.read_bytes..])
    }

    /// Removes the first of the bytes that [`Self::poll_unread`] has returned.
    ///
    /// # Panics
    ///
    /// If there are fewer.
    pub fn consume(&mut self, bytes: usize) {
        self.read_bytes += bytes;
        assert!(self.read_bytes <= self.buffer.len(), "these bytes have not arrived");
        if bytes > 0 && self.read_bytes == self.buffer.len() {
            let mut buffer = std::mem::take(&mut self.buffer);
            self.read_bytes = 0;
            buffer.clear();
            let kept = if buffer.capacity() > KEPT_BYTES { Vec::new() } else { buffer };
            // A writer that has ended needs no buffer.
            pass_on(kept, &self.to_writer);
        }
    }
}

/// Returns false if the other side has ended.
fn pass_on(buffer: Vec<u8>, to: &Sender<Vec<u8>>) -> bool {
    match to.try_send(buffer) {
        Ok(()) => true,
        Err(TrySendError::Closed(_)) => false,
        Err(TrySendError::Full(_)) => unreachable!("a mailbox has room for all buffers"),
    }
}
