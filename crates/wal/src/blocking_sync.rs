//! Carries out sync plans in the calling thread, for drivers without an executor.

use std::{fs::File, io, os::unix::fs::FileExt, sync::Arc};

use crate::{WalError, log::Log, pages::Pages, sync_plan::SyncPlan};

/// Carries out the [`SyncPlan`]s of a log, one at a time.
///
/// The pages of a plan are copied first, because appends may change the last one during the write.
/// So the log is needed for the copy only, and may be appended to while
/// [`BlockingSync::carry_out`] blocks.
#[derive(Debug, Default)]
pub struct BlockingSync {
    /// The file of the plan whose pages were copied, until it is carried out.
    file: Option<Arc<File>>,
    pages: Pages,
}

impl BlockingSync {
    /// Carries out all plans of a log, so that everything is durable.
    ///
    /// # Errors
    /// [`WalError::Io`] if a write has failed. Not retryable: see [`Log::sync_failed`].
    pub fn sync_all(&mut self, log: &mut Log) -> Result<(), WalError> {
        while let Some(plan) = log.sync_plan() {
            self.copy_pages(log, &plan);
            let written = self.carry_out(&plan).inspect_err(|_| log.sync_failed());
            written.map_err(WalError::io("sync", &plan.path))?;
            log.synced(&plan);
        }
        Ok(())
    }

    /// Copies what the next plan writes.
    ///
    /// # Panics
    /// Panics if the plan is not the log's next one.
    pub fn copy_pages(&mut self, log: &Log, plan: &SyncPlan) {
        let pages = log.pages(plan);
        self.pages.take(pages.len()).copy_from_slice(pages);
        self.file = Some(log.syncing().file().clone());
    }

    /// Carries out the plan whose pages were copied last.
    ///
    /// # Errors
    /// An error of the file. Not retryable: the contents of the disk are unknown after it.
    ///
    /// # Panics
    /// Panics if no pages were copied since the last call.
    pub fn carry_out(&mut self, plan: &SyncPlan) -> io::Result<()> {
        let file = self.file.take().expect("the pages were copied");
        let len = usize::try_from(plan.pages.end - plan.pages.start);
        file.write_all_at(self.pages.take(len.expect("the pages are in memory")), plan.pages.start)
    }
}
