//! Reads and writes a TCP socket with each executor, or a pipe in its place.

use std::{future::poll_fn, io};

use bytes::BytesMut;
#[cfg(feature = "glommio")]
use futures_lite::{AsyncReadExt, AsyncWriteExt, io as halves};
#[cfg(feature = "glommio")]
use glommio::net::TcpStream;
use palisade_sync::{PIPE_WRITE_BYTES, PipeReader, PipeWriter};
use tokio::{io::AsyncWriteExt as _, net::TcpStream as EpollStream};

use super::{epoll, tasks::yield_now};

/// Bytes that the first read of a connection takes at most, and a later one. A connection takes
/// little memory until it is accepted.
#[cfg(feature = "glommio")]
const FIRST_READ_BYTES: usize = 512;
#[cfg(feature = "glommio")]
const READ_BYTES: usize = 64 * 1024;

/// The receiving side of a socket.
#[derive(Debug)]
pub(super) enum SocketReader {
    Ring(palisade_ring::ReadHalf),
    /// With the memory for a read, which doubles with each read up to [`READ_BYTES`].
    #[cfg(feature = "glommio")]
    Glommio(halves::ReadHalf<TcpStream>, Vec<u8>),
    Epoll(tokio::io::ReadHalf<EpollStream>),
    /// With the bytes that were read since the last yield.
    Pipe(PipeReader, usize),
}

/// The sending side of a socket.
#[derive(Debug)]
pub(super) enum SocketWriter {
    Ring(palisade_ring::WriteHalf),
    #[cfg(feature = "glommio")]
    Glommio(halves::WriteHalf<TcpStream>),
    Epoll(tokio::io::WriteHalf<EpollStream>),
    Pipe(PipeWriter),
}

impl SocketReader {
    /// Waits for bytes, and adds them to `into`. Returns their number, or 0 at the end of the
    /// stream.
    pub(super) async fn read(&mut self, into: &mut BytesMut) -> io::Result<usize> {
        match self {
            Self::Ring(half) => half.read(into).await,
            #[cfg(feature = "glommio")]
            Self::Glommio(half, scratch) => {
                let len = (2 * scratch.len()).clamp(FIRST_READ_BYTES, READ_BYTES);
                scratch.resize(len, 0);
                let read = half.read(scratch).await?;
                into.extend_from_slice(&scratch[..read]);
                Ok(read)
            }
            Self::Epoll(half) => epoll::read(half, into).await,
            Self::Pipe(half, recent_bytes) => Ok(read_pipe(half, recent_bytes, into).await),
        }
    }

    /// Stops receiving. Returns the bytes that have left the socket, and were not read.
    pub(super) async fn into_unread(self) -> BytesMut {
        match self {
            Self::Ring(half) => half.into_unread().await,
            #[cfg(feature = "glommio")]
            Self::Glommio(..) => BytesMut::new(),
            Self::Epoll(_) | Self::Pipe(..) => BytesMut::new(),
        }
    }
}

impl SocketWriter {
    /// Writes all bytes. Returns their memory for reuse.
    pub(super) async fn write_all(&mut self, bytes: BytesMut) -> (io::Result<()>, BytesMut) {
        match self {
            Self::Ring(half) => half.write_all(bytes).await,
            #[cfg(feature = "glommio")]
            Self::Glommio(half) => (half.write_all(&bytes).await, bytes),
            Self::Epoll(half) => (half.write_all(&bytes).await, bytes),
            Self::Pipe(half) => (write_pipe(half, &bytes).await, bytes),
        }
    }
}

async fn read_pipe(pipe: &mut PipeReader, recent_bytes: &mut usize, into: &mut BytesMut) -> usize {
    // A pipe is never pending while its writer keeps up, so long frames would keep the thread.
    if *recent_bytes >= PIPE_WRITE_BYTES {
        *recent_bytes = 0;
        yield_now().await;
    }
    let before = into.len();
    poll_fn(|cx| pipe.poll_unread(cx).map(|unread| into.extend_from_slice(unread))).await;
    let bytes = into.len() - before;
    pipe.consume(bytes);
    *recent_bytes += bytes;
    bytes
}

async fn write_pipe(pipe: &mut PipeWriter, mut bytes: &[u8]) -> io::Result<()> {
    loop {
        bytes = &bytes[poll_fn(|cx| pipe.poll_write(cx, bytes)).await?..];
        if bytes.is_empty() {
            return Ok(());
        }
        yield_now().await;
    }
}
