//! The process of a local node. It returns after a kill, so that a failover can be watched.

use std::{
    env,
    fs::{self, File},
    io,
    os::unix::process::{CommandExt, ExitStatusExt},
    path::{Path, PathBuf},
    process::{Child, Command, ExitStatus, Stdio},
    time::{Duration, Instant},
};

use palisade_wire::NodeId;
use rustix::process::{Pid, Signal, kill_process};

use crate::{Failure, failed, output::print_error};

/// How long a node stays down after it was killed or stopped.
const RESTART_PAUSE: Duration = Duration::from_secs(15);

/// The lines of a failed node's log that are shown.
const LAST_LINES: usize = 3;

/// A node. It is killed when this is dropped, and ends by itself if this process is killed.
#[derive(Debug)]
pub(super) struct NodeProcess {
    node: NodeId,
    config: PathBuf,
    state: State,
}

#[derive(Debug)]
enum State {
    Running(Child),
    Down { until: Instant },
}

impl NodeProcess {
    pub(super) fn start(node: NodeId, config: PathBuf) -> Result<Self, Failure> {
        let child =
            spawn(&config).map_err(|error| failed(format!("cannot start {node}: {error}")))?;
        Ok(Self { node, config, state: State::Running(child) })
    }

    /// Returns the id of the process, or `None` while the node is down.
    pub(super) fn pid(&self) -> Option<u32> {
        match &self.state {
            State::Running(child) => Some(child.id()),
            State::Down { .. } => None,
        }
    }

    /// Restarts the node when that is due. Fails if it has ended with an error.
    pub(super) fn supervise(&mut self) -> Result<(), Failure> {
        let node = self.node;
        match &mut self.state {
            State::Running(child) => {
                let Some(status) = child.try_wait().map_err(failed)? else { return Ok(()) };
                self.state = State::Down { until: Instant::now() + RESTART_PAUSE };
                self.check(status)?;
                print_error(format_args!("{node} has ended, and returns in {RESTART_PAUSE:?}"));
            }
            State::Down { until } if Instant::now() >= *until => {
                *self = Self::start(node, self.config.clone())?;
                let pid = self.pid().expect("it was just started");
                print_error(format_args!("{node} has returned as process {pid}"));
            }
            State::Down { .. } => {}
        }
        Ok(())
    }

    /// Makes the node drain and end.
    pub(super) fn begin_stop(&self) {
        if let State::Running(child) = &self.state {
            // A suspended node must run to drain. A failure means that it has ended.
            for signal in [Signal::TERM, Signal::CONT] {
                let _ = kill_process(Pid::from_child(child), signal);
            }
        }
    }

    /// Waits until the node has ended. It limits the time of its drain.
    pub(super) fn wait(mut self) -> Result<(), Failure> {
        let State::Running(child) = &mut self.state else { return Ok(()) };
        // Waiting would close this pipe, which ends the node before its drain.
        let _input = child.stdin.take();
        let status = child.wait().map_err(failed)?;
        self.check(status)
    }

    /// Fails with the end of the node's log, unless it was stopped or killed.
    fn check(&self, status: ExitStatus) -> Result<(), Failure> {
        let kills = [Signal::KILL, Signal::TERM].map(|signal| Some(signal.as_raw()));
        if status.success() || kills.contains(&status.signal()) {
            return Ok(());
        }
        let log = fs::read(log_path(&self.config)).unwrap_or_default();
        let log = String::from_utf8_lossy(&log);
        let lines: Vec<_> = log.lines().collect();
        let cause = match lines.last().and_then(|line| line.strip_prefix("error: ")) {
            Some(error) => error.to_owned(),
            None => {
                format!("{status}\n{}", lines[lines.len().saturating_sub(LAST_LINES)..].join("\n"))
            }
        };
        Err(failed(format!("{} has failed: {cause}", self.node)))
    }
}

impl Drop for NodeProcess {
    fn drop(&mut self) {
        if let State::Running(child) = &mut self.state {
            // An error means that the process has ended.
            let _ = child.kill().and_then(|()| child.wait());
        }
    }
}

fn log_path(config: &Path) -> PathBuf {
    config.with_extension("log")
}

fn spawn(config: &Path) -> io::Result<Child> {
    let log = File::options().create(true).append(true).open(log_path(config))?;
    Command::new(env::current_exe()?)
        .args(["start", "--stop-with-parent", "--config"])
        .arg(config)
        // Ctrl-C must not reach the nodes too: a second signal would end their drain.
        .process_group(0)
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(log)
        .spawn()
}
