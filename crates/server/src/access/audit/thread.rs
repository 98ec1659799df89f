//! The thread that writes the audit log.

use std::{
    convert::Infallible,
    io,
    path::{Path, PathBuf},
    sync::Arc,
    thread,
    time::Duration,
};

use crossbeam::channel::{Receiver, RecvTimeoutError, Sender, bounded};
use thiserror::Error;

use super::{file::RotatedFile, queues::AuditLog, writer::Writer};
use crate::{Config, config::access::AuditConfig};

/// Time between two writes.
const INTERVAL: Duration = Duration::from_millis(100);

/// How long a stop waits for the last write.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(5);

/// Why the audit log cannot be opened. Not retryable.
#[derive(Debug, Error)]
#[error("cannot write the audit log {path:?}: {source}. Change audit.file, or its directory")]
pub struct AuditError {
    path: PathBuf,
    source: io::Error,
}

/// The running thread. Dropping it writes the remaining events.
#[derive(Debug)]
pub(crate) struct AuditThread {
    log: Arc<AuditLog>,
    stop: Sender<()>,
    /// Disconnects when the thread ends.
    ended: Receiver<Infallible>,
}

impl AuditThread {
    /// Opens the log and starts its thread, if the log is enabled. The data directory must exist.
    pub(crate) fn start(config: &Config) -> Result<Self, AuditError> {
        let AuditConfig { enabled, file, .. } = config.audit.clone();
        let is_enabled = enabled.unwrap_or(file.is_some() || config.secret_file.is_some());
        let log = Arc::new(AuditLog::new(is_enabled));
        let ((stop, stopped), (running, ended)) = (bounded(1), bounded(0));
        if is_enabled {
            let path = file.unwrap_or_else(|| config.data_dir.join("audit.log"));
            let failed = |source| AuditError { path: path.clone(), source };
            let mut writer = open(config, &path, log.clone()).map_err(failed)?;
            let run = move || {
                while stopped.recv_timeout(INTERVAL) == Err(RecvTimeoutError::Timeout) {
                    writer.flush();
                }
                writer.flush();
                drop(running);
            };
            thread::Builder::new().name("palisade-audit".to_owned()).spawn(run).map_err(failed)?;
            tracing::info!("the audit log is {path:?}");
        }
        Ok(Self { log, stop, ended })
    }

    pub(crate) fn log(&self) -> Arc<AuditLog> {
        self.log.clone()
    }
}

impl Drop for AuditThread {
    fn drop(&mut self) {
        if self.stop.send(()).is_ok()
            && self.ended.recv_timeout(FLUSH_TIMEOUT) == Err(RecvTimeoutError::Timeout)
        {
            tracing::error!("the audit log lacks its last events, because a write hangs");
        }
    }
}

fn open(config: &Config, path: &Path, log: Arc<AuditLog>) -> io::Result<Writer> {
    let AuditConfig { enabled, file: ref chosen, file_bytes, kept_files } = config.audit;
    let file = RotatedFile { path: path.to_owned(), file_bytes, kept_files };
    let mut file = (path != Path::new("/dev/stdout")).then_some(file);
    let prepared = file.as_mut().map_or(Ok(()), RotatedFile::prepare);
    // The default must not keep a node with a full disk from starting. A write reports the error.
    if enabled.is_some() || chosen.is_some() {
        prepared?;
    }
    let is_beside_encrypted_data = chosen.is_none() && config.encryption_key_file.is_some();
    Ok(Writer::new(config.node, log, file, is_beside_encrypted_data))
}
