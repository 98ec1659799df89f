//! Finds the commit that `palisade --version` prints.
//!
//! The sources are the variable `PALISADE_COMMIT`, the record of `cargo package`, and Git, in this
//! order. Only release builds ask Git: Cargo rebuilds all tests of the package whenever this script
//! runs, which would be after each commit.
#![allow(clippy::disallowed_methods, reason = "reads the checkout")]

use std::{env, fs, path::Path, process::Command};

fn main() {
    println!("cargo::rerun-if-env-changed=PALISADE_COMMIT");
    let named = env::var("PALISADE_COMMIT").ok().filter(|commit| !commit.is_empty());
    let commit =
        named.or_else(commit_of_package).or_else(|| match env::var("PROFILE").as_deref() {
            Ok("release") => commit_of_checkout(),
            _ => Some("not recorded in a debug build".to_owned()),
        });
    println!("cargo::rustc-env=BUILD_COMMIT={}", commit.as_deref().unwrap_or("unknown"));
}

fn commit_of_package() -> Option<String> {
    let record = fs::read_to_string(".cargo_vcs_info.json").ok()?;
    record.split('"').skip_while(|part| *part != "sha1").nth(2).map(str::to_owned)
}

fn commit_of_checkout() -> Option<String> {
    // The sources may have been unpacked inside an unrelated repository.
    git(&["ls-files", "--error-unmatch", "build.rs"])?;
    let branch = git(&["rev-parse", "--symbolic-full-name", "HEAD"])?;
    for name in ["HEAD", "logs/HEAD", &branch] {
        let path = git(&["rev-parse", "--git-path", name])?;
        // A missing file would count as changed in every build.
        if Path::new(&path).exists() {
            println!("cargo::rerun-if-changed={path}");
        }
    }
    git(&["rev-parse", "HEAD"])
}

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
