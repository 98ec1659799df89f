//! One direction of one connection: reads at the pace of the uplink, and writes when bytes are due.

use std::{
    io,
    time::{Duration, Instant},
};

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::tcp::{ReadHalf, WriteHalf},
    sync::{
        Semaphore,
        mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel},
    },
    time::timeout_at,
};

use super::{
    link::Link,
    timer::Timer,
    uplink::{MAX_QUANTUM_BYTES, PACKET_BYTES},
};

/// Limit on the bytes in flight: the largest send buffer of Linux, by default.
const WINDOW_BYTES: usize = 4 << 20;

/// The shortest retransmission timeout of Linux.
const TIMEOUT: Duration = Duration::from_millis(200);

/// How often one packet is lost, at most. That holds up its connection for more than 6 s.
const MAX_LOSSES: u32 = 6;

/// How late this thread may run before a busy connection loses bandwidth.
const CATCH_UP: Duration = Duration::from_millis(10);

/// The bytes of one read, in flight. Without bytes, it is the end of the stream.
struct Chunk {
    bytes: Vec<u8>,
    /// When it arrives, unless it is lost.
    due: Instant,
    losses: u32,
}

pub(super) struct Pipe<'a> {
    link: &'a Link,
    /// The link that carries the acknowledgements.
    opposite: &'a Link,
    /// A permit for each further byte that may be in flight.
    window: Semaphore,
}

impl<'a> Pipe<'a> {
    pub(super) fn new(link: &'a Link, opposite: &'a Link) -> Self {
        Self { link, opposite, window: Semaphore::new(WINDOW_BYTES) }
    }

    /// Forwards bytes until the end of the stream has arrived.
    pub(super) async fn forward(self, from: ReadHalf<'_>, to: WriteHalf<'_>) -> io::Result<()> {
        let (sent, in_flight) = unbounded_channel();
        tokio::try_join!(biased; self.send(from, sent), self.deliver(in_flight, to)).map(drop)
    }

    async fn send(&self, mut from: ReadHalf<'_>, sent: UnboundedSender<Chunk>) -> io::Result<()> {
        let (mut buffer, mut timer) = (vec![0; MAX_QUANTUM_BYTES], Timer::default());
        let mut is_backlogged = false;
        loop {
            // The limit may change during the wait, so the quantum is chosen after it.
            from.readable().await?;
            let quantum = self.link.uplink.quantum_bytes();
            // A reset travels over the link like the end of the stream.
            let read = from.read(&mut buffer[..quantum]).await.unwrap_or(0);
            self.window.acquire_many(read as u32).await.map_err(io::Error::other)?.forget();
            let (now, shape) = (Instant::now(), self.link.shape());
            let ready = if is_backlogged { now - CATCH_UP } else { now };
            let departs = self.link.uplink.reserve(read, ready).map_or(now, |at| at.max(now));
            let (due, losses) = (departs + shape.delay, draw_losses(read, shape.loss));
            if sent.send(Chunk { bytes: buffer[..read].to_vec(), due, losses }).is_err()
                || read == 0
            {
                return Ok(());
            }
            is_backlogged = read == quantum;
            timer.sleep_until(departs).await?;
        }
    }

    async fn deliver(
        &self,
        mut in_flight: UnboundedReceiver<Chunk>,
        mut to: WriteHalf<'_>,
    ) -> io::Result<()> {
        let (mut next, mut timer) = (in_flight.recv().await, Timer::default());
        while let Some(mut chunk) = next.take() {
            if chunk.losses > 0 {
                let later = timeout_at((chunk.due + TIMEOUT).into(), in_flight.recv()).await;
                next = later.ok().flatten();
                chunk.due += self.retransmission(&chunk, next.as_ref());
            }
            timer.sleep_until(chunk.due).await?;
            self.link.wait_until_whole().await;
            if let Err(error) = to.write_all(&chunk.bytes).await {
                self.opposite.wait_until_whole().await;
                return Err(error);
            }
            self.window.add_permits(chunk.bytes.len());
            if next.is_none() {
                next = in_flight.recv().await;
            }
        }
        to.shutdown().await
    }

    /// Returns how much later a lost chunk arrives. The acknowledgement of the `next` one reveals
    /// the loss.
    fn retransmission(&self, lost: &Chunk, next: Option<&Chunk>) -> Duration {
        let round_trip = self.link.shape().delay + self.opposite.shape().delay;
        let unnoticed = next.map_or(TIMEOUT, |next| next.due.saturating_duration_since(lost.due));
        unnoticed.min(TIMEOUT) + round_trip + TIMEOUT * ((1 << (lost.losses - 1)) - 1)
    }
}

/// Returns the most times that one of the packets of a chunk is lost.
fn draw_losses(bytes: usize, loss: f64) -> u32 {
    let packets = if loss > 0.0 { bytes.div_ceil(PACKET_BYTES) } else { 0 };
    let of_packet = |_| (0..MAX_LOSSES).take_while(|_| fastrand::f64() < loss).count() as u32;
    (0..packets).map(of_packet).max().unwrap_or(0)
}
