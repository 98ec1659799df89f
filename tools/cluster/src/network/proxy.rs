//! The listeners of proxies, and the thread that serves them.

use std::{
    future, io,
    net::{Ipv4Addr, SocketAddr},
    sync::Arc,
    thread::{self, JoinHandle},
    time::Duration,
};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::{
    net::{TcpListener, TcpSocket, TcpStream},
    runtime::{Builder, Handle},
    sync::oneshot,
};

use super::{link::Link, pipe::Pipe};

/// Keeps the queue before a limited uplink in the sender, where heartbeats can overtake it.
const RECEIVE_BUFFER_BYTES: u32 = 128 << 10;

const BACKLOG: u32 = 1024;

/// The pause after a failed accept, as for a lack of descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(10);

/// Where the connections to one port lead.
#[derive(Debug)]
pub(crate) struct Route {
    /// Each connection goes to the next of these.
    pub(crate) targets: Vec<SocketAddr>,
    /// The link from the dialer to the target.
    pub(crate) forth: Arc<Link>,
    pub(crate) back: Arc<Link>,
}

impl Route {
    async fn accept(self: Arc<Self>, listener: TcpListener) {
        for target in self.targets.iter().cycle() {
            match listener.accept().await {
                // An error closes the connection, which is how its two ends learn of it.
                Ok((dialer, _)) => drop(tokio::spawn(self.clone().relay(dialer, *target))),
                Err(_) => tokio::time::sleep(ACCEPT_PAUSE).await,
            }
        }
    }

    async fn relay(self: Arc<Self>, mut dialer: TcpStream, target: SocketAddr) -> io::Result<()> {
        if let Some(cut) = [&self.forth, &self.back].into_iter().find(|it| it.shape().is_cut) {
            let mut nowhere = tokio::io::sink();
            return tokio::select! {
                abandoned = tokio::io::copy(&mut dialer, &mut nowhere) => abandoned.map(drop),
                () = cut.wait_until_whole() => Ok(()),
            };
        }
        let mut target = TcpStream::connect(target).await?;
        dialer.set_nodelay(true)?;
        target.set_nodelay(true)?;
        let ((from_dialer, to_dialer), (from_target, to_target)) = (dialer.split(), target.split());
        let forth = Pipe::new(&self.forth, &self.back).forward(from_dialer, to_target);
        let back = Pipe::new(&self.back, &self.forth).forward(from_target, to_dialer);
        tokio::select! {
            biased;
            () = self.forth.wait_until_silenced() => future::pending().await,
            ended = async { tokio::try_join!(forth, back) } => ended.map(drop),
        }
    }
}

/// A thread that serves routes. Dropping it closes all of their sockets.
#[derive(Debug)]
pub(crate) struct ProxyThread {
    runtime: Handle,
    /// The thread ends when the sender is dropped.
    running: Option<(oneshot::Sender<()>, JoinHandle<()>)>,
}

impl ProxyThread {
    pub(crate) fn start() -> io::Result<Self> {
        // A connection takes up to six descriptors, so seven nodes can exceed the usual 1,024.
        let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
        setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })?;
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let (handle, (stop, stopped)) = (runtime.handle().clone(), oneshot::channel());
        let serve = move || runtime.block_on(stopped).unwrap_or_default();
        let thread = thread::Builder::new().name("proxy".to_owned()).spawn(serve)?;
        Ok(Self { runtime: handle, running: Some((stop, thread)) })
    }

    /// Serves a route at an address. Returns the address, with the chosen port instead of 0.
    pub(crate) fn listen(&self, at: SocketAddr, route: Arc<Route>) -> io::Result<SocketAddr> {
        let _entered = self.runtime.enter();
        let socket = if at.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
        socket.set_reuseaddr(true)?;
        socket.set_recv_buffer_size(RECEIVE_BUFFER_BYTES)?;
        socket.bind(at)?;
        let address = socket.local_addr()?;
        self.runtime.spawn(route.accept(socket.listen(BACKLOG)?));
        Ok(address)
    }
}

impl Drop for ProxyThread {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.running.take() {
            drop(stop);
            // A panic of the thread was already printed.
            let _ = thread.join();
        }
    }
}

/// A forwarded port or a load balancer on the loopback address. Serves until it is dropped.
#[derive(Debug)]
pub struct Proxy {
    address: SocketAddr,
    /// Held by this, by the listener, and by each connection.
    route: Arc<Route>,
    _thread: ProxyThread,
}

impl Proxy {
    /// Starts a proxy that passes each connection to the next of the `targets`.
    ///
    /// # Errors
    ///
    /// Returns the kernel's error if the thread or the socket cannot be created.
    ///
    /// # Panics
    ///
    /// If there is no target.
    pub fn start(targets: Vec<SocketAddr>) -> io::Result<Self> {
        assert!(!targets.is_empty(), "a proxy needs a target");
        let (thread, link) = (ProxyThread::start()?, Link::new(Arc::default()));
        let route = Arc::new(Route { targets, forth: link.clone(), back: link });
        let address = thread.listen((Ipv4Addr::LOCALHOST, 0).into(), route.clone())?;
        Ok(Self { address, route, _thread: thread })
    }

    /// Returns the address to dial.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the number of open connections.
    pub fn connections(&self) -> usize {
        Arc::strong_count(&self.route) - 2
    }
}
