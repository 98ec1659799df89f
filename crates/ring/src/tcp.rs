//! TCP connections.

use std::{
    future::poll_fn,
    io,
    net::SocketAddr,
    os::fd::{AsRawFd, OwnedFd, RawFd},
    rc::Rc,
    task::Poll,
};

use bytes::BytesMut;
use socket2::{Domain, Protocol, SockAddr, Socket, Type};

use crate::{
    executor::Local,
    inflow::Inflow,
    operate::operate,
    ring::{Operation, check, new_file},
};

/// Connections that the kernel accepts before the executor does.
const BACKLOG: i32 = 1024;

/// Accepts connections on a port.
#[derive(Debug)]
pub struct TcpListener(Rc<OwnedFd>);

/// The receiving side of a connection.
#[derive(Debug)]
pub struct ReadHalf {
    inflow: Rc<Inflow>,
    local: Rc<Local>,
}

/// The sending side of a connection.
#[derive(Debug)]
pub struct WriteHalf(Rc<OwnedFd>);

/// The two sides of a connection.
fn halves(socket: OwnedFd) -> (ReadHalf, WriteHalf) {
    let socket = Rc::new(socket);
    let local = Local::current();
    let inflow = Inflow::new(socket.clone(), local.ring.borrow().unread_bytes());
    (ReadHalf { inflow, local }, WriteHalf(socket))
}

/// Connects to an address.
///
/// # Errors
///
/// As connect(2).
pub async fn connect(address: SocketAddr) -> io::Result<(ReadHalf, WriteHalf)> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    let socket = Rc::new(OwnedFd::from(socket));
    let address = Box::new(SockAddr::from(address));
    let (operation, result) = operate(Operation::Connect { socket, address }).await;
    check(result)?;
    let Operation::Connect { socket, .. } = operation else {
        unreachable!("an operation returns as it was started");
    };
    Ok(halves(Rc::into_inner(socket).expect("only the operation has it")))
}

impl TcpListener {
    /// Listens on an address.
    ///
    /// # Errors
    ///
    /// As bind(2) and listen(2).
    pub fn bind(address: SocketAddr) -> io::Result<Self> {
        let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
        // The port may have closed connections of an earlier process.
        socket.set_reuse_address(true)?;
        // Closed connections of a glommio listener block the port unless this is set.
        socket.set_reuse_port(true)?;
        socket.bind(&address.into())?;
        socket.listen(BACKLOG)?;
        Ok(Self(Rc::new(socket.into())))
    }

    /// Returns the next connection.
    ///
    /// # Errors
    ///
    /// As accept(2). The listener stays usable.
    pub async fn accept(&self) -> io::Result<(ReadHalf, WriteHalf)> {
        let (_, result) = operate(Operation::Accept { listener: self.0.clone() }).await;
        check(result).map(|_| halves(new_file(result)))
    }

    /// Returns the address that the listener is bound to.
    ///
    /// # Errors
    ///
    /// As getsockname(2).
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        let address = socket2::SockRef::from(&*self.0).local_addr()?;
        address.as_socket().ok_or_else(|| io::ErrorKind::Unsupported.into())
    }
}

impl ReadHalf {
    /// Waits for bytes, and moves them to the end of `into`. Returns their number, or 0 at the end
    /// of the stream. Dropping the future loses no bytes.
    ///
    /// # Errors
    ///
    /// As recv(2). The connection has ended then.
    pub async fn read(&mut self, into: &mut BytesMut) -> io::Result<usize> {
        let Self { inflow, local } = self;
        let result = poll_fn(|cx| {
            let result = inflow.poll_read(into, cx);
            if result.is_pending() && inflow.receive_key().is_none() {
                local.ring.borrow_mut().start_receiving(inflow);
            }
            result
        });
        check(result.await)
    }

    /// Stops receiving, and returns the bytes that were received ahead. Another descriptor of the
    /// socket can then read the rest of the stream.
    pub async fn into_unread(self) -> BytesMut {
        let mut unread = BytesMut::new();
        poll_fn(|cx| {
            // Repeated, because a cancellation may miss a receive that is delivering bytes.
            self.stop_receiving();
            while let Poll::Ready(1..) = self.inflow.poll_read(&mut unread, cx) {}
            if self.inflow.receive_key().is_some() { Poll::Pending } else { Poll::Ready(()) }
        })
        .await;
        unread
    }

    fn stop_receiving(&self) {
        if let Some(key) = self.inflow.receive_key() {
            self.local.ring.borrow_mut().stop_receiving(key);
        }
    }
}

impl Drop for ReadHalf {
    fn drop(&mut self) {
        self.stop_receiving();
    }
}

impl WriteHalf {
    /// Writes all bytes. Returns them, so that their memory can be reused. If the future is dropped
    /// before its end, an unknown part was sent, and the connection must be closed.
    ///
    /// # Errors
    ///
    /// As send(2). The connection has ended then.
    pub async fn write_all(&mut self, mut bytes: BytesMut) -> (io::Result<()>, BytesMut) {
        let mut from = 0;
        while from < bytes.len() {
            let operation = Operation::Send { socket: self.0.clone(), bytes, from };
            let (Operation::Send { bytes: sent, .. }, result) = operate(operation).await else {
                unreachable!("an operation returns as it was started");
            };
            bytes = sent;
            match check(result) {
                Ok(0) => return (Err(io::ErrorKind::WriteZero.into()), bytes),
                Ok(written) => from += written,
                Err(error) => return (Err(error), bytes),
            }
        }
        (Ok(()), bytes)
    }
}

impl AsRawFd for WriteHalf {
    fn as_raw_fd(&self) -> RawFd {
        self.0.as_raw_fd()
    }
}

#[cfg(test)]
mod tests {
    use std::{io::Write, net::TcpStream, time::Duration};

    use futures_lite::future::poll_once;

    use super::*;
    use crate::{executor::run, ring::MAX_UNREAD_BYTES, sleep::sleep};

    #[test]
    fn unread_bytes_are_limited_over_all_connections() {
        const CONNECTIONS: usize = 100;
        let test = async {
            let listener = TcpListener::bind("127.0.0.1:0".parse().unwrap()).unwrap();
            let mut connections = Vec::new();
            for _ in 0..CONNECTIONS {
                let client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
                let (mut reader, _) = listener.accept().await.unwrap();
                assert!(poll_once(reader.read(&mut BytesMut::new())).await.is_none());
                connections.push((client, reader, 0));
            }
            // One at a time, so that each has all receive buffers to itself.
            for (client, _, sent) in &mut connections {
                client.set_nonblocking(true).unwrap();
                while let Ok(bytes) = client.write(&[7; 1 << 16]) {
                    *sent += bytes;
                }
                sleep(Duration::from_millis(2)).await;
            }
            let unread_bytes = Local::current().ring.borrow().unread_bytes();
            assert!(unread_bytes.get() < 2 * MAX_UNREAD_BYTES, "{}", unread_bytes.get());

            let mut received = BytesMut::new();
            connections.truncate(CONNECTIONS - 1);
            for (_client, mut reader, mut left) in connections {
                while left > 0 {
                    received.clear();
                    left -= reader.read(&mut received).await.unwrap();
                }
            }
            assert_eq!(unread_bytes.get(), 0);
        };
        run(test).unwrap();
    }
}
