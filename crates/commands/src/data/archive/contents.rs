//! The backups and segments of a place: which of them a time needs, and which have expired.

use std::{fs::File, mem};

use indicatif::HumanBytes;
use palisade_backup::{Dated, EncryptionKey, PointInTime, verify, verify_at};
use palisade_client::Timestamp;
use serde_json::json;

use super::{place::Place, segment};
use crate::{
    Failure,
    data::backup_files::{BackupFiles, to_json},
    failed,
    output::Output,
};

pub(super) const BACKUP: &str = "backup";
pub(super) const SEGMENT: &str = "feed";

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Object {
    /// It has the data or the transactions up to this timestamp.
    pub(super) end_ts: Timestamp,
    /// The creation time of its feed.
    pub(super) feed_ts: Timestamp,
    /// A segment has the transactions after this timestamp.
    after_ts: Option<Timestamp>,
    pub(super) name: String,
    pub(super) bytes: u64,
}

impl Object {
    pub(super) fn name_of(kind: &str, end_ts: Timestamp, feed_ts: Timestamp) -> String {
        format!("{kind}-{end_ts}-{feed_ts}")
    }

    /// Returns the objects of a kind, the oldest first. Passes over other names.
    pub(super) fn list(place: &Place, kind: &str) -> Result<Vec<Self>, Failure> {
        let parts = if kind == SEGMENT { 3 } else { 2 };
        let parse = |(name, bytes): (String, u64)| {
            let mut times = name
                .strip_prefix(kind)?
                .strip_prefix('-')?
                .splitn(parts, '-')
                .map(Timestamp::from_text);
            Some(Self {
                end_ts: times.next()??,
                feed_ts: times.next()??,
                after_ts: if kind == SEGMENT { Some(times.next()??) } else { None },
                name,
                bytes,
            })
        };
        let mut objects = Vec::from_iter(place.list(kind)?.into_iter().filter_map(parse));
        objects.sort_unstable();
        Ok(objects)
    }
}

pub(crate) struct Contents<'a> {
    place: &'a Place,
    backups: Vec<Object>,
    segments: Vec<Object>,
}

impl<'a> Contents<'a> {
    /// Fails if the place has no backup.
    pub(crate) fn read(place: &'a Place) -> Result<Self, Failure> {
        let backups = Object::list(place, BACKUP)?;
        if backups.is_empty() {
            return Err(failed(format!("{place} has no backup of `palisade backup schedule`")));
        }
        Ok(Self { place, backups, segments: Object::list(place, SEGMENT)? })
    }

    fn segments_after(&self, backup: &Object) -> impl DoubleEndedIterator<Item = &Object> {
        self.segments.iter().filter(|it| it.feed_ts == backup.feed_ts && it.end_ts > backup.end_ts)
    }

    fn reach_of(&self, backup: &Object) -> Timestamp {
        self.segments_after(backup).next_back().unwrap_or(backup).end_ts
    }

    pub(crate) fn print(&self, output: Output) -> Result<(), Failure> {
        self.backups.iter().try_for_each(|backup @ Object { name, end_ts, bytes, .. }| {
            let until_ts = self.segments_after(backup).fold(*end_ts, |until_ts, segment| {
                if segment.after_ts <= Some(until_ts) { segment.end_ts } else { until_ts }
            });
            let has_gap = until_ts < self.reach_of(backup);
            let gap = if has_gap { ", after which a file of the feed is missing" } else { "" };
            let (from, size, until) = (Dated(*end_ts), HumanBytes(*bytes), Dated(until_ts));
            let json = json!({
                "name": name,
                "at_ts": end_ts.to_string(),
                "until_ts": until_ts.to_string(),
                "has_gap": has_gap,
                "bytes": bytes,
            });
            output.result(format!("{from}: {size}, restores up to {until}{gap}"), &json)
        })
    }

    /// Returns the backup for a time or for the latest one, and that time.
    fn choose(&self, at_ts: Option<Timestamp>) -> Result<(&Object, Timestamp), Failure> {
        let Some(backup) = self.backups.iter().rfind(|it| at_ts.is_none_or(|at| it.end_ts <= at))
        else {
            return Err(failed(format!(
                "the oldest backup is of {}",
                Dated(self.backups[0].end_ts)
            )));
        };
        match (at_ts, self.reach_of(backup)) {
            (Some(at_ts), end_ts) if at_ts > end_ts => Err(failed(format!(
                "the last stored time before {} is {}",
                Dated(at_ts),
                Dated(end_ts)
            ))),
            (_, end_ts) => Ok((backup, at_ts.unwrap_or(end_ts))),
        }
    }

    /// Copies the backup for a time, and then its feed files, to temporary files without names.
    /// Also returns that time.
    pub(crate) fn download(
        &self,
        at_ts: Option<Timestamp>,
        keys: &[EncryptionKey],
    ) -> Result<(Vec<(File, String)>, Timestamp), Failure> {
        let (backup, at_ts) = self.choose(at_ts)?;
        Ok((self.download_from(backup, at_ts, keys)?, at_ts))
    }

    /// Reads all that a restore of any time would read, one backup after the other.
    pub(crate) async fn verify(
        &self,
        keys: &[EncryptionKey],
        output: Output,
    ) -> Result<(), Failure> {
        for (at, backup) in self.backups.iter().enumerate() {
            let next_ts = self.backups.get(at + 1).map_or(Timestamp::MAX, |next| next.end_ts);
            let until_ts = self.reach_of(backup).min(next_ts);
            let copies = self.download_from(backup, until_ts, keys)?;
            let (files, feed_files) = BackupFiles::of_copies(copies);
            let point = PointInTime {
                backups: files.paths(),
                feed_files: &feed_files,
                at_ts: Some(until_ts),
            };
            let verified = match feed_files[..] {
                [] => verify(files.paths(), keys).await.map_err(Into::into),
                _ => verify_at(point, keys).await,
            };
            let summary = verified.map_err(|error| files.explain_feed(error))?;
            let (from, until) = (Dated(backup.end_ts), Dated(until_ts));
            let mut json = to_json(summary);
            json["name"] = backup.name.clone().into();
            output.result(
                format!("complete: {from}, up to {} rows at {until}", summary.rows),
                &json,
            )?;
        }
        Ok(())
    }

    fn download_from(
        &self,
        backup: &Object,
        at_ts: Timestamp,
        keys: &[EncryptionKey],
    ) -> Result<Vec<(File, String)>, Failure> {
        // Each segment of the feed stays open.
        palisade_server::raise_file_limit();
        let create =
            || tempfile::tempfile().map_err(|it| failed(format!("cannot write in TMPDIR: {it}")));
        let advice =
            if keys.is_empty() { ". If it is encrypted, use --encryption-key-file" } else { "" };
        let (mut reached_ts, mut copies) = (backup.end_ts, vec![(create()?, backup.name.clone())]);
        for Object { name, bytes, end_ts, .. } in self.segments_after(backup) {
            if mem::replace(&mut reached_ts, *end_ts) >= at_ts {
                break;
            }
            let (mut stored, copy) = (Vec::new(), create()?);
            self.place.get(name, *bytes, &mut stored)?;
            segment::decode(name, &stored, keys, &copy)
                .map_err(|error| failed(format!("cannot unpack {name}: {error}{advice}")))?;
            copies.push((copy, name.clone()));
        }
        self.place.get(&backup.name, backup.bytes, &mut copies[0].0)?;
        Ok(copies)
    }

    /// Deletes the objects that no time from `kept_ts` on needs. Backups go before their segments.
    pub(super) fn prune(&self, kept_ts: Timestamp) -> Result<(), Failure> {
        let Some(base) = self.backups.iter().rfind(|it| it.end_ts <= kept_ts) else {
            return Ok(());
        };
        let all = self.backups.iter().chain(&self.segments);
        all.filter(|it| it.end_ts < base.end_ts).try_for_each(|it| self.place.delete(&it.name))
    }
}
