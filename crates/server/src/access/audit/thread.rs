//! The thread that writes the audit log.

use std::{
    convert::Infallible,
    io::{self, Write},
    mem,
    path::{Path, PathBuf},
    sync::Arc,
    thread,
    time::Duration,
};

use crossbeam::channel::{Receiver, RecvTimeoutError, Sender, bounded};
use palisade_clock::read_wall_us;
use palisade_wire::NodeId;
use thiserror::Error;

use super::{
    event::{Class, Event, Record},
    file::RotatedFile,
    queues::AuditLog,
};
use crate::{Config, access::config::AuditConfig};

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
        let AuditConfig { enabled, file, file_bytes, kept_files } = config.audit.clone();
        let is_enabled = enabled.unwrap_or(file.is_some() || config.secret_file.is_some());
        let log = Arc::new(AuditLog::new(is_enabled));
        let ((stop, stopped), (running, ended)) = (bounded(1), bounded(0));
        if is_enabled {
            let path = file.unwrap_or_else(|| config.data_dir.join("audit.log"));
            let failed = |source| AuditError { path: path.clone(), source };
            let file = RotatedFile { path: path.clone(), file_bytes, kept_files };
            let writer = Writer::open(config.node, log.clone(), file).map_err(failed)?;
            let run = move || {
                writer.run(&stopped);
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

struct Writer {
    node: NodeId,
    log: Arc<AuditLog>,
    /// `None` for standard output.
    file: Option<RotatedFile>,
    /// The number of lost events that lines have stated, by class.
    logged_losses: [u64; Class::ALL.len()],
    is_failing: bool,
}

impl Writer {
    fn open(node: NodeId, log: Arc<AuditLog>, file: RotatedFile) -> io::Result<Self> {
        let mut file = Some(file).filter(|file| file.path != Path::new("/dev/stdout"));
        file.as_mut().map_or(Ok(()), RotatedFile::prepare)?;
        Ok(Self { node, log, file, logged_losses: [0; _], is_failing: false })
    }

    fn run(mut self, stopped: &Receiver<()>) {
        while stopped.recv_timeout(INTERVAL) == Err(RecvTimeoutError::Timeout) {
            self.flush();
        }
        self.flush();
    }

    /// Writes the queued events, and the number of those that were lost since the last write.
    fn flush(&mut self) {
        let mut records = self.log.take();
        let (events, losses) = (records.len(), self.log.counts().map(|counts| counts.lost));
        records.extend(Class::ALL.into_iter().filter_map(|class| {
            let count = losses[class as usize] - self.logged_losses[class as usize];
            let (time_us, event) = (read_wall_us(), Event::Lost { class, count });
            (count > 0).then_some(Record { time_us, origin: None, actor: None, event })
        }));
        match self.write(&records) {
            Ok(()) => (self.logged_losses, self.is_failing) = (losses, false),
            Err(error) => {
                records[..events].iter().for_each(|it| self.log.count_loss(it.event.class()));
                if !mem::replace(&mut self.is_failing, true) {
                    tracing::error!("the audit log loses events until it can be written: {error}");
                }
            }
        }
    }

    fn write(&self, records: &[Record]) -> io::Result<()> {
        let lines = |classes: &[Class]| -> String {
            let chosen = records.iter().filter(|record| classes.contains(&record.event.class()));
            chosen.map(|record| record.line(self.node)).collect()
        };
        let Some(file) = &self.file else {
            return io::stdout().write_all(lines(&Class::ALL).as_bytes());
        };
        for class in [Class::Changes, Class::Backups] {
            file.sibling(<&str>::from(class)).append(&lines(&[class]))?;
        }
        file.append(&lines(&Class::ALL))
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::access::audit::{Origin, queues::capacity};

    fn open(dir: &Path) -> Writer {
        let file = RotatedFile { path: dir.join("a"), file_bytes: 1000, kept_files: 1 };
        Writer::open(NodeId(0), Arc::new(AuditLog::new(true)), file).unwrap()
    }

    fn record(writer: &Writer, event: Event) {
        writer.log.record(Origin::http(([192, 0, 2, 1], 1).into()), None, event);
    }

    fn change() -> Event {
        Event::Change { request: "finalize", detail: String::new(), outcome: "done" }
    }

    #[test]
    fn flood_is_counted_and_displaces_no_change() {
        let dir = tempfile::tempdir().unwrap();
        let mut writer = open(dir.path());
        for _ in 0..3 {
            for _ in 0..capacity(Class::Refusals) + 5 {
                record(&writer, Event::ConnectionRefused { reason: "key", detail: String::new() });
            }
            record(&writer, change());
            writer.flush();
        }
        let read = |name| fs::read_to_string(dir.path().join(name)).unwrap();
        assert!(read("a").contains(r#""event":"lost","class":"refusals","count":5}"#));
        assert_eq!(read("a.changes").matches("finalize").count(), 3);
        assert_eq!(writer.log.counts().map(|counts| counts.lost), [0, 15, 0, 0]);
    }

    #[test]
    fn events_of_a_failed_write_are_stated_as_lost() {
        let dir = tempfile::tempdir().unwrap();
        let mut writer = open(dir.path());
        fs::remove_dir_all(&dir).unwrap();
        record(&writer, change());
        writer.flush();
        writer.flush();
        fs::create_dir(&dir).unwrap();
        writer.flush();
        let text = fs::read_to_string(dir.path().join("a.changes")).unwrap();
        assert!(text.contains(r#""event":"lost","class":"changes","count":1}"#), "{text}");
    }
}
