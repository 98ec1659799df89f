//! Several requests, responses or messages of a peer in one frame.
//!
//! A frame has a fixed cost for its header and its checksum. So between programs of version 21 and
//! later, the messages that are sent together share a frame. They follow each other in its payload
//! without a separator: a frame with one message is the same as in earlier versions.
//!
//! Invariant: a payload with several messages has at most [`MAX_SHARED_BYTES`].
//!
//! ```
//! use palisade_wire::{Encode, FrameDecoder, FrameKind, Messages, OpenFrame, Operation, Request};
//!
//! let (mut decoder, mut frame) = (FrameDecoder::default(), OpenFrame::default());
//! let requests = [1, 2].map(|id| Request::new(id, Operation::Status));
//! for request in &requests {
//!     frame.push(decoder.buffer(), FrameKind::Request, |out| request.encode(out));
//! }
//! frame.close(decoder.buffer());
//! let mut messages = Messages::of(decoder.next_frame()?.expect("it is whole"));
//! assert_eq!([messages.take::<Request>()?, messages.take()?], requests);
//! assert!(messages.have_ended());
//! # Ok::<(), palisade_wire::WireError>(())
//! ```

use std::mem;

use bytes::{Bytes, BytesMut};

use crate::{
    Decode, FRAME_HEADER_BYTES, Frame, FrameKind, Reader, WireError, decode_exact,
    frame::{begin_frame, end_frame},
};

/// Limit on a payload with several messages, in bytes. A receiver needs no quota for so few.
const MAX_SHARED_BYTES: usize = 48 * 1024;

/// A frame is closed once its payload has this many bytes, so that most messages fit behind it.
const FULL_BYTES: usize = MAX_SHARED_BYTES / 3;

/// The last frame of a buffer, while it takes further messages. The buffer must get no other bytes,
/// and must not be sent, until the frame is closed.
#[derive(Debug, Default)]
pub struct OpenFrame {
    /// Where the frame begins, and its kind. `None` if it is closed.
    header: Option<(usize, FrameKind)>,
}

impl OpenFrame {
    /// Appends a message to the frame, or to a new one. May call `encode` twice.
    ///
    /// # Panics
    ///
    /// If the open frame has another kind, and as [`write_frame`](crate::write_frame).
    #[inline]
    pub fn push(&mut self, out: &mut BytesMut, kind: FrameKind, encode: impl Fn(&mut BytesMut)) {
        loop {
            let (is_first, message_at) = (self.header.is_none(), out.len());
            let (start, open_kind) = *self.header.get_or_insert_with(|| (begin_frame(out), kind));
            assert!(open_kind == kind, "a frame has messages of two kinds");
            encode(out);
            let payload_bytes = out.len() - start - FRAME_HEADER_BYTES;
            if is_first || payload_bytes <= MAX_SHARED_BYTES {
                if payload_bytes >= FULL_BYTES {
                    self.close(out);
                }
                return;
            }
            out.truncate(message_at);
            self.close(out);
        }
    }

    /// Completes the frame, if one is open.
    #[inline]
    pub fn close(&mut self, out: &mut BytesMut) {
        if let Some((start, kind)) = self.header.take() {
            end_frame(out, start, kind);
        }
    }
}

/// The messages of a frame that were not taken yet. A frame has at least one.
#[derive(Debug)]
pub struct Messages {
    reader: Reader,
    may_have_several: bool,
    is_first: bool,
}

impl Messages {
    /// Returns all messages of a frame.
    #[inline]
    pub fn of(frame: Frame) -> Self {
        let may_have_several = frame.payload.len() <= MAX_SHARED_BYTES;
        Self { reader: Reader::new(frame.payload), may_have_several, is_first: true }
    }

    /// Returns true if a message was taken, and no byte is left.
    #[inline]
    pub fn have_ended(&self) -> bool {
        !self.is_first && self.remaining() == 0
    }

    /// Returns the size of the remaining messages, in bytes.
    #[inline]
    pub fn remaining(&self) -> usize {
        self.reader.remaining()
    }

    /// Decodes the next message.
    ///
    /// # Errors
    ///
    /// [`WireError`] if no valid message follows, or if a long frame has bytes after its first.
    #[inline(always)]
    pub fn take<T: Decode>(&mut self) -> Result<T, WireError> {
        self.is_first = false;
        if self.may_have_several {
            return T::decode(&mut self.reader);
        }
        // This releases the frame, which would otherwise outlive its message.
        decode_exact(mem::replace(&mut self.reader, Reader::new(Bytes::new())).rest())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Encode, FrameDecoder, MAX_FRAME_BYTES, write_frame};

    /// Sends messages of these sizes, and returns the sizes of those in each frame.
    fn frames_of(sizes: &[usize]) -> Vec<Vec<usize>> {
        let (mut decoder, mut open) = (FrameDecoder::default(), OpenFrame::default());
        for bytes in sizes {
            open.push(decoder.buffer(), FrameKind::Request, |out| vec![7; bytes - 4].encode(out));
        }
        open.close(decoder.buffer());
        let sizes_in = |frame| {
            let mut messages = Messages::of(frame);
            let next = || (!messages.have_ended()).then(|| messages.take::<Bytes>().unwrap());
            std::iter::from_fn(next).map(|message| message.len() + 4).collect()
        };
        std::iter::from_fn(|| decoder.next_frame().unwrap()).map(sizes_in).collect()
    }

    #[test]
    fn frame_ends_once_it_is_full_or_before_it_is_too_long() {
        assert!(frames_of(&[]).is_empty());
        assert_eq!(frames_of(&[FULL_BYTES - 5, 4, 4, 4]), [vec![FULL_BYTES - 5, 4, 4], vec![4]]);
        assert_eq!(frames_of(&[4, MAX_SHARED_BYTES - 4]), [[4, MAX_SHARED_BYTES - 4]]);
        for large in [MAX_SHARED_BYTES - 3, MAX_FRAME_BYTES] {
            assert_eq!(frames_of(&[4, large, 4]), [[4], [large], [4]]);
        }
    }

    #[test]
    fn frame_with_one_message_is_that_of_earlier_versions() {
        let (mut single, mut shared) = (BytesMut::new(), BytesMut::new());
        write_frame(&mut single, FrameKind::Response, |out| b"answer".encode(out));
        let mut open = OpenFrame::default();
        open.push(&mut shared, FrameKind::Response, |out| b"answer".encode(out));
        open.close(&mut shared);
        assert_eq!(shared, single);
    }

    #[test]
    fn long_frame_with_several_messages_is_refused() {
        let payload = vec![0; MAX_SHARED_BYTES + 4].into();
        let taken = Messages::of(Frame { kind: FrameKind::Request, payload }).take::<Bytes>();
        assert_eq!(taken, Err(WireError::TrailingBytes(MAX_SHARED_BYTES)));
    }
}
