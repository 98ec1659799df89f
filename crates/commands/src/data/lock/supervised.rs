//! The supervisor of a command, as `palisade lock` sees it.

use std::{
    ffi::OsString,
    io::{self, PipeWriter, Write},
    os::{fd::AsRawFd, unix::process::CommandExt},
    process::{Command, ExitStatus},
    time::Duration,
};

use rustix::io::{FdFlags, fcntl_setfd};
use tokio::task::{JoinHandle, spawn_blocking};

use super::{descendants, order::Order};
use crate::{Failure, failed};

/// A running supervisor. It kills the command if this is dropped.
pub(super) struct Supervised {
    orders: PipeWriter,
    exit: JoinHandle<io::Result<ExitStatus>>,
}

impl Supervised {
    /// Starts the supervisor. It starts the command at the first [`Order::RunUntil`].
    pub(super) fn start(
        command: &[OsString],
        variables: [(&str, &str); 2],
        grace: Duration,
    ) -> Result<Self, Failure> {
        let start = || -> io::Result<Self> {
            descendants::adopt_orphans()?;
            let (inherited, orders) = io::pipe()?;
            fcntl_setfd(&inherited, FdFlags::empty())?;
            // This path also works after an upgrade has replaced the program's file.
            let mut child = Command::new("/proc/self/exe")
                .arg0("palisade")
                .arg("supervise")
                .arg(format!("--orders=/proc/self/fd/{}", inherited.as_raw_fd()))
                .arg(format!("--grace-ms={}", grace.as_millis()))
                .arg("--")
                .args(command)
                .envs(variables)
                .spawn()?;
            Ok(Self { orders, exit: spawn_blocking(move || child.wait()) })
        };
        start().map_err(|error| failed(format!("the command's supervisor can't start: {error}")))
    }

    /// Sends an order. A supervisor that has ended needs none.
    pub(super) fn send(&mut self, order: Order) {
        let _ = self.orders.write_all(format!("{order}\n").as_bytes());
    }

    /// Waits for the end of the supervisor, and returns its exit status.
    pub(super) async fn ended(&mut self) -> Result<u8, Failure> {
        let status = (&mut self.exit).await.map_err(failed)?.map_err(failed)?;
        status.code().and_then(|code| u8::try_from(code).ok()).ok_or_else(|| {
            descendants::kill_all();
            failed(format!("the command is killed, because its supervisor has ended ({status})"))
        })
    }
}
