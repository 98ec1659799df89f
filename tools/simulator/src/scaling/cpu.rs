//! The model of a node's CPU: what each kind of work takes, and the quota that limits it.
//!
//! The instructions of puts and entries follow from the cases `put/1`, `put/64` and `get/64` of
//! `cargo costs`, which a test checks. The kernel's times are those of the machine on the
//! performance page.

use std::ops::Sub;

use palisade_shard::CpuTimes;

/// The period of a quota, in nanoseconds.
const PERIOD_NS: u64 = 10_000_000;

/// The instructions for one put at its leader or head, beside those of each replica.
const REQUEST_INSTRUCTIONS: u64 = 4_800;

/// The instructions for one put of 256 bytes at each replica.
const COMMAND_INSTRUCTIONS: u64 = 4_300;

/// The instructions for one entry at each replica, with its messages and its turns.
const ENTRY_INSTRUCTIONS: u64 = 20_600;

/// The instructions to send a heartbeat, and those to receive one.
const HEARTBEAT_INSTRUCTIONS: u64 = 2_000;
const TICK_INSTRUCTIONS: u64 = 10_000;

/// A shard meets cold caches, so it runs about one instruction in each nanosecond.
const INSTRUCTION_NS: u64 = 1;

/// The kernel's time for a sync of the log, and for each KiB in it.
const SYNC_NS: u64 = 190_000;
const LOGGED_KIB_NS: u64 = 1_000;

/// All time for each KiB of an SSTable: to collect or read its rows, to write it, and for its share
/// of the history.
const STORED_KIB_NS: u64 = 10_000;

/// The kernel's time to send on a socket, to receive on one, and for each KiB of a snapshot.
const SEND_NS: u64 = 15_000;
const RECEIVE_NS: u64 = 8_000;
const COPIED_KIB_NS: u64 = 3_000;

/// The time to wake a thread that sleeps.
const WAKE_NS: u64 = 20_000;

/// A kind of work that takes CPU time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Activity {
    /// The work for each put, which no batch saves.
    Puts,
    /// The work for each entry of a log.
    Entries,
    /// Syncs of the log.
    Syncs,
    /// Sockets, and the wake-ups of the shard's thread.
    Messages,
    /// Heartbeats and ticks.
    Heartbeats,
    /// SSTables, and the snapshots of moves.
    Storage,
}

impl Activity {
    /// All kinds.
    pub const ALL: [Self; 6] =
        [Self::Puts, Self::Entries, Self::Syncs, Self::Messages, Self::Heartbeats, Self::Storage];

    /// Returns its name within a sentence.
    pub fn name(self) -> &'static str {
        match self {
            Self::Puts => "puts",
            Self::Entries => "entries",
            Self::Syncs => "syncs",
            Self::Messages => "messages",
            Self::Heartbeats => "heartbeats",
            Self::Storage => "storage",
        }
    }
}

/// What a node has done in one step.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Work {
    pub(super) requests: u64,
    /// The commands that it has applied.
    pub(super) commands: u64,
    pub(super) entries: u64,
    pub(super) entry_bytes: u64,
    pub(super) syncs: u64,
    /// The sockets on which it has sent or received anything but heartbeats.
    pub(super) sends: u64,
    pub(super) receives: u64,
    pub(super) sent_heartbeats: u64,
    pub(super) received_heartbeats: u64,
    pub(super) ticks: u64,
    /// Bytes of SSTables and checkpoints.
    pub(super) stored_bytes: u64,
    /// Bytes of snapshots that it has sent or received.
    pub(super) copied_bytes: u64,
    /// Why its thread was woken, if that had slept.
    pub(super) woken_for: Option<Activity>,
}

impl Work {
    fn instructions(&self, activity: Activity) -> u64 {
        let heartbeats = self.sent_heartbeats + self.received_heartbeats;
        match activity {
            Activity::Puts => {
                self.requests * REQUEST_INSTRUCTIONS + self.commands * COMMAND_INSTRUCTIONS
            }
            Activity::Entries => self.entries * ENTRY_INSTRUCTIONS,
            Activity::Heartbeats => {
                heartbeats * HEARTBEAT_INSTRUCTIONS + self.ticks * TICK_INSTRUCTIONS
            }
            Activity::Syncs | Activity::Messages | Activity::Storage => 0,
        }
    }

    fn kernel_ns(&self, activity: Activity) -> u64 {
        let wake_ns = if self.woken_for == Some(activity) { WAKE_NS } else { 0 };
        let own_ns = match activity {
            Activity::Puts => self.entry_bytes * LOGGED_KIB_NS / 1024,
            Activity::Entries => 0,
            Activity::Syncs => self.syncs * SYNC_NS,
            Activity::Messages => self.sends * SEND_NS + self.receives * RECEIVE_NS,
            Activity::Heartbeats => {
                self.sent_heartbeats * SEND_NS + self.received_heartbeats * RECEIVE_NS
            }
            Activity::Storage => {
                (self.stored_bytes * STORED_KIB_NS + self.copied_bytes * COPIED_KIB_NS) / 1024
            }
        };
        wake_ns + own_ns
    }
}

/// CPU time by activity, in nanoseconds.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct CpuUse([u64; Activity::ALL.len()]);

impl CpuUse {
    pub(super) fn ns(&self, activity: Activity) -> u64 {
        self.0[activity as usize]
    }

    pub(super) fn total_ns(&self) -> u64 {
        self.0.iter().sum()
    }
}

impl Sub for CpuUse {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        Self(Activity::ALL.map(|activity| self.ns(activity) - other.ns(activity)))
    }
}

/// One core under a quota. Work runs at full speed until the quota of its period is used up, and
/// continues in the next period.
#[derive(Debug)]
pub(super) struct Cpu {
    quota_ns: u64,
    period_ends_ns: u64,
    left_ns: u64,
    /// The end of the last work.
    free_ns: u64,
    used: CpuUse,
    throttled_ns: u64,
}

impl Cpu {
    /// Returns a whole core, whose periods begin at a random time.
    pub(super) fn new(random: &mut fastrand::Rng) -> Self {
        Self {
            quota_ns: PERIOD_NS,
            period_ends_ns: random.u64(..PERIOD_NS),
            left_ns: 0,
            free_ns: 0,
            used: CpuUse::default(),
            throttled_ns: 0,
        }
    }

    /// Sets the part of each further period that it may use.
    pub(super) fn limit(&mut self, share: f64) {
        self.quota_ns = (share * PERIOD_NS as f64) as u64;
    }

    /// Returns the first time from `now_us` on at which further work can begin.
    pub(super) fn free_us(&self, now_us: u64) -> u64 {
        now_us.max(self.free_ns.div_ceil(1_000))
    }

    /// Does some work after all earlier work, and returns when it ends.
    pub(super) fn run(&mut self, work: &Work, now_us: u64) -> u64 {
        let mut needed_ns = 0;
        for activity in Activity::ALL {
            let ns = work.instructions(activity) * INSTRUCTION_NS + work.kernel_ns(activity);
            self.used.0[activity as usize] += ns;
            needed_ns += ns;
        }
        self.free_ns = self.free_ns.max(now_us * 1_000);
        while needed_ns > 0 {
            if self.left_ns == 0 && self.free_ns < self.period_ends_ns {
                self.throttled_ns += self.period_ends_ns - self.free_ns;
                self.free_ns = self.period_ends_ns;
            }
            if self.period_ends_ns <= self.free_ns {
                let late_ns = (self.free_ns - self.period_ends_ns) % PERIOD_NS;
                self.period_ends_ns = self.free_ns - late_ns + PERIOD_NS;
                self.left_ns = self.quota_ns;
            }
            let step_ns = needed_ns.min(self.left_ns).min(self.period_ends_ns - self.free_ns);
            needed_ns -= step_ns;
            self.left_ns -= step_ns;
            self.free_ns += step_ns;
        }
        self.free_us(now_us)
    }

    pub(super) fn used(&self) -> CpuUse {
        self.used
    }

    /// Returns what a node would read from its kernel.
    pub(super) fn times(&self) -> CpuTimes {
        let used_us = self.used.total_ns() / 1_000;
        CpuTimes {
            shard_us: used_us,
            run_queue_us: Some(self.throttled_ns / 1_000),
            process_us: used_us,
            limit_us: (self.quota_ns * 1_000_000 / PERIOD_NS) as u32,
            has_quota: self.quota_ns < PERIOD_NS,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a figure from the budgets of `cargo costs`.
    fn counted(case: &str, figure: &str) -> f64 {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../costs/budgets.toml");
        let budgets = std::fs::read_to_string(path).unwrap();
        let (_, figures) = budgets.split_once(&format!("[cases.\"{case}\"]")).unwrap();
        let value = figures.lines().find_map(|line| line.strip_prefix(&format!("{figure} = ")));
        value.unwrap().parse().unwrap()
    }

    #[test]
    fn instructions_are_those_of_the_counted_costs() {
        // A get is little more than a request, at the client and at the leader.
        let of_client = counted("get/64", "instructions") - REQUEST_INSTRUCTIONS as f64;
        for case in ["put/1", "put/64", "put-over-twelve/64"] {
            let of_put = (REQUEST_INSTRUCTIONS + 3 * COMMAND_INSTRUCTIONS) as f64;
            let of_entries = counted(case, "log_entries") * ENTRY_INSTRUCTIONS as f64;
            let ratio = (of_client + of_put + of_entries) / counted(case, "instructions");
            assert!((0.9..1.1).contains(&ratio), "the model has {ratio:.2} of {case}");
        }
    }

    #[test]
    fn work_beyond_the_quota_continues_in_the_next_period() {
        let mut cpu = Cpu { period_ends_ns: 0, ..Cpu::new(&mut fastrand::Rng::with_seed(1)) };
        cpu.limit(0.1);
        let ticks = |ticks| Work { ticks, ..Work::default() };
        assert_eq!(cpu.run(&ticks(60), 2_000), 2_600);
        assert_eq!(cpu.run(&ticks(60), 2_100), 10_200);
        assert_eq!(cpu.run(&ticks(100), 39_500), 40_500, "an idle period saves no quota");
        assert_eq!((cpu.times().process_us, cpu.times().run_queue_us), (2_200, Some(7_000)));
    }
}
