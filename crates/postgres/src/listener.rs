//! Accepts connections, and spreads them over the threads.

use std::{io, net, panic, rc::Rc, sync::Arc, thread, time::Duration};

use palisade_sql::{MemoryBudget, STACK_BYTES};
use palisade_wire::process_ids;
use tokio::{
    net::TcpListener,
    runtime,
    sync::{mpsc, watch},
    task::{LocalSet, spawn_local},
    time::timeout,
};

use crate::{
    connection,
    connections::{Connections, MAX_SESSIONS},
    socket::SharedSocket,
    supervisor::SHUTDOWN_TIME,
    worker::{Options, Worker},
};

const THREAD_NAME: &str = "sql-worker";

/// The sockets at most, with those that log in or cancel a statement. Further ones are closed.
const MAX_SOCKETS: i64 = 2 * MAX_SESSIONS as i64;

/// A running listener. Dropping this leaves it running.
#[derive(Debug)]
pub struct Listener {
    /// Each session has a receiver until it has ended.
    is_stopping: watch::Sender<bool>,
}

impl Listener {
    /// Refuses further logins, and ends all sessions in good order. Open transactions get 3 s, and
    /// their commits another 3 s. Returns false if a session is left after 8 s.
    pub async fn shut_down(self) -> bool {
        self.is_stopping.send_replace(true);
        timeout(SHUTDOWN_TIME, self.is_stopping.closed()).await.is_ok()
    }
}

/// Serves SQL until the process ends, or until a shutdown. Returns once its threads run.
///
/// From then on, a panic on one of these threads is logged, and does not reach the earlier hook.
///
/// # Errors
///
/// The system gives no thread.
pub fn serve(listener: net::TcpListener, options: Options) -> io::Result<Listener> {
    let earlier = panic::take_hook();
    panic::set_hook(Box::new(move |panic| {
        if thread::current().name() == Some(THREAD_NAME) {
            tracing::error!("an SQL connection ends: {panic}");
        } else {
            earlier(panic);
        }
    }));
    let connections = Connections::new(
        process_ids(options.node.as_ref().map(|node| node.id)),
        options.connections_per_user,
    );
    let options = Arc::new(options);
    let is_stopping = watch::Sender::new(false);
    let start = |_| {
        let runtime = runtime::Builder::new_current_thread().enable_all().build()?;
        let (sender, sockets) = mpsc::unbounded_channel();
        let (options, connections) = (options.clone(), connections.clone());
        let is_stopping = is_stopping.clone();
        let work = move || {
            options.memory.into_iter().for_each(MemoryBudget::add_thread);
            let worker = Worker::new(options, connections, is_stopping);
            LocalSet::new().block_on(&runtime, work(Rc::new(worker), sockets));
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
    thread::Builder::new().name("sql-listener".to_owned()).spawn(accept)?;
    Ok(Listener { is_stopping })
}

/// Serves SQL in the present [`LocalSet`], for a program that must control all threads. It has no
/// shutdown and no limit on sockets, and a deep statement needs a stack of [`STACK_BYTES`].
///
/// # Errors
///
/// It can't accept a connection.
pub async fn serve_on_this_thread(listener: TcpListener, options: Options) -> io::Result<()> {
    let connections = Connections::new(process_ids(None), options.connections_per_user);
    let worker = Rc::new(Worker::new(Arc::new(options), connections, watch::Sender::new(false)));
    loop {
        let socket = listener.accept().await?.0.into_std()?;
        worker.options.metrics.connections.inc();
        start_connection(&worker, socket);
    }
}

async fn work(worker: Rc<Worker>, mut sockets: mpsc::UnboundedReceiver<net::TcpStream>) {
    while let Some(socket) = sockets.recv().await {
        start_connection(&worker, socket);
    }
}

/// The caller has counted the socket as open.
fn start_connection(worker: &Rc<Worker>, socket: net::TcpStream) {
    let (own, open) = (worker.clone(), worker.options.metrics.connections.clone());
    let connection = spawn_local(async move {
        if let Ok(socket) = SharedSocket::new(socket) {
            connection::run(&socket, &own).await;
        }
    });
    spawn_local(async move {
        _ = connection.await;
        open.dec()
    });
}
