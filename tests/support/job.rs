//! Programs that run until they are stopped.

use std::{
    io::{BufRead, BufReader},
    os::unix::process::CommandExt,
    process::{Child, Command, Stdio},
};

use palisade_cluster::free_ports_at;
use palisade_server::PORT_DISTANCE;
use rustix::process::{Pid, Signal, kill_process_group};
use serde_json::Value;

/// A program with a process group, as at a terminal. It is killed when this is dropped.
pub(crate) struct Job(Child);

impl Job {
    pub(crate) fn start(command: &mut Command) -> Self {
        Self(command.process_group(0).stdout(Stdio::piped()).spawn().unwrap())
    }

    pub(crate) fn id(&self) -> u32 {
        self.0.id()
    }

    pub(crate) fn lines(&mut self) -> impl Iterator<Item = String> {
        BufReader::new(self.0.stdout.as_mut().unwrap()).lines().map(Result::unwrap)
    }

    pub(crate) fn first_line(&mut self) -> Value {
        serde_json::from_str(&self.lines().next().expect("it has started")).unwrap()
    }

    pub(crate) fn signal(&self, signal: Signal) {
        kill_process_group(Pid::from_child(&self.0), signal).unwrap();
    }

    pub(crate) fn stop(mut self, signal: Signal) {
        self.signal(signal);
        assert!(self.0.wait().unwrap().success());
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

/// Returns a value for `--port`.
pub(crate) fn first_port() -> u16 {
    free_ports_at(&[0, PORT_DISTANCE, 2 * PORT_DISTANCE, 3 * PORT_DISTANCE], 4).unwrap()
}
