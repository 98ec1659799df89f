//! Accepts and opens TCP connections.

use std::{io, net::SocketAddr, os::fd::AsRawFd, time::Duration};

use futures_lite::FutureExt;
#[cfg(feature = "glommio")]
use glommio::net::{TcpListener as GlommioListener, TcpStream};
use tokio::net::TcpStream as EpollStream;

use super::{
    connection::Connection,
    epoll,
    kind::ExecutorKind,
    socket::{SocketReader, SocketWriter},
    tasks::sleep,
};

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
            ExecutorKind::Glommio => Ok(Self::Glommio(GlommioListener::bind(address)?)),
            ExecutorKind::Epoll => epoll::listen(address).map(Self::Epoll),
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
