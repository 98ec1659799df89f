//! The signals that stop a node as planned.

use std::{ffi::c_int, fs};

use signal_hook::consts::{SIGHUP, TERM_SIGNALS};

/// Returns SIGTERM, SIGQUIT and SIGINT, and SIGHUP unless the process ignores it, as under `nohup`.
/// Call it before any handler is installed.
pub fn stop_signals() -> Vec<c_int> {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let ignored = ignored.and_then(|mask| u128::from_str_radix(mask.trim(), 16).ok());
    let hangup = ignored.is_some_and(|mask| mask & 1 << (SIGHUP - 1) == 0).then_some(SIGHUP);
    TERM_SIGNALS.iter().copied().chain(hangup).collect()
}
