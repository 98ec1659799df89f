//! Random reads of single pages, past the page cache: the most that cold gets can reach.

use std::{
    fs::{self, File},
    os::unix::fs::{FileExt, OpenOptionsExt},
    path::Path,
    time::Duration,
};

use super::closed_loop::{self, Run};
use crate::logs::direct_file::{self, PAGE_BYTES, Pages};

#[repr(align(4096))]
struct Page([u8; PAGE_BYTES]);

/// Writes a file, reads it with some threads, and removes it. `measure` runs the reads. The file
/// must be as large as the data: reads of a smaller one are faster.
pub(super) fn measure<T>(
    (path, file_mib): (&Path, u64),
    (threads, duration): (usize, Duration),
    measure: impl FnOnce(&dyn Fn() -> anyhow::Result<Run>) -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    fs::write(path, [])?;
    let (file, mut mebibyte) = (direct_file::open(path)?, Pages::new(1 << 20));
    mebibyte.push(&vec![7; 1 << 20]);
    (0..file_mib).try_for_each(|at| mebibyte.write_to(&file, at << 20))?;
    let file = File::options().read(true).custom_flags(libc::O_DIRECT).open(path)?;
    let measured = measure(&|| {
        closed_loop::run(threads, duration, |random| {
            let at = random.u64(..file_mib << 20) / PAGE_BYTES as u64 * PAGE_BYTES as u64;
            Ok(file.read_exact_at(&mut Page([0; PAGE_BYTES]).0, at)?)
        })
    });
    fs::remove_file(path)?;
    measured
}
