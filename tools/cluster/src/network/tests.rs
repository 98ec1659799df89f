//! Times are only checked against lower bounds, which hold on a busy machine too.

use std::{
    io::{Read, Write},
    net::{SocketAddr, TcpListener, TcpStream},
    time::Instant,
};

use super::*;

const MS: Duration = Duration::from_millis(1);

/// Node 0, which dials, and node 1.
struct Pair {
    network: Network,
    listener: TcpListener,
    proxy: SocketAddr,
    _thread: ProxyThread,
}

impl Pair {
    fn new() -> Self {
        let any = SocketAddr::from(([127, 0, 0, 1], 0));
        let (network, listener) = (Network::new(2), TcpListener::bind(any).unwrap());
        let (targets, thread) =
            (vec![listener.local_addr().unwrap()], ProxyThread::start().unwrap());
        let route = Route { targets, forth: network.link(0, 1), back: network.link(1, 0) };
        let proxy = thread.listen(any, route.into()).unwrap();
        Self { network, listener, proxy, _thread: thread }
    }

    fn connect(&self) -> (TcpStream, TcpStream) {
        (TcpStream::connect(self.proxy).unwrap(), self.listener.accept().unwrap().0)
    }
}

/// Checks that bytes arrive unchanged, and returns how long they took.
fn transfer(mut from: &TcpStream, mut to: &TcpStream, bytes: usize) -> Duration {
    let sent: Vec<_> = (0..bytes).map(|at| (at % 251) as u8).collect();
    let (mut received, start) = (vec![0; bytes], Instant::now());
    from.write_all(&sent).unwrap();
    to.read_exact(&mut received).unwrap();
    assert!(received == sent);
    start.elapsed()
}

fn is_silent(stream: &TcpStream) -> bool {
    stream.set_read_timeout(Some(30 * MS)).unwrap();
    let is_silent = stream.peek(&mut [0]).is_err();
    stream.set_read_timeout(None).unwrap();
    is_silent
}

#[test]
fn delay_and_count_belong_to_the_sender_although_it_did_not_dial() {
    let pair = Pair::new();
    let (zero, one) = pair.connect();
    transfer(&zero, &one, 7);
    pair.network.change_link(1, 0, |link| link.delay = 21 * MS);
    assert!(transfer(&one, &zero, 100) > 20 * MS);
    assert_eq!(pair.network.sent_bytes(), [7, 100]);
}

#[test]
fn bandwidth_is_limited_and_a_backlog_starves_no_other_connection() {
    let pair = Pair::new();
    pair.network.set_bandwidth(0, Some(100_000));
    let ((mut bulk, _unread), (zero, one)) = (pair.connect(), pair.connect());
    bulk.set_nonblocking(true).unwrap();
    let backlog = bulk.write(&vec![0; 1 << 20]).unwrap() as u64;
    assert!(transfer(&zero, &one, 5_000) > 49 * MS);
    assert!(pair.network.sent_bytes()[0] < backlog);
}

#[test]
fn cut_holds_a_bounded_amount_in_one_direction_until_it_heals() {
    let pair = Pair::new();
    let (mut zero, mut one) = pair.connect();
    pair.network.change_link(0, 1, |link| link.is_cut = true);
    zero.set_write_timeout(Some(30 * MS)).unwrap();
    let mut sent = 0;
    while let Ok(written) = zero.write(&vec![0; 1 << 20]) {
        sent += written;
        assert!(sent < 64 << 20, "the proxy buffers without a bound");
    }
    transfer(&one, &zero, 10);
    drop(zero);
    assert!(is_silent(&one));
    pair.network.change_link(0, 1, |link| link.is_cut = false);
    assert_eq!(one.read_to_end(&mut Vec::new()).unwrap(), sent);
}

#[test]
fn lost_packet_without_a_successor_arrives_after_a_timeout() {
    let pair = Pair::new();
    let (zero, one) = pair.connect();
    pair.network.change_link(0, 1, |link| link.loss = 0.05);
    assert!((0..1_000).any(|_| transfer(&zero, &one, 10) > 199 * MS));
}

#[test]
fn silenced_connection_stays_open_until_the_proxy_ends() {
    let pair = Pair::new();
    let (mut zero, mut one) = pair.connect();
    transfer(&zero, &one, 1);
    pair.network.silence_connections(0, 1);
    zero.write_all(b"lost").unwrap();
    let fresh = pair.connect();
    transfer(&fresh.0, &fresh.1, 1);
    assert!(is_silent(&one));
    drop(pair);
    assert_eq!(one.read(&mut [0]).unwrap(), 0);
}
