//! Kills a child process in the middle of its commits.

use std::{
    env,
    io::{BufRead, BufReader},
    path::Path,
    process::{Command, Stdio},
    thread,
    time::Duration,
};

/// Runs the calling test in a child process, with `variable` set to `dir`. The child prints a
/// number after each commit. Kills it within `max_ms` of the first number, and returns the last.
pub(crate) fn last_number_before_kill(variable: &str, dir: &Path, max_ms: u64) -> u64 {
    let mut child = Command::new(env::current_exe().unwrap())
        .args([thread::current().name().unwrap(), "--exact", "--include-ignored"])
        .env(variable, dir)
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let lines = BufReader::new(child.stdout.take().unwrap()).lines();
    let mut numbers = lines.filter_map(|line| line.unwrap().parse().ok());
    let first = numbers.next().expect("the child commits");
    thread::sleep(Duration::from_millis(fastrand::u64(..max_ms)));
    child.kill().unwrap();
    assert_eq!(child.wait().unwrap().code(), None, "the child has ended by itself");
    numbers.last().unwrap_or(first)
}
