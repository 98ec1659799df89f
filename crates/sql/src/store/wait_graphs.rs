//! The waits for locks in the whole cluster, which the sessions of a process fetch together.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use palisade_client::Client;
use palisade_wire::{PeerAddress, WaitGraph};
use tokio::sync::Mutex;

use crate::environment::Environment;

/// A process pauses between two fetches for this long for each shard, and at most for the second.
/// So the requests that a shard gets hardly grow with the size of the cluster.
const PAUSE_PER_SHARD: Duration = Duration::from_millis(1);
const MAX_PAUSE: Duration = Duration::from_millis(500);

/// How long a list of the shards is used.
const SHARDS_LIFETIME: Duration = Duration::from_secs(1);

/// The last graph of a process. Clones share it.
#[derive(Clone, Debug, Default)]
pub(super) struct WaitGraphs(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    /// With the time at which its fetch began.
    latest: Option<(Arc<WaitGraph>, Instant)>,
    shards: Vec<PeerAddress>,
    shards_until: Option<Instant>,
}

impl WaitGraphs {
    /// Returns a graph whose fetch has begun after some time.
    pub(super) async fn fetch(
        &self,
        client: &Client,
        environment: &Environment,
        after: Instant,
    ) -> Arc<WaitGraph> {
        let (mut state, client) = (self.0.lock().await, client.internal());
        if let Some((graph, began)) = &state.latest {
            if *began > after {
                return graph.clone();
            }
            let pause = MAX_PAUSE.min(PAUSE_PER_SHARD * state.shards.len() as u32);
            environment.sleep_until(*began + pause).await;
        }
        let began = environment.now();
        if state.shards_until.is_none_or(|until| until <= began)
            && let Ok(shards) = client.shards().await
        {
            (state.shards, state.shards_until) = (shards, Some(began + SHARDS_LIFETIME));
        }
        let graph = Arc::new(client.lock_waits(&state.shards).await);
        state.latest = Some((graph.clone(), began));
        graph
    }
}
