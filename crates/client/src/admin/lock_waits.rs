//! The calls by which patient transactions find and end their cycles of waits.

use std::time::Duration;

use futures_util::future::join_all;
use palisade_router::Call;
use palisade_wire::{
    LockChange, Outcome, Patience, PeerAddress, RangeId, ShardId, TxnId, WaitGraph,
};

use super::internal::InternalClient;
use crate::{Client, ClientError};

/// How long a shard may take to report its waits.
const REPORT_TIMEOUT: Duration = Duration::from_millis(400);

impl InternalClient<'_> {
    /// Returns the shards that the client knows.
    ///
    /// # Errors
    ///
    /// The client is closed. Not retryable.
    pub async fn shards(self) -> Result<Vec<PeerAddress>, ClientError> {
        let nodes = self.topology().await?.nodes;
        let of_nodes = nodes.iter().flat_map(|address| {
            let shards = (0..).zip(&address.client);
            shards.map(|(shard, _)| PeerAddress { node: address.node, shard: ShardId(shard) })
        });
        Ok(of_nodes.collect())
    }

    /// Returns the waits for locks at some shards, without those of shards that do not answer in
    /// time. Each shard reports those of another moment. Needs cluster version 22.
    pub async fn lock_waits(self, shards: &[PeerAddress]) -> WaitGraph {
        let client = self.0.with_timeout(REPORT_TIMEOUT);
        let reports = join_all(shards.iter().map(|at| client.call(Call::LockWaits(*at)))).await;
        let waits = reports.into_iter().filter_map(|report| match report {
            Ok(Outcome::LockWaits(waits)) => Some(waits),
            _ => None,
        });
        waits.flatten().collect()
    }

    /// Changes a request of a patient transaction, and does not wait for that.
    pub fn change_locks(self, range: RangeId, owner: TxnId, change: LockChange) {
        self.0.with_timeout(REPORT_TIMEOUT).send(Call::ChangeLocks { range, owner, change });
    }

    /// Returns a client whose commits fail with [`ClientError::Aborted`] instead of waiting long
    /// for the locks of others. Needs cluster version 22.
    pub fn giving_way(self) -> Client {
        Client { gives_way: true, ..self.0.clone() }
    }
}

impl Client {
    /// Returns the owner for a commit without reads that gives way.
    pub(crate) fn yielding_owner(&self) -> TxnId {
        self.next_owner().with_patience(Patience { label: 0, is_repeatable: true })
    }
}
