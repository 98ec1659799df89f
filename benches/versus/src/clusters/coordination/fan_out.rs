//! Deliveries to many watchers of one prefix, while writers put as fast as they can.
//!
//! Only events that reach a watcher count. The writers do not wait for the watchers, so the lag at
//! the end shows whether the watchers have kept up.
//!
//! Equal watches of one Palisade client share their requests. With distinct prefixes that all hold
//! the keys, the servers send each event to each watcher.

use std::{
    cell::{Cell, RefCell},
    rc::Rc,
    time::{Duration, Instant},
};

use futures_util::future::try_join_all;

use super::{
    figures::{Figure, Unit},
    service::{Connection, Delivery, Receiver, Service, Watches},
    timing::{Timing, beside},
    writers::{Stamp, WRITERS, Writers},
};

const CONNECTIONS: usize = 10;
const WATCHERS_PER_CONNECTION: usize = 100;
const PREFIX: &str = "events/";

/// The puts of a run, and how far each watcher has received them.
struct Ledger {
    /// For each writer, the times at which its puts were acknowledged.
    acknowledged: RefCell<Vec<Vec<Instant>>>,
    watchers: RefCell<Vec<Position>>,
    puts: Cell<u64>,
    deliveries: Cell<u64>,
}

#[derive(Clone)]
struct Position {
    version: u64,
    /// For each writer, the number of its puts that have arrived.
    received: [usize; WRITERS],
}

pub(super) async fn measure(
    service: &impl Service,
    timing: Timing,
    are_distinct: bool,
) -> anyhow::Result<Vec<Figure>> {
    let writers = Writers::connect(service).await?;
    let connections = try_join_all((0..CONNECTIONS).map(|_| service.connect())).await?;
    let prefix = |watcher| PREFIX.to_owned() + &"/".repeat(if are_distinct { watcher } else { 0 });
    let prefixes: Vec<_> = (0..WATCHERS_PER_CONNECTION).map(prefix).collect();
    let longest = prefix(WATCHERS_PER_CONNECTION - 1);
    let watches = try_join_all(connections.iter().map(|it| it.watch(prefixes.clone()))).await?;
    let ledger = Rc::new(Ledger::new());
    let followers = watches.into_iter().enumerate().map(|(connection, watches)| {
        let (ledger, first) = (ledger.clone(), connection * WATCHERS_PER_CONNECTION);
        let receiver: Receiver = Rc::new(move |it| ledger.deliver(first + it.watch, &it));
        watches.follow(receiver)
    });
    let follow = async { try_join_all(followers).await.map(|ends| ends[0]) };
    let key = |stamp: Stamp| format!("{longest}{}/{}", stamp.writer, stamp.sequence);
    let write = writers.run(key, |stamp| ledger.acknowledge(stamp));
    let rates =
        async { Ok(tokio::join!(timing.rate(&ledger.deliveries), timing.rate(&ledger.puts))) };
    let (deliveries, puts) = beside(follow, beside(write, rates)).await?;
    Ok(vec![
        Figure::new("deliveries/s", Unit::PerSecond, deliveries),
        Figure::new("puts/s", Unit::PerSecond, puts),
        Figure::new("lag of the slowest at the end", Unit::Micros, ledger.lag().as_micros() as f64),
    ])
}

impl Ledger {
    fn new() -> Self {
        let start = Position { version: 0, received: [0; WRITERS] };
        Self {
            acknowledged: vec![Vec::new(); WRITERS].into(),
            watchers: vec![start; CONNECTIONS * WATCHERS_PER_CONNECTION].into(),
            puts: Cell::new(0),
            deliveries: Cell::new(0),
        }
    }

    fn acknowledge(&self, stamp: Stamp) {
        self.acknowledged.borrow_mut()[stamp.writer].push(Instant::now());
        self.puts.update(|puts| puts + 1);
    }

    /// Counts a delivery. Fails if the watcher has missed a put, or receives one twice or late.
    fn deliver(&self, watcher: usize, delivery: &Delivery<'_>) -> anyhow::Result<()> {
        let Stamp { writer, sequence } = Stamp::of(delivery.value)?;
        let position = &mut self.watchers.borrow_mut()[watcher];
        let expected = position.received[writer];
        anyhow::ensure!(
            sequence == expected,
            "watcher {watcher} receives put {sequence} of writer {writer} instead of {expected}"
        );
        anyhow::ensure!(
            delivery.version >= position.version,
            "watcher {watcher} receives version {} after {}",
            delivery.version,
            position.version
        );
        (position.version, position.received[writer]) = (delivery.version, sequence + 1);
        self.deliveries.update(|deliveries| deliveries + 1);
        Ok(())
    }

    /// Returns the age of the oldest acknowledged put that a watcher has not received.
    fn lag(&self) -> Duration {
        let (acknowledged, watchers) = (self.acknowledged.borrow(), self.watchers.borrow());
        let missing = watchers.iter().flat_map(|watcher| {
            acknowledged.iter().zip(watcher.received).filter_map(|(times, next)| times.get(next))
        });
        missing.min().map_or(Duration::ZERO, Instant::elapsed)
    }
}
