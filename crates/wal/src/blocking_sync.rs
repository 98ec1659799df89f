//! Carries out sync plans in the calling thread, for drivers without an executor.

use std::{fs::File, io, os::unix::fs::FileExt, sync::Arc};

use crate::{
    MappedPages, WalError, log::Log, pages::Pages, segment::in_memory, sync_plan::SyncPlan,
};

/// Carries out the [`SyncPlan`]s of a log, one at a time.
///
/// The log is needed only to take the pages of a plan, and may be appended to while
/// [`BlockingSync::carry_out`] blocks.
#[derive(Debug, Default)]
pub struct BlockingSync {
    /// What [`BlockingSync::carry_out`] does next.
    next: Option<NextSync>,
    copy: Pages,
}

#[derive(Debug)]
enum NextSync {
    Mapped(MappedPages),
    /// Writes the copy to this file. Appends may change the log's last page during the write.
    Direct(Arc<File>),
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

    /// Takes what the next plan makes durable. Copies the pages, unless they are mapped.
    ///
    /// # Panics
    /// Panics if the plan is not the log's next one.
    pub fn copy_pages(&mut self, log: &Log, plan: &SyncPlan) {
        if let Some(pages) = log.mapped_pages(plan) {
            self.next = Some(NextSync::Mapped(pages));
            return;
        }
        let pages = log.pages(plan);
        self.copy.take(pages.len()).copy_from_slice(pages);
        self.next = Some(NextSync::Direct(log.syncing().file().clone()));
    }

    /// Carries out the plan whose pages were taken last.
    ///
    /// # Errors
    /// An error of the file. Not retryable: the contents of the disk are unknown after it.
    ///
    /// # Panics
    /// Panics if no pages were taken since the last call.
    pub fn carry_out(&mut self, plan: &SyncPlan) -> io::Result<()> {
        match self.next.take().expect("the pages were taken") {
            NextSync::Mapped(pages) => pages.sync(),
            NextSync::Direct(file) => {
                let len = in_memory(plan.pages.end - plan.pages.start);
                file.write_all_at(self.copy.take(len), plan.pages.start)
            }
        }
    }
}
