//! Accepts and opens TCP connections.

use std::{io, net::SocketAddr, os::fd::AsRawFd, time::Duration};

use futures_lite::FutureExt;
#[cfg(feature = "glommio")]
use glommio::net::{TcpListener as GlommioListener, TcpStream};
use socket2_current::{Domain, Socket, Type};
use tokio::net::TcpStream as EpollStream;

use super::{
    connection::Connection,
    kind::ExecutorKind,
    socket::{SocketReader, SocketWriter},
    tasks::sleep,
};

/// Connections that the kernel accepts before the executor does.
const BACKLOG: i32 = 1024;

/// Accepts connections on a port.
#[derive(Debug)]
pub(crate) enum TcpListener {
    Ring(palisade_ring::TcpListener),
    #[cfg(feature = "glommio")]
    Glommio(GlommioListener),
    Epoll(tokio::net::TcpListener),
}

impl TcpListener {
    pub(crate) fn bind(address: SocketAddr) -> io::Result<Self> {
        match ExecutorKind::current() {
            ExecutorKind::Ring => palisade_ring::TcpListener::bind(address).map(Self::Ring),
            #[cfg(feature = "glommio")]
            ExecutorKind::Glommio => {
                use std::os::fd::{FromRawFd, IntoRawFd};

                let descriptor = listen(address)?.into_raw_fd();
                #[expect(unsafe_code, reason = "the `bind` of glommio does not set SO_REUSEADDR")]
                // SAFETY: the descriptor is an open socket, and has no other owner.
                let listener = unsafe { GlommioListener::from_raw_fd(descriptor) };
                Ok(Self::Glommio(listener))
            }
            ExecutorKind::Epoll => {
                tokio::net::TcpListener::from_std(listen(address)?.into()).map(Self::Epoll)
            }
        }
    }

    pub(crate) async fn accept(&self) -> io::Result<Connection> {
        match self {
            Self::Ring(listener) => listener.accept().await.map(of_ring),
            #[cfg(feature = "glommio")]
            Self::Glommio(listener) => Ok(of_glommio(listener.accept().await?)),
            Self::Epoll(listener) => Ok(of_epoll(listener.accept().await?.0)),
        }
    }
}

/// Returns a non-blocking socket that listens on an address.
fn listen(address: SocketAddr) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM.nonblocking(), None)?;
    // The port may have closed connections of an earlier process, which set either of these.
    socket.set_reuse_address(true)?;
    socket.set_reuse_port(true)?;
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    Ok(socket)
}

/// Connects to an address.
pub(crate) async fn connect(address: SocketAddr, limit: Duration) -> io::Result<Connection> {
    let timeout = async {
        sleep(limit).await;
        Err(io::ErrorKind::TimedOut.into())
    };
    match ExecutorKind::current() {
        ExecutorKind::Ring => {
            async { palisade_ring::connect(address).await.map(of_ring) }.or(timeout).await
        }
        #[cfg(feature = "glommio")]
        ExecutorKind::Glommio => Ok(of_glommio(TcpStream::connect_timeout(address, limit).await?)),
        ExecutorKind::Epoll => {
            async { EpollStream::connect(address).await.map(of_epoll) }.or(timeout).await
        }
    }
}

fn of_ring((reader, writer): (palisade_ring::ReadHalf, palisade_ring::WriteHalf)) -> Connection {
    let descriptor = writer.as_raw_fd();
    Connection::new(SocketReader::Ring(reader), SocketWriter::Ring(writer), descriptor)
}

#[cfg(feature = "glommio")]
fn of_glommio(stream: TcpStream) -> Connection {
    let descriptor = stream.as_raw_fd();
    let (reader, writer) = futures_lite::io::split(stream);
    let reader = SocketReader::Glommio(reader, Vec::new());
    Connection::new(reader, SocketWriter::Glommio(writer), descriptor)
}

fn of_epoll(stream: EpollStream) -> Connection {
    let descriptor = stream.as_raw_fd();
    // Not `into_split`, whose writer ends the stream when it is dropped.
    let (reader, writer) = tokio::io::split(stream);
    Connection::new(SocketReader::Epoll(reader), SocketWriter::Epoll(writer), descriptor)
}
