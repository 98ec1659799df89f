//! The directory with the results of one run.

use std::{
    fs::{self, File},
    io::{self, BufWriter, Write},
    path::Path,
};

use crate::error::ChaosError;

/// The files that a run may write, except for its experiment and the logs of its nodes.
const RESULTS: [&str; 4] = ["report.html", "results.json", "registers.jsonl", "transactions.jsonl"];

pub(crate) struct Output<'a>(&'a Path);

impl<'a> Output<'a> {
    /// Creates the directory. Removes the results of an earlier run, which could pass for new ones.
    pub(crate) fn create(dir: &'a Path) -> Result<Self, ChaosError> {
        fs::create_dir_all(dir).map_err(failed(dir))?;
        for name in (0..=9).map(log_name).chain(RESULTS.map(str::to_owned)) {
            let path = dir.join(name);
            if path.exists() {
                fs::remove_file(&path).map_err(failed(&path))?;
            }
        }
        Ok(Self(dir))
    }

    pub(crate) fn write(
        &self,
        name: &str,
        fill: impl FnOnce(&mut BufWriter<File>) -> io::Result<()>,
    ) -> Result<(), ChaosError> {
        let path = self.0.join(name);
        let mut file = BufWriter::new(File::create(&path).map_err(failed(&path))?);
        fill(&mut file).and_then(|()| file.flush()).map_err(failed(&path))
    }

    pub(crate) fn write_text(&self, name: &str, text: &str) -> Result<(), ChaosError> {
        self.write(name, |file| file.write_all(text.as_bytes()))
    }

    pub(crate) fn copy_log(&self, node: u16, log: &Path) -> Result<(), ChaosError> {
        self.write(&log_name(node), |file| io::copy(&mut File::open(log)?, file).map(drop))
    }
}

fn log_name(node: u16) -> String {
    format!("node-{node}.log")
}

fn failed(path: &Path) -> impl FnOnce(io::Error) -> ChaosError {
    |source| ChaosError::Output { path: path.to_owned(), source }
}
