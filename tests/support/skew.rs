//! Processes whose clocks are offset and drift, by a preloaded library.

use std::{fs, path::PathBuf, process::Command};

use tempfile::TempDir;

/// The built library.
pub(crate) struct Skew(TempDir);

impl Skew {
    pub(crate) fn build() -> Self {
        let skew = Self(tempfile::tempdir().unwrap());
        let source = skew.0.path().join("skew.c");
        fs::write(&source, include_str!("skew.c")).unwrap();
        let mut compiler = Command::new("cc");
        compiler.args(["-shared", "-fPIC", "-O1", "-o"]).arg(skew.library()).arg(source);
        assert!(compiler.status().unwrap().success());
        skew
    }

    fn library(&self) -> PathBuf {
        self.0.path().join("skew.so")
    }

    /// Returns the environment of a process whose wall clock is ahead and whose oscillator is fast.
    pub(crate) fn environment(&self, ahead_s: i64, drift_ppm: i64) -> Vec<(&'static str, String)> {
        let library = self.library().display().to_string();
        vec![("LD_PRELOAD", library), ("SKEW", format!("{ahead_s} {drift_ppm}"))]
    }
}
