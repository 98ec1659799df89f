//! The behaviour that all executors share.

use std::{
    io::{self, Read},
    net::SocketAddr,
    thread,
    time::{Duration, Instant},
};

use bytes::BytesMut;
use futures_lite::future::{poll_once, zip};
use palisade_tls::{Authority, Identity, Pem, Session, Validity};
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};
use socket2_current::{Domain, Socket, Type};
use tokio::sync::oneshot;

use super::{Connection, ExecutorConfig, IdleThread, TcpListener, connect, sleep, spawn};

const NEVER: Duration = Duration::from_hours(1);

/// Starts a thread with each executor that this machine allows.
fn threads<T: Send + 'static>() -> impl Iterator<Item = IdleThread<T>> {
    let epoll = ExecutorConfig::Epoll.start(1).unwrap();
    let others = [ExecutorConfig::Ring, ExecutorConfig::Glommio].map(|config| config.start(1));
    others.into_iter().flatten().chain([epoll]).flat_map(|(_, threads)| threads)
}

pub(crate) fn on_each_executor<F: Future<Output = ()> + 'static>(test: fn() -> F) {
    threads().for_each(|thread| thread.run(None, test).join());
}

/// Reserves a port for as long as the socket lives, without listening on it.
fn reserve_port() -> (Socket, SocketAddr) {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
    socket.set_reuse_port(true).unwrap();
    socket.bind(&SocketAddr::from(([127, 0, 0, 1], 0)).into()).unwrap();
    let address = socket.local_addr().unwrap().as_socket().unwrap();
    (socket, address)
}

#[test]
fn sleep_ends_beside_longer_and_dropped_sleeps() {
    on_each_executor(|| async {
        spawn(sleep(NEVER));
        for time in [0, 1, 30, 2_000, 30].map(Duration::from_micros) {
            poll_once(sleep(time / 2)).await;
            let began = Instant::now();
            sleep(time).await;
            assert!(began.elapsed() >= time);
        }
    });
}

#[test]
fn other_thread_wakes_a_task() {
    on_each_executor(|| async {
        let (sender, receiver) = oneshot::channel();
        let (received, sending) = zip(receiver, async { thread::spawn(|| sender.send(7)) }).await;
        sending.join().unwrap().unwrap();
        assert_eq!(received, Ok(7));
    });
}

#[test]
fn connection_carries_more_than_its_buffers_hold() {
    on_each_executor(|| async {
        let (_reserved, address) = reserve_port();
        let refused = connect(address, NEVER).await.unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);

        let listener = TcpListener::bind(address).unwrap();
        let sent = BytesMut::from(&Vec::from_iter(0..251).repeat(40_000)[..]);
        let send = async {
            let mut connection = connect(address, NEVER).await.unwrap();
            connection.writer.write_all(sent.clone()).await.0.unwrap();
        };
        let receive = async {
            let Connection { mut reader, .. } = listener.accept().await.unwrap();
            let mut received = BytesMut::new();
            while reader.read(&mut received).await.unwrap() > 0 {}
            received
        };
        assert!(zip(send, receive).await.1 == sent);
    });
}

#[test]
fn connection_of_an_earlier_listener_does_not_block_its_port() {
    on_each_executor(|| async {
        let earlier = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = earlier.local_addr().unwrap();
        let _ends = (std::net::TcpStream::connect(address).unwrap(), earlier.accept().unwrap());
        drop(earlier);
        TcpListener::bind(address).unwrap();
    });
}

pub(crate) async fn connected_pair() -> (Connection, Connection) {
    let (_reserved, address) = reserve_port();
    let listener = TcpListener::bind(address).unwrap();
    let (dialed, accepted) = zip(connect(address, NEVER), listener.accept()).await;
    (dialed.unwrap(), accepted.unwrap())
}

/// Reads until a connection ends. Returns the error, unless it was closed in good order.
pub(crate) async fn end_of(mut connection: Connection) -> Result<(), io::ErrorKind> {
    let mut received = BytesMut::new();
    while connection.reader.read(&mut received).await.map_err(|error| error.kind())? > 0 {}
    Ok(())
}

/// Returns both ends of a connection with TLS.
async fn tls_pair() -> (Connection, Connection) {
    let authority = Authority::create("test", Validity::days(1)).unwrap();
    let own = authority.issue_node(&["db"], Validity::days(1)).unwrap();
    let [ca, chain, key] =
        [authority.certificate_pem(), own.certificate_pem, own.key_pem].map(Pem::bytes);
    let (identity, _) = Identity::load(&ca, (&chain, &key), "db").unwrap();
    let (dialed, accepted) = connected_pair().await;
    let start = async |mut connection: Connection, session| {
        connection.start_tls(session, &mut BytesMut::new()).await.unwrap();
        connection
    };
    let client = start(dialed, Session::connect(identity.to_peer_port(), "db").unwrap());
    zip(client, start(accepted, Session::accept(identity.peer_port()).unwrap())).await
}

#[test]
fn tls_connection_carries_a_message_of_many_pieces() {
    on_each_executor(|| async {
        let (mut sender, mut receiver) = tls_pair().await;
        let sent = BytesMut::from(&Vec::from_iter(0..251).repeat(20_000)[..]);
        let send = async {
            sender.writer.write_all(sent.clone()).await.0.unwrap();
            drop(sender);
        };
        let mut received = BytesMut::new();
        zip(send, async { while receiver.reader.read(&mut received).await.unwrap() > 0 {} }).await;
        assert!(received == sent);
    });
}

#[test]
fn tls_connection_leaves_its_executor_without_losing_bytes() {
    on_each_executor(|| async {
        let (mut sender, receiver) = tls_pair().await;
        sender.writer.write_all("before, ".into()).await.0.unwrap();
        // The ring receives ahead meanwhile.
        sleep(Duration::from_millis(1)).await;
        let mut received = BytesMut::new();
        let (mut stream, session) = receiver.detach(&mut received).await.unwrap();
        sender.writer.write_all("after".into()).await.0.unwrap();
        drop(sender);
        let (mut session, mut byte) = (session.unwrap(), [0]);
        stream.set_nonblocking(false).unwrap();
        while !session.has_ended() {
            stream.read_exact(&mut byte).unwrap();
            session.receive(&byte, &mut received).unwrap();
        }
        assert_eq!(received, "before, after");
    });
}

#[test]
fn pinned_thread_stays_on_the_allowed_cores() {
    let test = || {
        let all = sched_getaffinity(None).unwrap();
        let mut last = CpuSet::new();
        last.set((0..CpuSet::MAX_CPU).rfind(|core| all.is_set(*core)).unwrap());
        sched_setaffinity(None, &last).unwrap();
        for thread in threads() {
            assert_eq!(thread.run(Some(0), || async { sched_getaffinity(None) }).join(), Ok(last));
        }
    };
    thread::spawn(test).join().unwrap();
}

#[test]
fn sync_thread_of_a_pinned_shard_is_not_pinned() {
    let (_, mut threads) = ExecutorConfig::Epoll.start(1).unwrap();
    let cores = || tokio::task::spawn_blocking(|| sched_getaffinity(None));
    assert_eq!(threads.remove(0).run(Some(0), cores).join().unwrap(), sched_getaffinity(None));
}

#[test]
fn reader_of_a_full_pipe_yields_also_between_small_writes() {
    on_each_executor(|| async {
        let (ours, theirs) = palisade_sync::pipe(16);
        let [mut sender, mut receiver] = [ours, theirs].map(Connection::of_pipe);
        for _ in 0..16 {
            sender.writer.write_all(BytesMut::zeroed(16 * 1024)).await.0.unwrap();
        }
        drop(sender);
        let mut received = BytesMut::new();
        let reading = async { while receiver.reader.read(&mut received).await.unwrap() > 0 {} };
        assert_eq!(poll_once(reading).await, None);
        assert_eq!(received.len(), palisade_sync::PIPE_WRITE_BYTES);
        while receiver.reader.read(&mut received).await.unwrap() > 0 {}
        assert_eq!(received.len(), 256 * 1024);
    });
}
