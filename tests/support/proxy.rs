//! TCP proxies: one that can stop forwarding on its open connections, one that delays, and a load
//! balancer.
#![allow(clippy::disallowed_methods, reason = "tests run on the real machine")]

use std::{
    io::{ErrorKind, Read, Write},
    net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
        mpsc::channel,
    },
    thread,
    time::{Duration, Instant},
};

/// Interval at which a silent connection looks whether it still forwards.
const LOOK: Duration = Duration::from_millis(20);

/// A proxy to one address. Runs until the process ends.
pub(crate) struct Proxy {
    pub(crate) port: u16,
    /// Connections of earlier generations forward nothing.
    generation: Arc<AtomicU64>,
}

impl Proxy {
    pub(crate) fn start(target: SocketAddr) -> Self {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let port = listener.local_addr().unwrap().port();
        let generation = Arc::new(AtomicU64::new(0));
        let current = generation.clone();
        thread::spawn(move || {
            for from in listener.incoming().map_while(Result::ok) {
                let Ok(to) = TcpStream::connect(target) else { continue };
                let (back, forth) = (to.try_clone().unwrap(), from.try_clone().unwrap());
                for (from, to) in [(from, to), (back, forth)] {
                    let (current, own) = (current.clone(), current.load(Ordering::Relaxed));
                    thread::spawn(move || {
                        forward(from, to, || current.load(Ordering::Relaxed) == own);
                    });
                }
            }
        });
        Self { port, generation }
    }

    /// Stops forwarding on all open connections, and keeps them open. New ones forward.
    pub(crate) fn silence(&self) {
        self.generation.fetch_add(1, Ordering::Relaxed);
    }
}

fn forward(mut from: TcpStream, mut to: TcpStream, is_current: impl Fn() -> bool) {
    from.set_read_timeout(Some(LOOK)).unwrap();
    to.set_nodelay(true).unwrap();
    let mut bytes = vec![0; 64 * 1024];
    while is_current() {
        match from.read(&mut bytes) {
            Ok(0) => return,
            Ok(read) if is_current() => {
                if to.write_all(&bytes[..read]).is_err() {
                    return;
                }
            }
            Ok(_) => {}
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {}
            Err(_) => return,
        }
    }
    // Both ends stay open, and nothing arrives at either.
    loop {
        thread::park();
    }
}

/// Starts a proxy that delivers everything after `delay_ms` milliseconds, in both directions.
/// Returns its port.
pub(crate) fn start_delaying_proxy(target: SocketAddr, delay_ms: Arc<AtomicU64>) -> u16 {
    start_balancer(vec![target], delay_ms)
}

/// Starts a delaying proxy that passes each connection to the next of the `targets`. Returns its
/// port.
pub(crate) fn start_balancer(targets: Vec<SocketAddr>, delay_ms: Arc<AtomicU64>) -> u16 {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let port = listener.local_addr().unwrap().port();
    thread::spawn(move || {
        for (from, target) in listener.incoming().map_while(Result::ok).zip(targets.iter().cycle())
        {
            let Ok(to) = TcpStream::connect(target) else { continue };
            let (back, forth) = (to.try_clone().unwrap(), from.try_clone().unwrap());
            for (from, to) in [(from, to), (back, forth)] {
                let delay_ms = delay_ms.clone();
                thread::spawn(move || forward_delayed(from, to, &delay_ms));
            }
        }
    });
    port
}

fn forward_delayed(mut from: TcpStream, mut to: TcpStream, delay_ms: &AtomicU64) {
    to.set_nodelay(true).unwrap();
    let (sender, delayed) = channel::<(Instant, Vec<u8>)>();
    thread::spawn(move || {
        for (due, bytes) in delayed {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            if to.write_all(&bytes).is_err() {
                break;
            }
        }
        // Fails if the other direction has closed it.
        let _ = to.shutdown(Shutdown::Both);
    });
    let mut bytes = vec![0; 64 * 1024];
    while let Ok(read) = from.read(&mut bytes)
        && read > 0
        && let delay = Duration::from_millis(delay_ms.load(Ordering::Relaxed))
        && sender.send((Instant::now() + delay, bytes[..read].to_vec())).is_ok()
    {}
}
