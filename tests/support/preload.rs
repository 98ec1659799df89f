//! Processes with another name service, by a preloaded library.

use std::{env, fs, path::Path, process::Command};

use tempfile::TempDir;

use super::{text, this_test};

/// A built library.
struct Library(TempDir);

impl Library {
    fn build(code: &str) -> Self {
        let library = Self(tempfile::tempdir().unwrap());
        let source = library.0.path().join("library.c");
        fs::write(&source, code).unwrap();
        let mut compiler = Command::new("cc");
        compiler.args(["-shared", "-fPIC", "-O1", "-o", &library.path()]).arg(source).arg("-ldl");
        assert!(compiler.status().unwrap().success());
        library
    }

    fn path(&self) -> String {
        self.0.path().join("library.so").display().to_string()
    }
}

/// Runs a test in a process that takes host names from the files in a directory, as its children
/// do. The variable `PALISADE_TEST_HOSTS` gives a child another directory.
pub(crate) fn with_own_names(test: impl FnOnce(&Path)) {
    if let Some(hosts) = env::var_os("PALISADE_TEST_HOSTS") {
        return test(hosts.as_ref());
    }
    let library = Library::build(include_str!("hosts.c"));
    let mut test = this_test();
    let output = test
        .env("LD_PRELOAD", library.path())
        .env("PALISADE_TEST_HOSTS", library.0.path())
        .output();
    let output = output.unwrap();
    assert!(output.status.success(), "{}", text(&output));
}
