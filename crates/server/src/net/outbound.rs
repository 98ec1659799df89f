//! The sending side of a connection. Frames collect in buffers, and one task writes them out.
//!
//! Each write is a system call, so the frames of a turn are written together. A partial write
//! followed by other bytes would corrupt the stream, so a connection is closed when a write fails.
//!
//! Heartbeats do not wait behind bulk data: urgent frames are written before all others that have
//! not been passed to the kernel.

use std::{
    cell::{Cell, RefCell},
    collections::VecDeque,
    rc::Rc,
};

use bytes::BytesMut;
use palisade_base::Signal;
use palisade_wire::{ClusterVersion, FrameKind, OpenFrame};

use crate::{quota::Charge, reactor::Writer};

/// Limit on the queued bytes of a slow receiver. Further frames are refused.
const MAX_QUEUED_BYTES: usize = 64 * 1024 * 1024;

/// Limit on the queued bytes of all connections that share a [`QueuedBytes`]. Beyond it, frames are
/// refused on connections that have more than [`FAIR_BYTES`] queued.
const MAX_SHARED_BYTES: usize = 256 * 1024 * 1024;
const FAIR_BYTES: usize = 64 * 1024;

/// Limit on the queued bytes of urgent frames.
const MAX_URGENT_BYTES: usize = 1024 * 1024;

/// Bytes of frames that are written at once, about. A longer frame is written alone.
const WRITE_BYTES: usize = 128 * 1024;

/// Capacity of a buffer that is kept for the next frames, at most.
const KEPT_BYTES: usize = 1024 * 1024;

/// The bytes that are queued on several connections together.
pub(crate) type QueuedBytes = Rc<Cell<usize>>;

/// The frames to be sent on a connection.
#[derive(Debug, Default)]
pub(crate) struct Outbound {
    urgent: RefCell<BytesMut>,
    /// Whole frames, in buffers of about [`WRITE_BYTES`].
    frames: RefCell<VecDeque<BytesMut>>,
    /// At the end of the last buffer of `frames`.
    open: RefCell<OpenFrame>,
    /// An empty buffer, kept for its capacity.
    spare: RefCell<BytesMut>,
    queued_bytes: Cell<usize>,
    shared_bytes: QueuedBytes,
    /// Bytes that have left the queue, and are being sent.
    sending_bytes: Cell<usize>,
    /// The queued bytes and those being sent, in the quota of a client.
    charge: Option<Charge>,
    filled: Signal,
    closing: Signal,
    closed: Cell<bool>,
    /// True once no other connection is to be opened.
    has_ended: Cell<bool>,
    /// The version of the last connection to a peer.
    version: Cell<Option<ClusterVersion>>,
}

impl Outbound {
    pub(crate) fn new(shared_bytes: QueuedBytes, charge: Charge) -> Rc<Self> {
        let mut outbound = Self::default();
        (outbound.shared_bytes, outbound.charge) = (shared_bytes, Some(charge));
        Rc::new(outbound)
    }

    /// Returns the queue of a connection that is not open yet. It refuses frames until
    /// [`Outbound::reopen`].
    pub(crate) fn unconnected() -> Rc<Self> {
        let outbound = Self::default();
        outbound.closed.set(true);
        Rc::new(outbound)
    }

    /// Adds frames, which are sent after [`Outbound::send`]. Returns false if they were refused.
    pub(crate) fn push(&self, write: impl FnOnce(&mut BytesMut)) -> bool {
        self.close_frame();
        self.append(write)
    }

    /// Like [`Outbound::push`], for a message that may share its frame with the next ones.
    pub(crate) fn push_message(&self, kind: FrameKind, encode: impl Fn(&mut BytesMut)) -> bool {
        self.append(|out| {
            let mut open = self.open.borrow_mut();
            open.push(out, kind, encode);
            // The next message begins another buffer after a full one.
            if self.version() < ClusterVersion::SHARED_FRAMES || out.len() >= WRITE_BYTES {
                open.close(out);
            }
        })
    }

    fn close_frame(&self) {
        if let Some(last) = self.frames.borrow_mut().back_mut() {
            self.open.borrow_mut().close(last);
        }
    }

    fn append(&self, write: impl FnOnce(&mut BytesMut)) -> bool {
        if self.refuses() {
            return false;
        }
        let mut frames = self.frames.borrow_mut();
        if frames.back().is_none_or(|last| last.len() >= WRITE_BYTES) {
            frames.push_back(self.spare.take());
        }
        let last = frames.back_mut().expect("one was added just now");
        self.add(last, write);
        true
    }

    /// Adds a frame that is sent before the others. Returns false if it was refused: urgent frames
    /// have a limit of their own, so that a full queue does not hold back heartbeats.
    pub(crate) fn push_urgent(&self, write: impl FnOnce(&mut BytesMut)) -> bool {
        let accepts = !self.closed.get() && self.urgent.borrow().len() <= MAX_URGENT_BYTES;
        if accepts {
            self.add(&mut self.urgent.borrow_mut(), write);
        }
        accepts
    }

    /// Starts sending the queued frames.
    pub(crate) fn send(&self) {
        self.filled.raise();
    }

    pub(crate) fn close(&self) {
        self.closed.set(true);
        self.filled.raise();
        self.closing.raise();
    }

    /// Closes the connection once all frames are sent, and opens no other.
    pub(crate) fn end(&self) {
        self.has_ended.set(true);
        self.filled.raise();
    }

    /// Closes the queue of a connection that no task writes any more, and frees its memory.
    pub(crate) fn discard(&self) {
        self.close();
        self.sending_bytes.set(0);
        self.spare.take();
        self.drop_queued();
    }

    /// Returns true if no other connection is to be opened.
    pub(crate) fn has_ended(&self) -> bool {
        self.has_ended.get()
    }

    /// Starts on a new connection, with a first frame. Drops the queued frames, because parts of
    /// them may have been sent.
    pub(crate) fn reopen(&self, version: ClusterVersion, hello: impl FnOnce(&mut BytesMut)) {
        self.version.set(Some(version));
        self.sending_bytes.set(0);
        self.drop_queued();
        self.add(&mut self.urgent.borrow_mut(), hello);
        self.closed.set(false);
        self.filled.raise();
    }

    /// Returns true while there is no connection.
    pub(crate) fn is_closed(&self) -> bool {
        self.closed.get()
    }

    /// Sets the version of the connection of a client.
    pub(crate) fn set_version(&self, version: ClusterVersion) {
        self.version.set(Some(version));
    }

    /// Returns the version of the connection. Without one, all frames are refused.
    pub(crate) fn version(&self) -> ClusterVersion {
        self.version.get().unwrap_or(ClusterVersion::OLDEST)
    }

    pub(crate) fn queued_bytes(&self) -> usize {
        self.queued_bytes.get()
    }

    /// Returns the bytes that are queued or being sent.
    pub(crate) fn unsent_bytes(&self) -> usize {
        self.queued_bytes.get() + self.sending_bytes.get()
    }

    /// Returns true if so much is queued that heartbeats may be late.
    pub(crate) fn is_busy(&self) -> bool {
        !self.closed.get() && self.queued_bytes.get() > WRITE_BYTES
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.unsent_bytes() == 0
    }

    /// Waits until this side closes the connection.
    pub(crate) async fn wait_closed(&self) {
        while !self.closed.get() {
            self.closing.wait().await;
        }
    }

    /// Sends queued frames, until the connection is closed or fails.
    pub(crate) async fn drain_into(&self, writer: &mut Writer) {
        loop {
            self.filled.wait().await;
            if self.closed.get() {
                return;
            }
            while let Some(frames) = self.take() {
                let (sent, mut frames) = writer.write_all(frames).await;
                if sent.is_err() {
                    return self.close();
                }
                self.sending_bytes.set(0);
                self.count(self.queued_bytes.get());
                frames.clear();
                // No quota counts the spare buffer.
                let is_limited = self.charge.as_ref().is_some_and(Charge::is_limited);
                let kept_bytes = if is_limited { FAIR_BYTES } else { KEPT_BYTES };
                if frames.capacity() <= kept_bytes {
                    self.spare.replace(frames);
                }
            }
            if self.has_ended.get() {
                return self.close();
            }
        }
    }

    /// Takes the frames that are written next.
    fn take(&self) -> Option<BytesMut> {
        self.close_frame();
        let urgent = self.urgent.take();
        let next = if urgent.is_empty() { self.frames.borrow_mut().pop_front()? } else { urgent };
        self.sending_bytes.set(next.len());
        self.count(self.queued_bytes.get() - next.len());
        Some(next)
    }

    fn add(&self, to: &mut BytesMut, write: impl FnOnce(&mut BytesMut)) {
        let before = to.len();
        write(to);
        self.count(self.queued_bytes.get() + to.len() - before);
    }

    /// Returns true if a large value leaves room for the frames after it.
    pub(crate) fn has_room_for(&self, value_bytes: usize) -> bool {
        self.queued_bytes.get() + value_bytes <= MAX_QUEUED_BYTES / 4 * 3
            && self.shared_bytes.get() + value_bytes <= MAX_SHARED_BYTES / 4 * 3
    }

    fn refuses(&self) -> bool {
        self.closed.get() || self.is_overfull()
    }

    /// Returns true if so much is queued that frames are refused.
    pub(crate) fn is_overfull(&self) -> bool {
        let queued = self.queued_bytes.get();
        queued > MAX_QUEUED_BYTES
            || (queued > FAIR_BYTES && self.shared_bytes.get() > MAX_SHARED_BYTES)
    }

    fn drop_queued(&self) {
        self.urgent.borrow_mut().clear();
        self.frames.borrow_mut().clear();
        self.open.take();
        self.count(0);
    }

    fn count(&self, queued_bytes: usize) {
        let before = self.queued_bytes.replace(queued_bytes);
        self.shared_bytes.set(self.shared_bytes.get() + queued_bytes - before);
        if let Some(charge) = &self.charge {
            charge.set(self.unsent_bytes());
        }
    }
}

impl Drop for Outbound {
    fn drop(&mut self) {
        self.drop_queued();
    }
}

#[cfg(test)]
mod tests {
    use bytes::BufMut;
    use palisade_wire::{FrameDecoder, write_frame};

    use super::*;
    use crate::quota::{Quota, Usage};

    fn queue(shared: QueuedBytes) -> Rc<Outbound> {
        Outbound::new(shared, Quota::default().charge(Usage::Answer, 0))
    }

    fn write(byte: u8, bytes: usize) -> impl Fn(&mut BytesMut) {
        move |out| out.put_bytes(byte, bytes)
    }

    /// Returns the first byte and the length of each piece that is taken.
    fn take_all(outbound: &Outbound) -> Vec<(u8, usize)> {
        std::iter::from_fn(|| outbound.take()).map(|frames| (frames[0], frames.len())).collect()
    }

    #[test]
    fn urgent_frames_precede_others_and_frames_stay_whole() {
        let outbound = queue(QueuedBytes::default());
        assert!(outbound.push(write(1, WRITE_BYTES - 1)) && outbound.push(write(1, 9)));
        assert!(outbound.push(write(2, 9)));
        assert!(outbound.push_urgent(write(3, 9)));
        assert_eq!(take_all(&outbound), [(3, 9), (1, WRITE_BYTES + 8), (2, 9)]);
        assert_eq!(outbound.queued_bytes(), 0);
    }

    #[test]
    fn messages_share_frames_that_are_whole_in_each_piece() {
        let old = ClusterVersion::RECORDED_VERSIONS;
        for (version, expected_frames) in [(old, 301), (ClusterVersion::SHARED_FRAMES, 20)] {
            let outbound = queue(QueuedBytes::default());
            assert!(outbound.push_message(FrameKind::Response, write(1, 9)));
            outbound.reopen(version, |_| {});
            (0..300)
                .for_each(|_| assert!(outbound.push_message(FrameKind::Response, write(1, 1000))));
            assert!(outbound.push(|out| write_frame(out, FrameKind::Refusal, write(2, 9))));
            let mut sizes = Vec::new();
            while let Some(piece) = outbound.take() {
                let mut decoder = FrameDecoder::default();
                *decoder.buffer() = piece;
                sizes.extend(std::iter::from_fn(|| {
                    Some(decoder.next_frame().unwrap()?.payload.len())
                }));
                assert!(decoder.buffer().is_empty());
            }
            assert_eq!((sizes.len(), sizes.iter().sum()), (expected_frames, 300_009));
        }
    }

    #[test]
    fn queues_are_limited_each_and_together() {
        let shared = QueuedBytes::default();
        let full = queue(shared.clone());
        while full.push(write(0, 1 << 20)) {}
        assert_eq!(shared.get(), MAX_QUEUED_BYTES + (1 << 20));
        let others: Vec<_> = (0..3).map(|_| queue(shared.clone())).collect();
        for other in &others {
            while other.push(write(0, 1 << 20)) {}
        }
        assert!(shared.get() > MAX_SHARED_BYTES);
        let modest = queue(shared.clone());
        assert!(modest.push(write(0, FAIR_BYTES)) && modest.push(write(0, 1)));
        assert!(!modest.push(write(0, 1)));
        drop((full, others));
        assert!(modest.push(write(0, 1)));
        modest.reopen(ClusterVersion::NEWEST, write(0, 5));
        assert_eq!(shared.get(), 5);
    }
}
