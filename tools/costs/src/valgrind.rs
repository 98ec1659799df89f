//! Runs each case in a child process under cachegrind.
//!
//! The child works in a directory of its own, and prints its costs as TOML.

use std::{env, fs, path::Path, process::Command, thread};

use parking_lot::Mutex;
use serde::de::DeserializeOwned;

use crate::{case::Case, costs::Costs, counters::PROFILES, failure::Failure};

/// Keeps the C library from `rep movsb` and `rep stosb`, which count once for each byte.
const TUNABLES: &str =
    "glibc.cpu.x86_rep_movsb_threshold=0x40000000:glibc.cpu.x86_rep_stosb_threshold=0x40000000";

/// Counts cases on all cores. Returns their costs by name, in the given order.
pub(crate) fn count_all(
    cases: &[Case],
    profiles: Option<&Path>,
) -> Result<Vec<(String, Costs)>, Failure> {
    let mut results: Vec<_> = cases.iter().map(|_| None).collect();
    // The last cases take longest.
    let pending = Mutex::new(cases.iter().zip(&mut results).rev());
    let next = || pending.lock().next();
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(|| {
                while let Some((case, result)) = next() {
                    let name = case.to_string();
                    *result = Some(match count_in_child(&name, profiles) {
                        Ok(costs) => Ok((name, costs)),
                        Err(error) => Err(format!("{name}: {error}").into()),
                    });
                }
            });
        }
    });
    results.into_iter().flatten().collect()
}

/// Returns what the child prints for a case.
pub(crate) fn count_in_child<T: DeserializeOwned>(
    name: &str,
    profiles: Option<&Path>,
) -> Result<T, Failure> {
    let dir = tempfile::tempdir()?;
    let output = Command::new("valgrind")
        .args(["--quiet", "--tool=cachegrind", "--cache-sim=no", "--cachegrind-out-file=%p"])
        .arg(env::current_exe()?)
        .args(["--case", name])
        .env("GLIBC_TUNABLES", TUNABLES)
        .current_dir(&dir)
        .output()
        .map_err(|error| format!("cannot run valgrind, which counts the instructions: {error}"))?;
    if !output.status.success() {
        return Err(
            format!("{}\n{}", output.status, String::from_utf8_lossy(&output.stderr)).into()
        );
    }
    if let Some(profiles) = profiles {
        fs::create_dir_all(profiles)?;
        for profile in PROFILES {
            let kept = profiles.join(format!("{}.{profile}", name.replace('/', "-")));
            fs::copy(dir.path().join(profile), kept)?;
        }
    }
    Ok(toml::from_slice(&output.stdout)?)
}
