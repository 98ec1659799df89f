//! Syncs the log of a shard. Each sync covers all entries that have arrived when it starts.

use std::{io, process, rc::Rc, time::Duration};

use futures_lite::future;

use crate::{
    config::LogConfig,
    executor::Executor,
    reactor::{LogFile, sleep, yield_now},
};

/// The kernel's error number for an I/O error.
const EIO: i32 = 5;

/// How much longer a sync takes after [`LogConfig::slow_after_syncs`].
const SLOW_SYNC: Duration = Duration::from_millis(20);

/// Syncs the log whenever it is not durable to its end, for as long as the shard lives.
///
/// A failed sync ends the process. The disk or the page cache may have dropped earlier pages, so a
/// retry could hide the loss.
pub(crate) async fn sync_log(executor: Rc<Executor>, log: LogConfig, fails_after: Option<u64>) {
    let mut file = LogFile::default();
    let mut syncs = 0;
    loop {
        if executor.next_sync().is_none() {
            executor.appended.wait().await;
            continue;
        }
        append_arrived().await;
        let plan = executor.next_sync().expect("only this task syncs");
        let began_us = executor.now_us();
        let synced = match executor.mapped_pages(&plan) {
            Some(pages) => file.sync_mapped(&plan, pages).await,
            None => file.write_direct(&plan, |at, out| executor.copy_pages(&plan, at, out)).await,
        };
        syncs += 1;
        if log.slow_after_syncs.is_some_and(|after| syncs > after) {
            sleep(SLOW_SYNC).await;
        }
        let synced = match synced {
            Ok(()) if fails_after.is_some_and(|after| syncs > after) => {
                Err(io::Error::from_raw_os_error(EIO))
            }
            synced => synced,
        };
        if let Err(error) = synced {
            executor.sync_failed();
            tracing::error!(
                "a sync of {} failed: {error}. Nothing more is acknowledged. Check the disk; \
                 the next start trusts only what it reads back",
                plan.path.display()
            );
            process::abort();
        }
        executor.synced(&plan, began_us);
    }
}

/// Lets the shard append the entries that have arrived, which would otherwise miss this sync and
/// wait for a whole further one. Waits for no event or timer, and for a few turns at most.
async fn append_arrived() {
    // Messages leave, and the readers take in what the kernel has received.
    yield_now().await;
    // The readers have woken the turn, which appends.
    future::yield_now().await;
    // The turn has woken the writers, whose messages leave together with the sync.
    future::yield_now().await;
}
