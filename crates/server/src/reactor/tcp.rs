//! TCP connections.

use std::{
    io,
    net::SocketAddr,
    os::fd::{AsRawFd, RawFd},
    time::Duration,
};

use bytes::BytesMut;
use futures_lite::{AsyncReadExt, AsyncWriteExt, FutureExt, io as halves};
use glommio::net::{TcpListener as GlommioListener, TcpStream};
use tokio::{io::AsyncWriteExt as _, net::TcpStream as EpollStream};

use super::{epoll, kind::ExecutorKind, tasks::sleep};

/// Bytes that the first read of a connection takes at most, and a later one. A connection takes
/// little memory until it is accepted.
const FIRST_READ_BYTES: usize = 512;
const READ_BYTES: usize = 64 * 1024;

/// Accepts connections on a port.
#[derive(Debug)]
pub(crate) enum TcpListener {
    Ring(palisade_ring::TcpListener),
    Glommio(GlommioListener),
    Epoll(tokio::net::TcpListener),
}

/// A connection.
#[derive(Debug)]
pub(crate) struct Connection {
    pub(crate) reader: Reader,
    pub(crate) writer: Writer,
    descriptor: RawFd,
}

/// The receiving side of a connection.
#[derive(Debug)]
pub(crate) enum Reader {
    Ring(palisade_ring::ReadHalf),
    /// With the memory for a read, which doubles with each read up to [`READ_BYTES`].
    Glommio(halves::ReadHalf<TcpStream>, Vec<u8>),
    Epoll(tokio::io::ReadHalf<EpollStream>),
}

/// The sending side of a connection.
#[derive(Debug)]
pub(crate) enum Writer {
    Ring(palisade_ring::WriteHalf),
    Glommio(halves::WriteHalf<TcpStream>),
    Epoll(tokio::io::WriteHalf<EpollStream>),
}

impl TcpListener {
    pub(crate) fn bind(address: SocketAddr) -> io::Result<Self> {
        match ExecutorKind::current() {
            ExecutorKind::Ring => palisade_ring::TcpListener::bind(address).map(Self::Ring),
            ExecutorKind::Glommio => Ok(Self::Glommio(GlommioListener::bind(address)?)),
            ExecutorKind::Epoll => epoll::listen(address).map(Self::Epoll),
        }
    }

    pub(crate) async fn accept(&self) -> io::Result<Connection> {
        match self {
            Self::Ring(listener) => listener.accept().await.map(Connection::of_ring),
            Self::Glommio(listener) => Ok(Connection::of_glommio(listener.accept().await?)),
            Self::Epoll(listener) => Ok(Connection::of_epoll(listener.accept().await?.0)),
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
            async { palisade_ring::connect(address).await.map(Connection::of_ring) }
                .or(timeout)
                .await
        }
        ExecutorKind::Glommio => {
            Ok(Connection::of_glommio(TcpStream::connect_timeout(address, limit).await?))
        }
        ExecutorKind::Epoll => {
            async { EpollStream::connect(address).await.map(Connection::of_epoll) }
                .or(timeout)
                .await
        }
    }
}

impl Connection {
    fn of_ring((reader, writer): (palisade_ring::ReadHalf, palisade_ring::WriteHalf)) -> Self {
        let descriptor = writer.as_raw_fd();
        Self { reader: Reader::Ring(reader), writer: Writer::Ring(writer), descriptor }
    }

    fn of_glommio(stream: TcpStream) -> Self {
        let descriptor = stream.as_raw_fd();
        let (reader, writer) = halves::split(stream);
        let reader = Reader::Glommio(reader, Vec::new());
        Self { reader, writer: Writer::Glommio(writer), descriptor }
    }

    fn of_epoll(stream: EpollStream) -> Self {
        let descriptor = stream.as_raw_fd();
        // Not `into_split`, whose writer ends the stream when it is dropped.
        let (reader, writer) = tokio::io::split(stream);
        Self { reader: Reader::Epoll(reader), writer: Writer::Epoll(writer), descriptor }
    }
}

impl AsRawFd for Connection {
    fn as_raw_fd(&self) -> RawFd {
        self.descriptor
    }
}

impl Reader {
    /// Waits for bytes, and adds them to `into`. Returns their number, or 0 at the end of the
    /// stream.
    pub(crate) async fn read(&mut self, into: &mut BytesMut) -> io::Result<usize> {
        match self {
            Self::Ring(half) => half.read(into).await,
            Self::Glommio(half, scratch) => {
                let len = (2 * scratch.len()).clamp(FIRST_READ_BYTES, READ_BYTES);
                scratch.resize(len, 0);
                let read = half.read(scratch).await?;
                into.extend_from_slice(&scratch[..read]);
                Ok(read)
            }
            Self::Epoll(half) => epoll::read(half, into).await,
        }
    }
}

impl Writer {
    /// Writes all bytes. Returns their memory for reuse.
    pub(crate) async fn write_all(&mut self, bytes: BytesMut) -> (io::Result<()>, BytesMut) {
        match self {
            Self::Ring(half) => half.write_all(bytes).await,
            Self::Glommio(half) => (half.write_all(&bytes).await, bytes),
            Self::Epoll(half) => (half.write_all(&bytes).await, bytes),
        }
    }
}
