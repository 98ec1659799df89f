//! The executor with real sockets, files and threads.
#![allow(clippy::disallowed_methods, reason = "drives the real machine")]

use std::{
    cell::{Cell, RefCell},
    fs,
    future::{pending, poll_fn},
    io::{Read, Write},
    net::{Shutdown, SocketAddr, TcpStream},
    rc::Rc,
    task::Poll,
    thread,
    time::{Duration, Instant},
};

use bytes::BytesMut;
use futures_lite::FutureExt;
use palisade_ring::{
    File, Pages, ReadHalf, TcpListener, WriteHalf, connect, run, sleep, spawn, yield_now,
};
use palisade_sync::mailbox;

/// More bytes than all receive buffers hold.
const LONG: usize = 8 << 20;

fn listen() -> (TcpListener, SocketAddr) {
    let listener = TcpListener::bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let address = listener.local_addr().unwrap();
    (listener, address)
}

async fn echo(mut reader: ReadHalf, mut writer: WriteHalf) {
    let mut bytes = BytesMut::new();
    while reader.read(&mut bytes).await.is_ok_and(|read| read > 0) {
        let (written, same) = writer.write_all(bytes).await;
        if written.is_err() {
            return;
        }
        bytes = same;
        bytes.clear();
    }
}

/// Returns a byte that depends on its position, with a period that no buffer length shares.
fn byte_at(position: usize) -> u8 {
    (position % 251) as u8
}

#[test]
fn long_streams_arrive_whole_in_both_directions() {
    run(async {
        let (listener, address) = listen();
        spawn(async move {
            let (reader, writer) = listener.accept().await.unwrap();
            echo(reader, writer).await;
        });
        let (mut reader, mut writer) = connect(address).await.unwrap();
        spawn(async move {
            let sent: Vec<u8> = (0..LONG).map(byte_at).collect();
            writer.write_all(BytesMut::from(&sent[..])).await.0.unwrap();
        });
        let mut received = BytesMut::new();
        while received.len() < LONG {
            assert!(reader.read(&mut received).await.unwrap() > 0);
        }
        assert!(received.iter().enumerate().all(|(at, byte)| *byte == byte_at(at)));
    })
    .unwrap();
}

/// Sends until the other side takes nothing for a while. Returns the number of bytes, which is not
/// much more than the kernel buffers of a connection.
fn flood(client: &mut TcpStream) -> usize {
    client.set_write_timeout(Some(Duration::from_millis(300))).unwrap();
    let mut sent = 0;
    while let Ok(bytes) = client.write(&[7; 1 << 16]) {
        sent += bytes;
        assert!(sent < 1 << 26, "the executor buffers without a limit");
    }
    sent
}

/// A reader that is slow stops its sender, and others go on.
#[test]
fn slow_reader_holds_back_only_its_own_connection() {
    run(async {
        let (listener, address) = listen();
        let client = thread::spawn(move || {
            let mut flooding = TcpStream::connect(address).unwrap();
            let sent = flood(&mut flooding);
            let mut other = TcpStream::connect(address).unwrap();
            other.write_all(b"ping").unwrap();
            let mut reply = [0; 4];
            other.read_exact(&mut reply).unwrap();
            assert_eq!(&reply, b"ping");
            flooding.shutdown(Shutdown::Write).unwrap();
            sent
        });
        let (mut flooded, _writer) = listener.accept().await.unwrap();
        let mut received = BytesMut::new();
        let mut total = flooded.read(&mut received).await.unwrap();
        let (reader, writer) = listener.accept().await.unwrap();
        echo(reader, writer).await;
        loop {
            received.clear();
            match flooded.read(&mut received).await.unwrap() {
                0 => break,
                read => total += read,
            }
        }
        assert_eq!(total, client.join().unwrap());
    })
    .unwrap();
}

#[test]
fn bytes_after_dropped_read_are_limited() {
    run(async {
        let (listener, address) = listen();
        let client = thread::spawn(move || {
            let mut flooding = TcpStream::connect(address).unwrap();
            // The read has begun and was dropped.
            thread::sleep(Duration::from_millis(50));
            flood(&mut flooding);
        });
        let (mut reader, _writer) = listener.accept().await.unwrap();
        let mut received = BytesMut::new();
        let read = async { drop(reader.read(&mut received).await) };
        read.or(sleep(Duration::from_millis(5))).await;
        while !client.is_finished() {
            sleep(Duration::from_millis(5)).await;
        }
        client.join().unwrap();
    })
    .unwrap();
}

#[test]
fn dropped_operations_do_not_disturb_later_ones() {
    run(async {
        let (listener, address) = listen();
        for round in 0..200_u32 {
            // Accepts, reads and writes that end in the middle.
            let soon = || sleep(Duration::from_micros(u64::from(round % 7) * 20));
            let accepted = async { Some(listener.accept().await.unwrap()) };
            assert!(
                accepted
                    .or(async {
                        soon().await;
                        None
                    })
                    .await
                    .is_none()
            );
            let client = connect(address).await.unwrap();
            let (mut reader, mut writer) = listener.accept().await.unwrap();
            let mut bytes = BytesMut::new();
            let read = async { drop(reader.read(&mut bytes).await) };
            read.or(soon()).await;
            let write = async { drop(writer.write_all(BytesMut::zeroed(LONG)).await) };
            write.or(soon()).await;
            drop((reader, writer, client));
        }
        let (mut reader, mut writer) = connect(address).await.unwrap();
        let (accepted_reader, accepted_writer) = listener.accept().await.unwrap();
        spawn(echo(accepted_reader, accepted_writer));
        writer.write_all(BytesMut::from(&b"last"[..])).await.0.unwrap();
        let mut bytes = BytesMut::new();
        assert_eq!(reader.read(&mut bytes).await.unwrap(), 4);
        assert_eq!(&bytes[..], b"last");
    })
    .unwrap();
}

/// The kernel reads the bytes of a write after its task has dropped it.
#[test]
fn bytes_of_dropped_write_stay_intact() {
    // Short enough that the allocator reuses the memory at once.
    const PIECE: usize = 100_000;
    run(async {
        let (listener, address) = listen();
        let (mut reader, _writer) = connect(address).await.unwrap();
        let (accepted, mut writer) = listener.accept().await.unwrap();
        let write = async { writer.write_all(BytesMut::from(&[1; PIECE][..])).await.0.is_ok() };
        assert!(!write.or(async { false }).await, "the write has not entered the kernel");
        let reused = std::hint::black_box(vec![2_u8; PIECE]);
        yield_now().await;
        drop((accepted, writer, reused));
        let mut received = BytesMut::new();
        while reader.read(&mut received).await.unwrap() > 0 {}
        assert!(!received.is_empty() && received.iter().all(|byte| *byte == 1));
    })
    .unwrap();
}

#[test]
fn connection_ends_when_both_halves_are_dropped() {
    run(async {
        let (listener, address) = listen();
        let (mut reader, writer) = connect(address).await.unwrap();
        let (accepted_reader, accepted_writer) = listener.accept().await.unwrap();
        // The read is in the ring when its task drops it.
        let mut accepted_reader = accepted_reader;
        let mut bytes = BytesMut::new();
        let read = async { drop(accepted_reader.read(&mut bytes).await) };
        read.or(sleep(Duration::from_millis(5))).await;
        drop((accepted_reader, accepted_writer));
        assert_eq!(reader.read(&mut BytesMut::new()).await.unwrap(), 0);
        drop(writer);
        let refused = connect("127.0.0.1:1".parse().unwrap()).await;
        assert_eq!(refused.unwrap_err().kind(), std::io::ErrorKind::ConnectionRefused);
    })
    .unwrap();
}

#[test]
fn other_threads_wake_tasks() {
    const MESSAGES: usize = 100_000;
    let (sender, mut receiver) = mailbox::<usize>(64);
    let sending = thread::spawn(move || {
        for message in 0..MESSAGES {
            while sender.try_send(message).is_err() {
                thread::yield_now();
            }
            // Lets the receiver go to sleep now and then.
            if message % 1000 == 0 {
                thread::sleep(Duration::from_micros(200));
            }
        }
    });
    let received = run(async move {
        let (mut all, mut batch) = (Vec::new(), Vec::new());
        while receiver.recv_batch(&mut batch, 16).await > 0 {
            all.append(&mut batch);
        }
        all
    })
    .unwrap();
    sending.join().unwrap();
    assert!(received.into_iter().eq(0..MESSAGES));
}

#[test]
fn timers_end_in_order_and_not_early() {
    run(async {
        let (began, ended) = (Instant::now(), Rc::new(RefCell::new(Vec::new())));
        for ms in [30_u64, 10, 20, 0] {
            let ended = ended.clone();
            spawn(async move {
                sleep(Duration::from_millis(ms)).await;
                assert!(began.elapsed() >= Duration::from_millis(ms));
                ended.borrow_mut().push(ms);
            });
        }
        sleep(Duration::from_millis(60)).await;
        assert_eq!(*ended.borrow(), [0, 10, 20, 30]);
    })
    .unwrap();
}

/// A task that is always ready delays neither timers nor sockets.
#[test]
fn busy_task_lets_others_run() {
    run(async {
        let is_done = Rc::new(Cell::new(false));
        let until = is_done.clone();
        spawn(async move {
            while !until.get() {
                yield_now().await;
            }
        });
        let until = is_done.clone();
        // Wakes itself without waiting for completions.
        spawn(poll_fn(move |cx| {
            cx.waker().wake_by_ref();
            if until.get() { Poll::Ready(()) } else { Poll::Pending }
        }));
        let (listener, address) = listen();
        let client = connect(address).await.unwrap();
        listener.accept().await.unwrap();
        sleep(Duration::from_millis(5)).await;
        is_done.set(true);
        drop(client);
    })
    .unwrap();
}

#[test]
fn tasks_are_dropped_when_the_first_ends() {
    struct Counts(Rc<Cell<u32>>);
    impl Drop for Counts {
        fn drop(&mut self) {
            self.0.set(self.0.get() + 1);
        }
    }
    let dropped = Rc::new(Cell::new(0));
    let counted = dropped.clone();
    run(async move {
        let (listener, address) = listen();
        for waits in 0..3 {
            let (counts, listener) = (Counts(counted.clone()), listen().0);
            spawn(async move {
                match waits {
                    0 => pending().await,
                    1 => sleep(Duration::from_secs(3600)).await,
                    _ => drop(listener.accept().await),
                }
                drop(counts);
            });
        }
        let client = connect(address).await.unwrap();
        drop((client, listener));
    })
    .unwrap();
    assert_eq!(dropped.get(), 3);
}

#[test]
fn direct_writes_reach_the_file() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("log");
    fs::write(&path, vec![0; 1 << 20]).unwrap();
    let written = path.clone();
    run(async move {
        let flags = libc::O_RDWR | libc::O_DIRECT | libc::O_DSYNC;
        let file = match File::open(&written, flags).await {
            // Some file systems in memory have no direct writes.
            Err(error) if error.raw_os_error() == Some(libc::EINVAL) => {
                File::open(&written, libc::O_RDWR).await.unwrap()
            }
            file => file.unwrap(),
        };
        let mut pages = Pages::default();
        for round in 1..=8_u8 {
            pages.resize(usize::from(round) * 4096).fill(round);
            let (result, same) = file.write_at(pages, u64::from(round) * 65_536).await;
            result.unwrap();
            pages = same;
        }
        file.sync_data(4_096..4_096).await.unwrap();
        file.sync_data(0..4_096).await.unwrap();
        file.sync_data(4_096..1 << 40).await.unwrap();
        // The kernel writes to the pages of a dropped read.
        let mut dropped = Pages::default();
        dropped.resize(65_536);
        // Another file, because one with a pending operation is not closed through the ring.
        let other = File::open(&written, libc::O_RDONLY).await.unwrap();
        assert!(futures_lite::future::poll_once(other.read_at(dropped, 0)).await.is_none());
        pages.resize(8_192).fill(0);
        let (read, pages) = file.read_at(pages, 3 * 65_536).await;
        assert_eq!((read.unwrap(), pages.as_bytes()), (8_192, &[3; 8_192][..]));
        file.close().await.unwrap();
        let missing = File::open("/nowhere/log".as_ref(), libc::O_RDWR).await;
        assert_eq!(missing.unwrap_err().kind(), std::io::ErrorKind::NotFound);
    })
    .unwrap();
    let bytes = fs::read(&path).unwrap();
    for round in 1..=8_usize {
        let page = &bytes[round * 65_536..][..round * 4096];
        assert!(page.iter().all(|byte| usize::from(*byte) == round));
        assert_eq!(bytes[round * 65_536 + page.len()], 0);
    }
}

/// Clients close every other connection in the middle of an operation.
#[test]
fn connections_leave_nothing_behind() {
    const THREADS: usize = 4;
    const CONNECTIONS: usize = 2_500;
    let files = || fs::read_dir("/proc/self/fd").unwrap().count();
    run(async move {
        let (listener, address) = listen();
        let before = files();
        let clients = (0..THREADS).map(|_| {
            thread::spawn(move || {
                for number in 0..CONNECTIONS {
                    let mut client = TcpStream::connect(address).unwrap();
                    client.write_all(&[7; 5_000]).unwrap();
                    if number % 2 == 0 {
                        let mut reply = [0; 5_000];
                        client.read_exact(&mut reply).unwrap();
                    }
                }
            })
        });
        let clients: Vec<_> = clients.collect();
        let open = Rc::new(Cell::new(0));
        for _ in 0..THREADS * CONNECTIONS {
            let (reader, writer) = listener.accept().await.unwrap();
            let count = open.clone();
            count.set(count.get() + 1);
            spawn(async move {
                echo(reader, writer).await;
                count.set(count.get() - 1);
            });
        }
        clients.into_iter().for_each(|client| client.join().unwrap());
        // The ring holds a file until its last operation has ended.
        let deadline = Instant::now() + Duration::from_secs(30);
        while open.get() > 0 || files() > before {
            assert!(Instant::now() < deadline, "{} connections, {} files", open.get(), files());
            sleep(Duration::from_millis(1)).await;
        }
    })
    .unwrap();
}

/// The kernel delivers a limited number of completions for each entry.
#[test]
fn one_yield_takes_in_all_that_has_arrived() {
    const CONNECTIONS: usize = 100;
    run(async {
        let (listener, address) = listen();
        let (woken, mut clients) = (Rc::new(Cell::new(0)), Vec::new());
        for _ in 0..CONNECTIONS {
            clients.push(TcpStream::connect(address).unwrap());
            let (mut reader, _) = listener.accept().await.unwrap();
            let woken = woken.clone();
            spawn(async move {
                reader.read(&mut BytesMut::new()).await.unwrap();
                woken.set(woken.get() + 1);
            });
        }
        sleep(Duration::from_millis(10)).await;
        clients.iter_mut().for_each(|client| client.write_all(b"ping").unwrap());
        // Blocks, as a long turn does.
        thread::sleep(Duration::from_millis(500));
        yield_now().await;
        assert_eq!(woken.get(), CONNECTIONS);
    })
    .unwrap();
}
