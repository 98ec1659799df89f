//! The processes of a cluster.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use anyhow::Context;
use palisade_bench::Peer;
use palisade_cluster::CpuMeter;
use rustix::process::{Pid, Signal, kill_process};
use tokio::time::{sleep, timeout};

const START_TIMEOUT: Duration = Duration::from_secs(60);

/// Lines of the servers' output that an error quotes.
const LAST_LINES: usize = 5;

/// Servers that are stopped when this is dropped.
pub(super) struct Processes {
    children: Vec<Child>,
    stop_signal: Signal,
    /// The output of all servers.
    log: PathBuf,
}

impl Processes {
    pub(super) fn new(dir: &Path, stop_signal: Signal) -> Self {
        Self { children: Vec::new(), stop_signal, log: dir.join("servers.log") }
    }

    pub(super) fn add(&mut self, mut command: Command) -> anyhow::Result<()> {
        let log = File::options().create(true).append(true).open(&self.log)?;
        let child = command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn();
        self.children
            .push(child.with_context(|| format!("cannot run {:?}", command.get_program()))?);
        Ok(())
    }

    /// Repeats `probe` until it succeeds. Fails if a server ends, or after [`START_TIMEOUT`].
    pub(super) async fn wait_for<T>(
        &mut self,
        probe: impl AsyncFn() -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        let start = Instant::now();
        loop {
            let error = match timeout(START_TIMEOUT, probe()).await {
                Ok(Ok(found)) => return Ok(found),
                Ok(Err(error)) => error,
                Err(elapsed) => elapsed.into(),
            };
            if !self.children.iter_mut().all(is_running) || start.elapsed() > START_TIMEOUT {
                let log = fs::read_to_string(&self.log)?;
                let lines: Vec<_> = log.lines().collect();
                let last = lines[lines.len().saturating_sub(LAST_LINES)..].join("\n");
                anyhow::bail!("{error:#}; the last output of the servers:\n{last}");
            }
            sleep(Duration::from_millis(100)).await;
        }
    }

    /// Returns a peer whose processor time is that of the servers and their children.
    pub(super) fn peer(&self, name: &str) -> Peer {
        Peer::new(name, Some(self.cpu_meter()))
    }

    pub(super) fn cpu_meter(&self) -> CpuMeter {
        CpuMeter::with_children(self.children.iter().map(Child::id).collect())
    }
}

fn is_running(child: &mut Child) -> bool {
    matches!(child.try_wait(), Ok(None))
}

impl Drop for Processes {
    fn drop(&mut self) {
        self.children.retain_mut(is_running);
        for child in &self.children {
            let _ = kill_process(Pid::from_child(child), self.stop_signal);
        }
        for child in &mut self.children {
            let _ = child.wait();
        }
    }
}
