//! Files that the releases have written. They never change.

use std::{
    fs::File,
    path::{Path, PathBuf},
};

use tempfile::TempDir;

/// Returns the path of a fixture, such as `0dc50e9/embedded.tar.zst`.
pub(crate) fn path(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/released/fixtures").join(name)
}

/// Unpacks a `.tar.zst` fixture into a new directory.
pub(crate) fn unpack(name: &str) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    let archive = zstd::Decoder::new(File::open(path(name)).unwrap()).unwrap();
    tar::Archive::new(archive).unpack(dir.path()).unwrap();
    dir
}
