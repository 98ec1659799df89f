//! The least that a durable write can take: a page of a file is overwritten and synced.

use std::{
    fs::File,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    sync::Arc,
};

use palisade_bench::{Peer, Trial};
use palisade_load::{Cause, Outcome, Scenario, Session};
use palisade_suite::TextTable;

use crate::logs::direct_file::{self, PAGE_BYTES, Pages};

const FILE_BYTES: u64 = 4_096 * PAGE_BYTES as u64;

/// Measures both ways in which a log can be written, for the duration of a trial each.
pub(super) async fn table(dir: &Path, trial: &Trial) -> anyhow::Result<TextTable> {
    let (trial, mut rows) = (Trial { clients: 1, ..trial.clone() }, Vec::new());
    for (name, is_direct) in [("with O_DIRECT", true), ("through the page cache", false)] {
        let scenario = Arc::new(BareSync { path: dir.join(name), is_direct });
        let run = Peer::new(name, None).measure_scenario(scenario, &trial).await?.run;
        if let Some(error) = run.first_error {
            anyhow::bail!("cannot write {name}: {error}");
        }
        rows.push(vec![name.to_owned(), format!("{} µs", run.latency_us.p50)]);
    }
    let headings = ["bare sync of one page", "p50"].map(str::to_owned).into();
    Ok(TextTable { name: "sync".to_owned(), headings, rows })
}

struct BareSync {
    path: PathBuf,
    is_direct: bool,
}

impl Scenario for BareSync {
    type Local = ();
    type Session = Writer;

    async fn connect(&self) -> Result<(), Cause> {
        Ok(())
    }

    async fn session(&self, (): &(), _: u32) -> Result<Writer, Cause> {
        let (cached, page) = (File::create(&self.path)?, page());
        let file = if self.is_direct { direct_file::open(&self.path)? } else { cached };
        // Page by page, so that the page cache holds no larger units.
        (0..FILE_BYTES).step_by(PAGE_BYTES).try_for_each(|at| page.write_to(&file, at))?;
        file.sync_all()?;
        Ok(Writer { file, is_direct: self.is_direct, page, offset: 0 })
    }
}

struct Writer {
    file: File,
    is_direct: bool,
    page: Pages,
    offset: u64,
}

impl Writer {
    fn write(&self) -> anyhow::Result<()> {
        if self.is_direct {
            return self.page.write_to(&self.file, self.offset);
        }
        self.file.write_all_at(&[7; PAGE_BYTES], self.offset)?;
        Ok(self.file.sync_data()?)
    }
}

impl Session for Writer {
    async fn run(&mut self) -> Outcome {
        self.offset = (self.offset + PAGE_BYTES as u64) % FILE_BYTES;
        Outcome::write("sync", self.write().map_err(Cause::from))
    }
}

fn page() -> Pages {
    let mut page = Pages::new(PAGE_BYTES);
    page.push(&[7; PAGE_BYTES]);
    page
}
