//! The calls that the cases need of a database.

use std::{convert::Infallible, rc::Rc};

/// A running cluster.
pub(super) trait Service {
    type Connection: Connection;

    /// Opens a client with its own sockets, whose work is done by the calling thread.
    async fn connect(&self) -> anyhow::Result<Self::Connection>;

    /// Returns the processor time of all nodes so far.
    fn cpu_us(&self) -> u64;
}

pub(super) trait Connection {
    type Watches: Watches;
    type Contender: Contender;

    async fn put(&self, key: String, value: Vec<u8>) -> anyhow::Result<()>;

    /// Begins a watch of each prefix. All puts after the return reach them.
    async fn watch(&self, prefixes: Vec<String>) -> anyhow::Result<Self::Watches>;

    /// Takes a lease, with which to contend for the lock `name`.
    async fn contender(&self, name: &str) -> anyhow::Result<Self::Contender>;
}

/// The watches of one connection.
pub(super) trait Watches {
    /// Passes each put to `receiver`, until it or a watch fails.
    async fn follow(self, receiver: Receiver) -> anyhow::Result<Infallible>;
}

pub(super) type Receiver = Rc<dyn Fn(Delivery<'_>) -> anyhow::Result<()>>;

/// A put that has reached a watch.
pub(super) struct Delivery<'a> {
    /// The position of the watch's prefix in [`Connection::watch`].
    pub(super) watch: usize,
    /// The timestamp or revision of the put.
    pub(super) version: u64,
    pub(super) value: &'a [u8],
}

/// A client of one lock.
pub(super) trait Contender {
    type Guard;

    async fn acquire(&mut self) -> anyhow::Result<Self::Guard>;

    async fn release(&mut self, guard: Self::Guard) -> anyhow::Result<()>;
}
