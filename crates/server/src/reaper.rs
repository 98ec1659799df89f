//! Runs the reaper while this node leads range 0, on a thread with a client of the cluster.
//!
//! The client connects only once the cluster may have an expiry or a lease. Until then, the thread
//! asks the node's own replica of those records. A node without one connects at once.

use std::{io, thread, time::Duration};

use futures_lite::future::or;
use palisade_sync::Sender;
use tokio::{sync::oneshot, task::LocalSet, time::sleep};

use crate::{
    shard_command::{ReaperDuty, ShardCommand},
    web::Access,
};

/// Time between two looks at the shards.
const INTERVAL: Duration = Duration::from_millis(200);

/// The first and the longest pause after the client has failed. Each try is a login.
const PAUSES: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(30)];

/// Starts the thread. It ends with the process, and no stop waits for it.
pub(crate) fn spawn(access: Access, shards: Vec<Sender<ShardCommand>>) -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let run = move || LocalSet::new().block_on(&runtime, reap_while_due(&access, &shards));
    thread::Builder::new().name("palisade-reaper".to_owned()).spawn(run).map(drop)
}

async fn reap_while_due(access: &Access, shards: &[Sender<ShardCommand>]) {
    loop {
        sleep(INTERVAL).await;
        if is_due(shards).await == Some(true) && may_have_expiries(shards).await {
            let relieved = async {
                while is_due(shards).await != Some(false) {
                    sleep(INTERVAL).await;
                }
            };
            or(relieved, reap(access)).await;
        }
    }
}

/// Runs the reaper, and connects again after each failure.
async fn reap(access: &Access) {
    let [mut pause, longest] = PAUSES;
    loop {
        let error = match access.connect_local().await {
            Ok(client) => client.internal().reap().await,
            Err(error) => error,
        };
        tracing::warn!("expired keys and leases are not deleted for {pause:?}: {error}");
        sleep(pause).await;
        pause = longest.min(2 * pause);
    }
}

/// Returns whether this node is to run the reaper, or `None` if its first shard can't be asked.
async fn is_due(shards: &[Sender<ShardCommand>]) -> Option<bool> {
    Some(duty_of(shards.first()?).await?.is_due)
}

async fn may_have_expiries(shards: &[Sender<ShardCommand>]) -> bool {
    for shard in shards {
        if duty_of(shard).await.is_some_and(|duty| duty.has_no_expiries) {
            return false;
        }
    }
    true
}

/// Returns the answer of a shard, or `None` if its mailbox is full or it has ended.
async fn duty_of(shard: &Sender<ShardCommand>) -> Option<ReaperDuty> {
    let (sender, receiver) = oneshot::channel();
    shard.try_send(ShardCommand::ReaperDuty(sender)).ok()?;
    receiver.await.ok()
}
