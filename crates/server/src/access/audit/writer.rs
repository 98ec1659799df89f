//! Moves events from their queues to their files.

use std::{
    io::{self, Write},
    mem,
    sync::Arc,
};

use palisade_clock::read_wall_us;
use palisade_wire::NodeId;

use super::{
    event::{Class, Event, Record},
    file::RotatedFile,
    queues::{AuditLog, ByClass, capacity},
};

pub(super) struct Writer {
    node: NodeId,
    log: Arc<AuditLog>,
    main: Sink,
    copies: Vec<Sink>,
    hides_keys: bool,
    /// The refused connections that may be written. Each flush allows one more, so a stranger needs
    /// hours to rotate the other events away.
    allowed_handshakes: usize,
}

/// A destination. Its failure affects no other.
struct Sink {
    /// `None` for standard output.
    file: Option<RotatedFile>,
    classes: &'static [Class],
    /// The events that it lacks, and that no line has stated yet.
    missing: ByClass,
    is_failing: bool,
}

impl Writer {
    /// Without a file, it writes to standard output. `hides_keys` omits the keys of refusals.
    pub(super) fn new(
        node: NodeId,
        log: Arc<AuditLog>,
        file: Option<RotatedFile>,
        hides_keys: bool,
    ) -> Self {
        let sink = |file, classes| Sink { file, classes, missing: [0; _], is_failing: false };
        let copies = file.iter().flat_map(|file| {
            [
                sink(Some(file.sibling("changes")), &[Class::Changes]),
                sink(Some(file.sibling("backups")), &[Class::Backups]),
            ]
        });
        let (copies, allowed_handshakes) = (copies.collect(), capacity(Class::Handshakes));
        Self { node, log, main: sink(file, &Class::ALL), copies, hides_keys, allowed_handshakes }
    }

    /// Writes the queued events, and the number of those that were lost since the last write.
    pub(super) fn flush(&mut self) {
        self.allowed_handshakes = (self.allowed_handshakes + 1).min(capacity(Class::Handshakes));
        let mut records = self.log.take();
        records.retain_mut(|record| self.filter(&mut record.event));
        let drops = self.log.take_drops();
        self.copies.iter_mut().for_each(|copy| copy.write(self.node, &records, drops));
        self.main.write(self.node, &records, drops);
        self.log.set_failing(self.copies.iter().chain([&self.main]).any(|sink| sink.is_failing));
        if self.main.is_failing {
            records.iter().for_each(|record| self.log.count_loss(record.event.class()));
        }
    }

    /// Removes hidden keys from an event. Returns false if the event is dropped.
    fn filter(&mut self, event: &mut Event) -> bool {
        match event {
            Event::RequestRefused { key, end, .. } if self.hides_keys => {
                (*key, *end) = (None, None);
            }
            Event::ConnectionRefused { .. } if self.allowed_handshakes == 0 => {
                self.log.count_drop(Class::Handshakes);
                return false;
            }
            Event::ConnectionRefused { .. } => self.allowed_handshakes -= 1,
            _ => {}
        }
        true
    }
}

impl Sink {
    fn write(&mut self, node: NodeId, records: &[Record], drops: ByClass) {
        let records = records.iter().filter(|record| self.classes.contains(&record.event.class()));
        let mut lines: String = records.clone().map(|record| record.line(node)).collect();
        for &class in self.classes {
            self.missing[class as usize] += drops[class as usize];
            if let count @ 1.. = self.missing[class as usize] {
                let (time_us, event) = (read_wall_us(), Event::Lost { class, count });
                lines += &Record { time_us, origin: None, actor: None, event }.line(node);
            }
        }
        let written = match &self.file {
            Some(file) => file.append(&lines).map_err(|error| format!("{:?}: {error}", file.path)),
            None => io::stdout().write_all(lines.as_bytes()).map_err(|error| error.to_string()),
        };
        match written {
            Ok(()) => (self.missing, self.is_failing) = ([0; _], false),
            Err(error) => {
                records.for_each(|record| self.missing[record.event.class() as usize] += 1);
                if !mem::replace(&mut self.is_failing, true) {
                    tracing::error!("the audit log loses events until it can be written: {error}");
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{fs, path::Path};

    use super::*;
    use crate::access::audit::Origin;

    fn open(dir: &Path) -> Writer {
        let file = RotatedFile { path: dir.join("a"), file_bytes: 1000, kept_files: 1 };
        Writer::new(NodeId(0), Arc::new(AuditLog::new(true)), Some(file), true)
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
                let (key, end) = (Some("hidden".to_owned()), None);
                record(&writer, Event::RequestRefused { request: "get", needs: "read", key, end });
                record(&writer, Event::ConnectionRefused { reason: "key", detail: String::new() });
            }
            record(&writer, change());
            writer.flush();
        }
        let read = |name| fs::read_to_string(dir.path().join(name)).unwrap();
        assert!(read("a").contains(r#""event":"lost","class":"refusals","count":5}"#));
        assert_eq!(read("a.changes").matches("finalize").count(), 3);
        assert_eq!(writer.log.counts().map(|counts| counts.lost), [0, 5 + 2 * 516, 15, 0, 0]);
        assert!(!read("a").contains("hidden"));
    }

    #[test]
    fn events_of_a_failed_write_are_stated_as_lost_in_that_file_alone() {
        let dir = tempfile::tempdir().unwrap();
        let mut writer = open(dir.path());
        fs::create_dir(dir.path().join("a")).unwrap();
        record(&writer, change());
        writer.flush();
        writer.flush();
        fs::remove_dir(dir.path().join("a")).unwrap();
        writer.flush();
        let [text, copy] =
            ["a", "a.changes"].map(|name| fs::read_to_string(dir.path().join(name)).unwrap());
        assert!(copy.contains("finalize") && !copy.contains("lost"), "{copy}");
        assert!(text.contains(r#""event":"lost","class":"changes","count":1}"#), "{text}");
    }
}
