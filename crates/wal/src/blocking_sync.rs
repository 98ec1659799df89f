//! Carries out sync plans in the calling thread, for drivers without an executor.

use std::{
    fs::File,
    io,
    os::unix::fs::{FileExt, OpenOptionsExt},
    path::Path,
    sync::Arc,
};

use crate::{WalError, log::Log, pages::Pages, sync_plan::SyncPlan};

/// Carries out the [`SyncPlan`]s of a log, one at a time.
///
/// The pages of a plan are copied first, because appends may change the last one during the write.
/// So the log is needed for the copy only, and may be appended to while
/// [`BlockingSync::carry_out`] blocks.
#[derive(Debug, Default)]
pub struct BlockingSync {
    /// The file of the segment that was synced last.
    open: Option<(Arc<Path>, File)>,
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
    }

    /// Carries out the plan whose pages were copied last.
    ///
    /// # Errors
    /// An error of the file. Not retryable: the contents of the disk are unknown after it.
    pub fn carry_out(&mut self, plan: &SyncPlan) -> io::Result<()> {
        if self.open.as_ref().is_none_or(|(path, _)| *path != plan.path) {
            self.open = Some((plan.path.clone(), open(&plan.path)?));
        }
        let (_, file) = self.open.as_ref().expect("it was just opened");
        let len = usize::try_from(plan.pages.end - plan.pages.start);
        file.write_all_at(self.pages.take(len.expect("the pages are in memory")), plan.pages.start)
    }
}

/// Opens a segment. `O_DSYNC` makes a direct write as durable as a sync after it.
fn open(path: &Path) -> io::Result<File> {
    // Not the flags of rustix 1.1: its `DSYNC` is `O_SYNC`, which also syncs the file's times.
    let open = |flags| File::options().write(true).custom_flags(flags).open(path);
    match open(libc::O_DSYNC | libc::O_DIRECT) {
        // Some file systems have no direct writes.
        Err(error) if error.kind() == io::ErrorKind::InvalidInput => open(libc::O_DSYNC),
        opened => opened,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn direct_writes_sync_data_and_no_times() {
        let segment = tempfile::NamedTempFile::new().unwrap();
        let file = open(segment.path()).unwrap();
        let flags = rustix::fs::fcntl_getfl(file).unwrap().bits().cast_signed();
        assert_eq!(flags & libc::O_SYNC, libc::O_DSYNC);
    }
}
