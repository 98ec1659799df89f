//! Bounds the connections of the HTTP port, so that no address can keep the others out.

use std::{cmp::Reverse, time::Duration};

use tokio::{
    task::{JoinHandle, spawn_local, yield_now},
    time::timeout,
};

use crate::access::source::Source;

/// Connections at once.
const MAX_CONNECTIONS: usize = 128;

/// Time limit of a connection.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(10);

/// The tasks that serve connections.
#[derive(Debug, Default)]
pub(super) struct Connections {
    /// Oldest first.
    open: Vec<(Source, JoinHandle<()>)>,
}

impl Connections {
    /// Starts the task of a connection. At a full port, it ends the oldest one of the source that
    /// has the most. Waiting instead would let that source fill the kernel's queue.
    pub(super) async fn spawn(&mut self, source: Source, serving: impl Future + 'static) {
        self.open.retain(|(_, task)| !task.is_finished());
        if self.open.len() >= MAX_CONNECTIONS {
            let count = |source| self.open.iter().filter(|(other, _)| *other == source).count();
            let oldest = (0..self.open.len()).min_by_key(|at| Reverse(count(self.open[*at].0)));
            self.open.remove(oldest.expect("the port is full")).1.abort();
        }
        let task = spawn_local(async { drop(timeout(CONNECTION_TIMEOUT, serving).await) });
        self.open.push((source, task));
        // The open connections advance before the next one is accepted.
        yield_now().await;
    }
}

#[cfg(test)]
mod tests {
    use std::{future::pending, net::IpAddr};

    use tokio::task::LocalSet;

    use super::*;

    #[tokio::test]
    async fn source_with_the_most_connections_gives_way() {
        let source = |last| Source::from(IpAddr::from([192, 0, 2, last]));
        let mut connections = Connections::default();
        let local = LocalSet::new();
        for last in [1].into_iter().chain([2; MAX_CONNECTIONS]).chain([3]) {
            local.run_until(connections.spawn(source(last), pending::<()>())).await;
        }
        let count = |last| connections.open.iter().filter(|open| open.0 == source(last)).count();
        assert_eq!([1, 2, 3].map(count), [1, MAX_CONNECTIONS - 2, 1]);
    }
}
