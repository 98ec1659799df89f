//! Reads frames from a connection.

use std::time::Duration;

use futures_lite::FutureExt;
use palisade_wire::{Frame, FrameDecoder};
use tokio::sync::Semaphore;

use super::refusals::ConnectionError;
use crate::{
    quota::{Charge, Quota, Usage},
    reactor::{Reader, sleep},
};

/// Frames beyond this length need room before their rest is read, in bytes.
const LONG_FRAME_BYTES: usize = 64 * 1024;

/// Room behind a long frame, so that the last read for it does not double the buffer.
const FRAME_ROOM_BYTES: usize = 80 * 1024;

/// Room for the long frames that have arrived in part, over all clients or all peers of a shard, in
/// bytes.
const PARTIAL_BYTES: usize = 128 << 20;

/// Time limit for the arrival of a long frame, once it has room.
const LONG_FRAME_TIMEOUT: Duration = Duration::from_secs(10);

/// Bounds the memory that frames take until they are whole.
#[derive(Debug)]
pub(crate) struct PartialFrames(Semaphore);

impl Default for PartialFrames {
    fn default() -> Self {
        Self(Semaphore::new(PARTIAL_BYTES))
    }
}

impl PartialFrames {
    /// Returns the next frame of a stream, as [`read_frame`] does. The rest of a frame of more than
    /// 64 KiB is read when there is room for it, and must then arrive in time.
    pub(crate) async fn read_frame(
        &self,
        reader: &mut Reader,
        decoder: &mut FrameDecoder,
    ) -> Result<Frame, ConnectionError> {
        Ok(self.read_frame_within(&Quota::default(), reader, decoder).await?.0)
    }

    /// Like [`PartialFrames::read_frame`], but a long frame needs room in a quota first. It counts
    /// there until its charge is dropped.
    pub(crate) async fn read_frame_within(
        &self,
        quota: &Quota,
        reader: &mut Reader,
        decoder: &mut FrameDecoder,
    ) -> Result<(Frame, Option<Charge>), ConnectionError> {
        loop {
            if let Some(frame) = decoder.next_frame()? {
                return Ok((frame, None));
            }
            let bytes = decoder.partial_frame_bytes();
            if bytes > LONG_FRAME_BYTES {
                quota.wait_for_room(Usage::Frame, || true).await;
                let charge = quota.charge(Usage::Frame, bytes);
                let permits = u32::try_from(bytes).expect("the decoder has checked the length");
                let _room = self.0.acquire_many(permits).await.expect("it is never closed");
                let missing = FRAME_ROOM_BYTES + bytes - decoder.buffer().len();
                decoder.buffer().reserve(missing);
                let timeout = async {
                    sleep(LONG_FRAME_TIMEOUT).await;
                    Err(ConnectionError::TimedOut)
                };
                let frame = read_frame(reader, decoder).or(timeout).await?;
                if quota.is_limited() {
                    // Otherwise the decoder would keep the frame's memory beyond its charge.
                    *decoder.buffer() = decoder.buffer()[..].into();
                }
                return Ok((frame, Some(charge)));
            }
            read(reader, decoder).await?;
        }
    }
}

/// Returns the next frame of a stream.
///
/// # Errors
///
/// [`ConnectionError`] at the end of the stream, or if no frame can be read or decoded.
pub(crate) async fn read_frame(
    reader: &mut Reader,
    decoder: &mut FrameDecoder,
) -> Result<Frame, ConnectionError> {
    loop {
        if let Some(frame) = decoder.next_frame()? {
            return Ok(frame);
        }
        read(reader, decoder).await?;
    }
}

async fn read(reader: &mut Reader, decoder: &mut FrameDecoder) -> Result<(), ConnectionError> {
    match reader.read(decoder.buffer()).await? {
        0 => Err(ConnectionError::Closed),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use bytes::{BufMut, BytesMut};
    use futures_lite::future::zip;
    use palisade_wire::{FrameKind, write_frame};

    use super::*;
    use crate::{quota::Account, reactor::tests};

    #[test]
    fn memory_of_a_long_frame_ends_with_its_charge() {
        tests::on_each_executor(|| async {
            let (mut sender, mut receiver) = tests::connected_pair().await;
            let mut bytes = BytesMut::new();
            write_frame(&mut bytes, FrameKind::Request, |out| out.put_bytes(7, 1 << 20));
            let (quota, partial) =
                (Quota::of_user(Account::new(1 << 30)), PartialFrames::default());
            let mut decoder = FrameDecoder::for_handshake();
            decoder.end_handshake();
            let read = partial.read_frame_within(&quota, &mut receiver.reader, &mut decoder);
            let (frame, charge) = zip(read, sender.writer.write_all(bytes)).await.0.unwrap();
            assert!(charge.unwrap().bytes() >= frame.payload.len());
            assert!(frame.payload.is_unique());
        });
    }
}
