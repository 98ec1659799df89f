//! The least that a durable write can take: a page of a file is overwritten and synced.

use std::{
    fs::{self, File},
    os::unix::fs::FileExt,
    path::Path,
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use super::tasks::{self, Run};
use crate::logs::direct_file::{self, PAGE_BYTES, Pages};

const FILE_PAGES: u64 = 4_096;

/// The files of both ways in which a log can be written.
pub(super) struct BareSync {
    direct: File,
    cached: File,
}

impl BareSync {
    pub(super) fn create(dir: &Path) -> anyhow::Result<Self> {
        let paths = ["bare direct", "bare cached"].map(|name| dir.join(name));
        paths.iter().try_for_each(|path| fs::write(path, []))?;
        let direct = direct_file::open(&paths[0])?;
        let cached = File::options().write(true).open(&paths[1])?;
        let page = page();
        // Page by page, so that the page cache holds no larger units.
        for at in (0..FILE_PAGES).map(|page| page * PAGE_BYTES as u64) {
            page.write_to(&direct, at)?;
            page.write_to(&cached, at)?;
        }
        cached.sync_all()?;
        Ok(Self { direct, cached })
    }

    /// Measures writes past the page cache, and writes through it.
    pub(super) fn run(&self, duration: Duration) -> anyhow::Result<[Run; 2]> {
        let (page, writes) = (page(), AtomicU64::new(0));
        let next = || writes.fetch_add(1, Ordering::Relaxed) % FILE_PAGES * PAGE_BYTES as u64;
        let direct = tasks::run(1, duration, |_| page.write_to(&self.direct, next()))?;
        let cached = tasks::run(1, duration, |_| {
            self.cached.write_all_at(&[7; PAGE_BYTES], next())?;
            Ok(self.cached.sync_data()?)
        })?;
        Ok([direct, cached])
    }
}

fn page() -> Pages {
    let mut page = Pages::new(PAGE_BYTES);
    page.push(&[7; PAGE_BYTES]);
    page
}
