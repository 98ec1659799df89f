//! Accepts connections, and spreads them over the threads.

use std::{io, net, panic, rc::Rc, sync::Arc, thread, time::Duration};

use palisade_sql::{STACK_BYTES, Shared};
use socket2::{SockRef, TcpKeepalive};
use tokio::{
    net::TcpStream,
    runtime,
    sync::mpsc,
    task::{LocalSet, spawn_local},
};

use crate::{
    cancellation::{Connections, MAX_CONNECTIONS},
    connection,
    stream::Stream,
    worker::{Options, Worker},
};

const THREAD_NAME: &str = "sql-worker";

/// The sockets at most, with those that log in or cancel a statement. Further ones are closed.
const MAX_SOCKETS: i64 = 2 * MAX_CONNECTIONS as i64;

/// A client that vanishes loses its locks after about twice this time.
const KEEPALIVE: Duration = Duration::from_secs(30);

/// Serves SQL until the process ends. Returns once its threads run.
///
/// From then on, a panic on one of these threads is logged, and does not reach the earlier hook.
///
/// # Errors
///
/// The system gives no thread.
pub fn serve(listener: net::TcpListener, options: Options) -> io::Result<()> {
    let earlier = panic::take_hook();
    panic::set_hook(Box::new(move |panic| {
        if thread::current().name() == Some(THREAD_NAME) {
            tracing::error!("an SQL connection ends: {panic}");
        } else {
            earlier(panic);
        }
    }));
    let (options, connections, shared) =
        (Arc::new(options), Connections::default(), Shared::default());
    let start = |_| {
        let (runtime, (sender, sockets)) = (
            runtime::Builder::new_current_thread().enable_all().build()?,
            mpsc::unbounded_channel(),
        );
        let (options, connections, shared) = (options.clone(), connections.clone(), shared.clone());
        let work = move || {
            LocalSet::new().block_on(
                &runtime,
                work(Rc::new(Worker::new(options, connections, shared)), sockets),
            );
        };
        thread::Builder::new()
            .name(THREAD_NAME.to_owned())
            .stack_size(STACK_BYTES)
            .spawn(work)
            .map(|_| sender)
    };
    let workers: Vec<_> = (0..options.threads.max(1)).map(start).collect::<io::Result<_>>()?;
    let accept = move || {
        for worker in workers.iter().cycle() {
            match listener.accept() {
                Ok((socket, _)) if options.metrics.connections.get() < MAX_SOCKETS => {
                    options.metrics.connections.inc();
                    _ = worker.send(socket);
                }
                Ok(_) => {}
                // The process lacks descriptors, or the client has given up.
                Err(_) => thread::sleep(Duration::from_millis(10)),
            }
        }
    };
    thread::Builder::new().name("sql-listener".to_owned()).spawn(accept).map(drop)
}

async fn work(worker: Rc<Worker>, mut sockets: mpsc::UnboundedReceiver<net::TcpStream>) {
    while let Some(socket) = sockets.recv().await {
        let (own, open) = (worker.clone(), worker.options.metrics.connections.clone());
        let connection = spawn_local(async move {
            if let Ok(socket) = configure(socket) {
                connection::run(Stream::new(Box::new(socket)), &own).await;
            }
        });
        spawn_local(async move {
            _ = connection.await;
            open.dec()
        });
    }
}

fn configure(socket: net::TcpStream) -> io::Result<TcpStream> {
    socket.set_nonblocking(true)?;
    socket.set_nodelay(true)?;
    SockRef::from(&socket).set_tcp_keepalive(
        &TcpKeepalive::new().with_time(KEEPALIVE).with_interval(KEEPALIVE / 6).with_retries(6),
    )?;
    TcpStream::from_std(socket)
}
