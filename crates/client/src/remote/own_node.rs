//! The node in whose process a client runs. The client reaches its shards through pipes.
//!
//! A pipe only replaces the socket. TLS, the login and the frames are the same, so a shard checks
//! rights, revocations, leases and clocks as for any other client.

use std::{
    fmt, io,
    panic::{RefUnwindSafe, UnwindSafe},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use palisade_sync::Pipe;
use palisade_wire::{NodeId, PeerAddress, ShardId};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::stream::Stream;

/// The node of this process. No part of the public API.
#[derive(Clone)]
pub struct OwnNode {
    node: NodeId,
    open_pipe: Arc<dyn Fn(ShardId) -> Option<Pipe> + Send + Sync>,
}

// A `ClientBuilder` has both traits, and a panic leaves no state in the function.
impl UnwindSafe for OwnNode {}
impl RefUnwindSafe for OwnNode {}

impl OwnNode {
    /// `open_pipe` returns a new pipe to a shard, or `None` if that can't take one now.
    pub fn new(
        node: NodeId,
        open_pipe: impl Fn(ShardId) -> Option<Pipe> + Send + Sync + 'static,
    ) -> Self {
        Self { node, open_pipe: Arc::new(open_pipe) }
    }

    pub(super) fn id(&self) -> NodeId {
        self.node
    }

    /// Returns a stream to a shard, or `None` if that needs a socket.
    pub(super) fn connect(&self, at: PeerAddress) -> Option<Box<dyn Stream>> {
        let pipe = (at.node == self.node).then(|| (self.open_pipe)(at.shard))??;
        Some(Box::new(PipeStream(pipe)))
    }
}

impl fmt::Debug for OwnNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("OwnNode").field(&self.node).finish()
    }
}

struct PipeStream(Pipe);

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
