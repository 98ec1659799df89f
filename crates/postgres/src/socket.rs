//! A TCP socket whose end can be noticed while a statement runs, and nothing reads from it.

use std::{
    cell::RefCell,
    future::poll_fn,
    io, net,
    pin::Pin,
    rc::Rc,
    task::{Context, Poll},
    time::Duration,
};

use futures_util::FutureExt;
use palisade_sql::Addresses;
use socket2::{SockRef, TcpKeepalive};
use tokio::{
    io::{AsyncRead, AsyncWrite, Interest, ReadBuf},
    net::TcpStream,
};

/// A client that vanishes loses its locks after about twice this time.
const KEEPALIVE: Duration = Duration::from_secs(30);

/// Clones share the socket.
#[derive(Clone, Debug)]
pub(crate) struct SharedSocket(Rc<RefCell<TcpStream>>);

impl SharedSocket {
    pub(crate) fn new(socket: net::TcpStream) -> io::Result<Self> {
        socket.set_nonblocking(true)?;
        socket.set_nodelay(true)?;
        SockRef::from(&socket).set_tcp_keepalive(
            &TcpKeepalive::new().with_time(KEEPALIVE).with_interval(KEEPALIVE / 6).with_retries(6),
        )?;
        Ok(Self(Rc::new(RefCell::new(TcpStream::from_std(socket)?))))
    }

    /// Returns `None` once the connection has failed.
    pub(crate) fn addresses(&self) -> Option<Addresses> {
        let socket = self.0.borrow();
        Some(Addresses { client: socket.peer_addr().ok()?, server: socket.local_addr().ok()? })
    }

    /// Waits for the next byte, and leaves it to the next read. Returns `None` at the end.
    pub(crate) async fn peek(&self) -> io::Result<Option<u8>> {
        let mut byte = [0];
        let peek =
            |cx: &mut Context<'_>| self.0.borrow().poll_peek(cx, &mut ReadBuf::new(&mut byte));
        let count = poll_fn(peek).await?;
        Ok((count > 0).then_some(byte[0]))
    }

    /// Returns true if the client has closed its side, or the connection has failed.
    pub(crate) fn is_closed(&self) -> bool {
        let readiness = self.0.borrow().ready(Interest::READABLE).now_or_never();
        readiness.is_some_and(|ready| ready.map_or(true, |ready| ready.is_read_closed()))
    }
}

impl AsyncRead for SharedSocket {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.0.borrow_mut()).poll_read(cx, buffer)
    }
}

impl AsyncWrite for SharedSocket {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut *self.0.borrow_mut()).poll_write(cx, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.0.borrow_mut()).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.0.borrow_mut()).poll_shutdown(cx)
    }
}
