//! Clients that put as fast as they can, and the values that they write.

use std::convert::Infallible;

use anyhow::Context;
use futures_util::future::try_join_all;

use super::service::{Connection, Service};

pub(super) const WRITERS: usize = 64;

/// Writers share a connection, so that their requests share packets.
const WRITERS_PER_CONNECTION: usize = 8;

/// The default of `palisade bench`.
const VALUE_BYTES: usize = 256;

/// Identifies a put. Its value begins with it.
#[derive(Clone, Copy)]
pub(super) struct Stamp {
    pub(super) writer: usize,
    /// The number of the writer's earlier puts.
    pub(super) sequence: usize,
}

impl Stamp {
    pub(super) fn value(self) -> Vec<u8> {
        let mut value = vec![0; VALUE_BYTES];
        let (stamp, rest) = value.split_at_mut(2 * size_of::<usize>());
        stamp.copy_from_slice([self.writer, self.sequence].map(usize::to_be_bytes).as_flattened());
        fastrand::fill(rest);
        value
    }

    pub(super) fn of(value: &[u8]) -> anyhow::Result<Self> {
        let stamp = value.as_chunks().0.first_chunk().context("a value has no stamp")?;
        let [writer, sequence] = stamp.map(usize::from_be_bytes);
        Ok(Self { writer, sequence })
    }
}

pub(super) struct Writers<C> {
    connections: Vec<C>,
}

impl<C: Connection> Writers<C> {
    pub(super) async fn connect(service: &impl Service<Connection = C>) -> anyhow::Result<Self> {
        let connections = (0..WRITERS / WRITERS_PER_CONNECTION).map(|_| service.connect());
        Ok(Self { connections: try_join_all(connections).await? })
    }

    /// Puts until a put fails. Each writer has one put in flight.
    pub(super) async fn run(
        &self,
        key: impl Fn(Stamp) -> String,
        on_acknowledged: impl Fn(Stamp),
    ) -> anyhow::Result<Infallible> {
        let write = async |writer: usize| -> anyhow::Result<Infallible> {
            let connection = &self.connections[writer / WRITERS_PER_CONNECTION];
            let mut stamp = Stamp { writer, sequence: 0 };
            loop {
                connection.put(key(stamp), stamp.value()).await?;
                on_acknowledged(stamp);
                stamp.sequence += 1;
            }
        };
        try_join_all((0..WRITERS).map(write)).await.map(|ends| ends[0])
    }
}
