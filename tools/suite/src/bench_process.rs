//! One run of `palisade bench`, in a process and a directory of its own.

use std::{
    fs::File,
    os::unix::process::CommandExt,
    path::Path,
    process::{Child, Command, Stdio},
    thread,
    time::{Duration, Instant},
};

use palisade_bench::results::{Results, Run};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;
use tokio::time::{sleep, timeout};

use crate::{error::SuiteError, files};

const RESULTS: &str = "results.json";
const ERRORS: &str = "stderr";
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The time after which a run is killed, without its warm-up.
const RUN_TIMEOUT: Duration = Duration::from_secs(300);

/// How long the process may take to end its nodes, before it is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// Dropping it ends the process and its nodes, and removes their files.
#[derive(Debug)]
pub(crate) struct BenchProcess {
    child: Child,
    dir: TempDir,
}

impl BenchProcess {
    pub(crate) fn start(
        program: &Path,
        arguments: &[String],
        data_dir: &Path,
    ) -> Result<Self, SuiteError> {
        let dir = TempDir::with_prefix_in("palisade-suite-", data_dir);
        let dir = dir.map_err(SuiteError::io("create a directory in", data_dir))?;
        let errors = dir.path().join(ERRORS);
        let child = Command::new(program)
            .args(["bench", "--json", RESULTS])
            .args(arguments)
            .current_dir(dir.path())
            .env("TMPDIR", dir.path())
            // Ctrl-C must reach only the suite, or the interrupted run could count as failed.
            .process_group(0)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(File::create(&errors).map_err(SuiteError::io("create", &errors))?)
            .spawn();
        Ok(Self { child: child.map_err(SuiteError::io("run", program))?, dir })
    }

    /// Waits for a run with such a warm-up. The error is the one that the process has printed.
    pub(crate) async fn finish_after(self, warm_up: Duration) -> Result<Run, String> {
        let limit = warm_up + RUN_TIMEOUT;
        let run = timeout(limit, self.finish()).await;
        let run = run.unwrap_or_else(|_| Err(format!("killed after {limit:?}")));
        run.map_err(|cause| cause.trim().replace(char::is_control, " "))
    }

    async fn finish(mut self) -> Result<Run, String> {
        let status = loop {
            match self.child.try_wait().map_err(|error| error.to_string())? {
                Some(status) => break status,
                None => sleep(POLL_INTERVAL).await,
            }
        };
        let read = |name| files::read(&self.dir.path().join(name)).map_err(|it| it.to_string());
        if !status.success() {
            let printed = read(ERRORS)?;
            return Err(match format!("\n{printed}").split_once("\nerror: ") {
                Some((_, message)) => message.to_owned(),
                None => format!("palisade bench ended with {status}: {printed}"),
            });
        }
        let results = serde_json::from_str::<Results>(&read(RESULTS)?);
        let mut results = results.map_err(|error| format!("its results are invalid: {error}"))?;
        results.runs.pop().ok_or_else(|| "its results have no run".to_owned())
    }
}

impl Drop for BenchProcess {
    fn drop(&mut self) {
        // The id of a process that was waited for may belong to another by now.
        if matches!(self.child.try_wait(), Ok(None)) {
            // The nodes of a killed process would still write while their files are removed.
            let _ = kill_process(Pid::from_child(&self.child), Signal::TERM);
            let start = Instant::now();
            while matches!(self.child.try_wait(), Ok(None)) && start.elapsed() < STOP_TIMEOUT {
                thread::sleep(POLL_INTERVAL);
            }
            let _ = self.child.kill();
            let _ = self.child.wait();
        }
    }
}
