//! The duties of the node that leads range 0: it runs the reaper, and follows the change feeds.
//! They run on one thread, with clients of the cluster.
//!
//! A client connects only once the cluster may have an expiry, a lease or a feed. Until then, the
//! thread asks the node's own replica of those records. A node without one connects at once.

use std::{
    cell::{Cell, RefCell},
    convert::Infallible,
    io, thread,
    time::{Duration, Instant},
};

use futures_lite::future::or;
use palisade_client::{Client, ClientError};
use palisade_sync::Sender;
use tokio::{sync::oneshot, task::LocalSet, time::sleep};

use crate::{
    BackupRecord,
    duty_reports::{Needs, Progress},
    shard_command::ShardCommand,
    web::Access,
};

/// Time between two looks at the shards, and at the change feeds.
const INTERVAL: Duration = Duration::from_millis(200);
const FEEDS_INTERVAL: Duration = Duration::from_secs(15);

/// The first and the longest pause after the reaper's client has failed. Each try is a login.
const PAUSES: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(30)];

/// Starts the thread. It ends with the process, and no stop waits for it.
pub(crate) fn spawn(access: Access, shards: Vec<Sender<ShardCommand>>) -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let run = move || {
        let (progress, failing_since) = (RefCell::default(), Cell::default());
        LocalSet::new()
            .block_on(&runtime, Duties { access, shards, progress, failing_since }.run());
    };
    thread::Builder::new().name("palisade-duties".to_owned()).spawn(run).map(drop)
}

struct Duties {
    access: Access,
    shards: Vec<Sender<ShardCommand>>,
    progress: RefCell<Progress>,
    /// Since when the reaper has had no client.
    failing_since: Cell<Option<Instant>>,
}

impl Duties {
    async fn run(self) {
        loop {
            self.wait_until_due(true).await;
            or(self.wait_until_due(false), or(self.reap(), self.follow_feeds())).await;
            self.progress.take();
            self.failing_since.take();
        }
    }

    /// Reports the progress to the first shard, until that answers as expected.
    async fn wait_until_due(&self, expected: bool) {
        loop {
            sleep(INTERVAL).await;
            let mut progress = self.progress.borrow().clone();
            progress.expiry_lag +=
                self.failing_since.get().map_or(Duration::ZERO, |it| it.elapsed());
            if ask(&self.shards[0], Some(progress)).await.is_some_and(|it| it.is_due == expected) {
                return;
            }
        }
    }

    /// Waits until no shard shows that a duty is unnecessary.
    async fn wait_until_needed(&self, is_unnecessary: fn(Needs) -> bool) {
        for shard in &self.shards {
            while ask(shard, None).await.is_some_and(is_unnecessary) {
                sleep(INTERVAL).await;
            }
        }
    }

    /// Runs the reaper, and connects again after each failure.
    async fn reap(&self) {
        self.wait_until_needed(|needs| needs.has_no_expiries).await;
        let [mut pause, longest] = PAUSES;
        loop {
            let error = match self.access.connect_local().await {
                Ok(client) => {
                    let Err(error) = self.reap_with(&client).await;
                    error
                }
                Err(error) => error,
            };
            self.failing_since.update(|since| since.or(Some(Instant::now())));
            tracing::warn!("expired keys and leases are not deleted for {pause:?}: {error}");
            sleep(pause).await;
            pause = longest.min(2 * pause);
        }
    }

    /// Runs the reaper while there are records, until the client can make no more calls.
    async fn reap_with(&self, client: &Client) -> Result<Infallible, ClientError> {
        let report_lag = |lag| {
            self.failing_since.take();
            self.progress.borrow_mut().expiry_lag = lag;
        };
        loop {
            if client.internal().needs_reaper().await? {
                client.internal().reap(None, report_lag).await?;
            }
            report_lag(Duration::ZERO);
            sleep(INTERVAL).await;
            self.wait_until_needed(|needs| needs.has_no_expiries).await;
        }
    }

    /// Lists the change feeds from time to time. After a failure, the last list stays.
    async fn follow_feeds(&self) {
        self.wait_until_needed(|needs| needs.has_no_feeds).await;
        loop {
            if let Ok(client) = self.access.connect_local().await {
                while let Ok(feeds) = client.change_feeds().await {
                    if let Ok(backups) = BackupRecord::read_all(&client, &feeds).await {
                        self.progress.borrow_mut().backups = backups;
                    }
                    self.progress.borrow_mut().feeds = feeds;
                    sleep(FEEDS_INTERVAL).await;
                }
            }
            sleep(FEEDS_INTERVAL).await;
        }
    }
}

/// Returns the answer of a shard, or `None` if its mailbox is full or it has ended.
async fn ask(shard: &Sender<ShardCommand>, progress: Option<Progress>) -> Option<Needs> {
    let (sender, receiver) = oneshot::channel();
    shard.try_send(ShardCommand::Duties(progress, sender)).ok()?;
    receiver.await.ok()
}
