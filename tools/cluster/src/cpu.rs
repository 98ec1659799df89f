//! Processor time of processes, as the kernel accounts it.

use std::{cell::RefCell, fs};

/// User and system time of a set of processes.
#[derive(Debug)]
pub struct CpuMeter {
    /// Process id and last reading in microseconds, which stays after the process has ended.
    processes: RefCell<Vec<(u32, u64)>>,
    read_us: fn(u32) -> Option<u64>,
}

impl CpuMeter {
    /// Reads the time of the processes with these ids from now on.
    pub fn new(pids: Vec<u32>) -> Self {
        Self::reading(pids, process_cpu_us)
    }

    /// Like [`CpuMeter::new`], but the time of a process includes that of the children of its main
    /// thread, even if they start later or have ended.
    pub fn with_children(pids: Vec<u32>) -> Self {
        Self::reading(pids, family_cpu_us)
    }

    fn reading(pids: Vec<u32>, read_us: fn(u32) -> Option<u64>) -> Self {
        let read = |pid| (pid, read_us(pid).unwrap_or(0));
        Self { processes: RefCell::new(pids.into_iter().map(read).collect()), read_us }
    }

    /// Returns the time of each process so far, in microseconds. For a process that has ended, it
    /// is the last reading.
    pub fn cpu_us(&self) -> Vec<u64> {
        let mut processes = self.processes.borrow_mut();
        for (pid, last_us) in processes.iter_mut() {
            *last_us = (self.read_us)(*pid).unwrap_or(0).max(*last_us);
        }
        processes.iter().map(|(_, us)| *us).collect()
    }
}

/// Returns the user and system time of this process so far, in microseconds, or 0 if unknown.
pub fn own_cpu_us() -> u64 {
    process_cpu_us(std::process::id()).unwrap_or(0)
}

/// Returns the user and system time of a process and its threads so far, in microseconds.
fn process_cpu_us(pid: u32) -> Option<u64> {
    total_us(pid, 2)
}

fn family_cpu_us(pid: u32) -> Option<u64> {
    let own_us = total_us(pid, 4)?;
    let children = fs::read_to_string(format!("/proc/{pid}/task/{pid}/children")).ok()?;
    let children = children.split_whitespace().filter_map(|it| family_cpu_us(it.parse().ok()?));
    Some(own_us + children.sum::<u64>())
}

/// Adds the first `count` times of a process: user, system, and both for children that have ended.
fn total_us(pid: u32, count: usize) -> Option<u64> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    // The name, in parentheses, may hold spaces. The times begin at the 12th field after it.
    let (_, fields) = stat.rsplit_once(')')?;
    let times = fields.split_whitespace().skip(11).take(count);
    let ticks: Option<u64> = times.map(|ticks| ticks.parse::<u64>().ok()).sum();
    Some(ticks? * 1_000_000 / rustix::param::clock_ticks_per_second())
}
