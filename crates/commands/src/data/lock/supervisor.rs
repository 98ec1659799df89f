//! `palisade supervise`: the parent of the command of `palisade lock`.
//!
//! | event | the command and all its descendants |
//! | --- | --- |
//! | the lease is valid for only the grace time, or the lock is lost | receive SIGTERM |
//! | the grace time or the validity ends | are killed |
//! | the pipe closes, because `palisade lock` was killed | are killed |
//! | a signal ends the command | are killed, before the lock is released |
//! | the command exits by itself | stay: it may have started a service |

use std::{
    ffi::{OsString, c_int},
    io::{self, ErrorKind},
    os::unix::process::CommandExt,
    path::PathBuf,
    process::Command,
    time::Duration,
};

use clap::Args;
use rustix::process::{
    Pid, Signal, WaitStatus, getpgid, getpgrp, kill_process, set_parent_process_death_signal,
};
use signal_hook::consts::{SIGTSTP, SIGTTIN, SIGTTOU};
use tokio::{
    io::{AsyncBufReadExt, BufReader, Lines},
    net::unix::pipe,
    signal::unix::{SignalKind, signal},
    time::sleep,
};

use super::{
    descendants,
    forwarding::forwarded_signals,
    order::{Order, uptime},
};
use crate::{Failure, failed, output::print_error, signals::StopSignals};

/// The exit status if the lock is lost while the command runs.
pub(super) const LOST: u8 = 76;

/// The exit statuses of a shell for a command that it can't run.
const NOT_EXECUTABLE: u8 = 126;
const NOT_FOUND: u8 = 127;

/// A timer does not count the time in which the machine sleeps, so none is longer than this.
const MAX_SLEEP: Duration = Duration::from_secs(1);

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// The pipe of the orders
    #[arg(long)]
    orders: PathBuf,
    /// The time between SIGTERM and SIGKILL
    #[arg(long)]
    grace_ms: u64,
    /// The program and its arguments
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

type Orders = Lines<BufReader<pipe::Receiver>>;

/// Returns the exit status that a shell reports for a process that a signal has ended.
pub(super) fn status_of_signal(number: c_int) -> u8 {
    u8::try_from(128 + number).unwrap_or(u8::MAX)
}

pub(crate) async fn run(arguments: Arguments) -> Result<(), Failure> {
    // Signals to the process group must neither end nor stop the supervisor.
    let _ignored = StopSignals::of(forwarded_signals().chain([SIGTSTP, SIGTTIN, SIGTTOU]))?;
    descendants::adopt_orphans().map_err(failed)?;
    let pipe = pipe::OpenOptions::new().open_receiver(&arguments.orders).map_err(failed)?;
    let (mut orders, grace) =
        (BufReader::new(pipe).lines(), Duration::from_millis(arguments.grace_ms));
    let end = match next_order(&mut orders).await {
        Some(Order::RunUntil(end)) if uptime() < end => end,
        _ => {
            print_error(format_args!("error: the lock was lost before the command could start"));
            return Failure::of_status(LOST);
        }
    };
    let command = spawn(&arguments.command)?;
    let mut supervisor = Supervisor { command, grace, end, termination: None };
    let status = supervisor.supervise(orders).await?;
    // Not earlier: a full pipe could block the message, and delay SIGKILL.
    if let Some(cause) = supervisor.termination {
        print_error(format_args!("error: {cause}: the command was terminated"));
    }
    Failure::of_status(status)
}

/// Returns `None` if `palisade lock` has ended.
async fn next_order(orders: &mut Orders) -> Option<Order> {
    Order::parse(&orders.next_line().await.ok()??)
}

#[expect(unsafe_code, reason = "only the child can set its own death signal")]
fn spawn(words: &[OsString]) -> Result<Pid, Failure> {
    let (program, arguments) = words.split_first().expect("a command is required");
    let mut command = Command::new(program);
    // It covers the case that both processes of this program are killed at once.
    let die_with_parent =
        || -> io::Result<()> { Ok(set_parent_process_death_signal(Some(Signal::KILL))?) };
    // SAFETY: The closure makes one system call. It neither allocates nor takes a lock.
    unsafe { command.args(arguments).pre_exec(die_with_parent) };
    command.spawn().map(|child| Pid::from_child(&child)).map_err(|error| {
        print_error(format_args!("error: the command {program:?} can't be run: {error}"));
        Failure::Status(if error.kind() == ErrorKind::NotFound {
            NOT_FOUND
        } else {
            NOT_EXECUTABLE
        })
    })
}

struct Supervisor {
    command: Pid,
    grace: Duration,
    /// The reading of [`uptime`] at which all descendants are killed.
    end: Duration,
    /// The cause, once they have received SIGTERM. `end` then stays.
    termination: Option<&'static str>,
}

impl Supervisor {
    async fn supervise(&mut self, mut orders: Orders) -> Result<u8, Failure> {
        let mut child_ended = signal(SignalKind::child()).map_err(failed)?;
        loop {
            if let Some(status) = self.reap() {
                return Ok(status);
            }
            // Orders come first: after a delay of this process, a later end may wait in the pipe.
            tokio::select! {
                biased;
                order = next_order(&mut orders) => match order {
                    Some(order) => self.follow(order),
                    None => break,
                },
                _ = child_ended.recv() => {}
                () = sleep(self.time_to_next_step().min(MAX_SLEEP)) => {
                    if self.time_to_next_step().is_zero() {
                        if self.termination.is_some() {
                            break;
                        }
                        self.terminate("the lease of the lock was not renewed in time");
                    }
                }
            }
        }
        descendants::kill_all();
        Ok(LOST)
    }

    /// Collects the children that have ended. Returns the exit status if the work is done.
    fn reap(&self) -> Option<u8> {
        let mut ended: Option<WaitStatus> = None;
        let has_children = descendants::reap(|pid, status| {
            ended = ended.or((pid == self.command).then_some(status));
        });
        if self.termination.is_some() {
            return (!has_children).then_some(LOST);
        }
        if let Some(number) = ended?.terminating_signal() {
            descendants::kill_all();
            return Some(status_of_signal(number));
        }
        ended?.exit_status().map(|status| u8::try_from(status).unwrap_or(u8::MAX))
    }

    fn follow(&mut self, order: Order) {
        match order {
            // The command may have ended, and another process may have its id.
            _ if self.termination.is_some() => {}
            Order::RunUntil(end) => self.end = self.end.max(end),
            Order::GroupSignal(_) if getpgid(Some(self.command)) == Ok(getpgrp()) => {}
            Order::Signal(number) | Order::GroupSignal(number) => {
                if let Some(signal) = Signal::from_named_raw(number) {
                    let _ = kill_process(self.command, signal);
                }
            }
            Order::Terminate => self.terminate("the lock was lost"),
        }
    }

    /// Returns the time until SIGTERM, or after that until SIGKILL.
    fn time_to_next_step(&self) -> Duration {
        let lead = if self.termination.is_some() { Duration::ZERO } else { self.grace };
        self.end.saturating_sub(uptime() + lead)
    }

    fn terminate(&mut self, cause: &'static str) {
        self.termination = Some(cause);
        self.end = self.end.min(uptime() + self.grace);
        descendants::signal_all(Signal::TERM);
    }
}
