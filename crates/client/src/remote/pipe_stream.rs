//! A pipe to a shard of this process, as the stream of a connection.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll, ready},
};

use palisade_sync::Pipe;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::stream::Stream;

pub(super) struct PipeStream(pub(super) Pipe);

impl Stream for PipeStream {
    /// No link can delay the bytes of a pipe.
    fn reset_on_close(&self) {}
}

impl AsyncRead for PipeStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let unread = ready!(self.0.reader.poll_unread(cx));
        let bytes = unread.len().min(into.remaining());
        into.put_slice(&unread[..bytes]);
        self.0.reader.consume(bytes);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for PipeStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.0.writer.poll_write(cx, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    /// The shard sees the end when the stream is dropped.
    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}
