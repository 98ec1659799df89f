//! Receives with the sockets of tokio.

use std::{
    cell::RefCell,
    future::poll_fn,
    io,
    pin::Pin,
    task::{Poll, ready},
};

use bytes::BytesMut;
use tokio::{
    io::{AsyncRead, ReadBuf, ReadHalf},
    net::TcpStream,
};

/// Limit of one read, in bytes.
const READ_BYTES: usize = 64 * 1024;

thread_local! {
    /// The receive buffer that all connections of the thread share.
    static BUFFER: RefCell<Vec<u8>> = RefCell::new(vec![0; READ_BYTES]);
}

/// Waits for bytes, and adds them to `into`. Returns their number, or 0 at the end of the stream.
/// Dropping the future loses no bytes.
pub(crate) async fn read(half: &mut ReadHalf<TcpStream>, into: &mut BytesMut) -> io::Result<usize> {
    poll_fn(|context| {
        BUFFER.with_borrow_mut(|buffer| {
            let mut buffer = ReadBuf::new(buffer);
            // Unlike `try_read`, this needs no second system call to find the socket empty.
            ready!(Pin::new(&mut *half).poll_read(context, &mut buffer))?;
            into.extend_from_slice(buffer.filled());
            Poll::Ready(Ok(buffer.filled().len()))
        })
    })
    .await
}
