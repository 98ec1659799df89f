//! The processes below this one.

use std::{collections::BTreeMap, fs, io, path::Path, thread, time::Duration};

use rustix::{
    io::Errno,
    process::{
        Pid, Signal, WaitOptions, WaitStatus, getpid, kill_process, set_child_subreaper, wait,
    },
};

/// The pause between two rounds of [`kill_all`].
const KILL_PAUSE: Duration = Duration::from_millis(2);

/// Makes this process the parent of each descendant whose own parent ends. So none leaves the tree.
pub(super) fn adopt_orphans() -> io::Result<()> {
    Ok(set_child_subreaper(Some(getpid()))?)
}

/// Sends a signal to all descendants. Returns false if it has reached none that still runs.
pub(super) fn signal_all(signal: Signal) -> bool {
    let mut children = children_by_parent();
    let (mut parents, mut has_reached_any) = (vec![getpid().as_raw_pid()], false);
    while let Some(parent) = parents.pop() {
        for child in children.remove(&parent).unwrap_or_default() {
            has_reached_any |= kill_process(child.pid, signal).is_ok() && !child.is_zombie;
            parents.push(child.pid.as_raw_pid());
        }
    }
    has_reached_any
}

/// Kills all descendants that this process may signal, and waits for their end. A descendant may
/// fork during a round, so there are several.
pub(super) fn kill_all() {
    while signal_all(Signal::KILL) {
        thread::sleep(KILL_PAUSE);
    }
    // A zombie that is left would pass to the parent of this process, which may be suspended.
    reap(|_, _| {});
}

/// Collects the children that have ended. Returns false if no child is left.
pub(super) fn reap(mut on_end: impl FnMut(Pid, WaitStatus)) -> bool {
    loop {
        match wait(WaitOptions::NOHANG) {
            Ok(Some((pid, status))) => on_end(pid, status),
            Ok(None) => return true,
            Err(Errno::INTR) => {}
            Err(_) => return false,
        }
    }
}

struct Process {
    pid: Pid,
    parent: i32,
    is_zombie: bool,
}

impl Process {
    /// Reads a directory of `/proc`. Returns `None` unless it is that of a process.
    fn read(dir: &Path) -> Option<Self> {
        let pid = Pid::from_raw(dir.file_name()?.to_str()?.parse().ok()?)?;
        let stat = fs::read(dir.join("stat")).ok()?;
        let stat = String::from_utf8_lossy(&stat);
        // The name, in parentheses, may hold any byte.
        let mut fields = stat.rsplit_once(')')?.1.split_whitespace();
        Some(Self { pid, is_zombie: fields.next()? == "Z", parent: fields.next()?.parse().ok()? })
    }
}

fn children_by_parent() -> BTreeMap<i32, Vec<Process>> {
    let mut children = BTreeMap::<_, Vec<_>>::new();
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    for process in entries.filter_map(|entry| Process::read(&entry.path())) {
        children.entry(process.parent).or_default().push(process);
    }
    children
}
