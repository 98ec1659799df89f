use palisade_wire::{
    Basis, Deadline, DeadlineChange, ExpiryRecord, LEASE_LIVE, NodeVersions, Page, Row,
};

use super::{
    records::{MAX_FAILED_MIGRATIONS, MIGRATION_PAUSE_US},
    *,
};
use crate::{DataChange, WatchEvent};

const NOW_US: u64 = 100_000_000;

fn ts(us: u64) -> Timestamp {
    Timestamp::from_physical_us(us)
}

fn absent() -> Outcome {
    Outcome::Value { basis: Basis::AsOf(ts(NOW_US)), version_ts: ts(0), value: None }
}

/// Returns a reaper that has scanned some records, and the id of its request for the version.
fn scanned(records: &[(RecordKey<'_>, Bytes, u64)]) -> (Reaper, CallId) {
    let mut reaper = Reaper::default();
    let [(inquiry, _), (first_read, _)] = [(); 2].map(|()| reaper.next_call(0).unwrap());
    reaper.answered(first_read, Ok(absent()), 0);
    answer_scans(&mut reaper, records);
    (reaper, inquiry)
}

fn answer_scans(reaper: &mut Reaper, records: &[(RecordKey<'_>, Bytes, u64)]) {
    for (id, call) in std::iter::from_fn(|| reaper.next_call(0)).collect::<Vec<_>>() {
        let Call::Scan { span, .. } = call else { continue };
        let rows = records.iter().map(|(key, value, us)| Row {
            key: key.to_bytes(),
            version_ts: ts(*us),
            value: value.clone(),
        });
        let rows = rows.filter(|row| row.key.starts_with(&span.begin)).collect();
        let page = Box::new(Page { rows, ..Page::without_changes(ts(NOW_US)) });
        reaper.answered(id, Ok(Outcome::Page { basis: Basis::Latest, page }), 0);
    }
}

fn versions(cluster: ClusterVersion) -> Answer {
    Ok(Outcome::Versions(NodeVersions { program: cluster, directory: cluster, cluster }))
}

fn lease() -> LeaseId {
    LeaseId::new([7; 12], Duration::from_secs(10)).unwrap()
}

/// Returns the entry of a migration that has often failed.
fn failed(record: ExpiryRecord) -> Entry {
    let (due_ts, migration, has_ended) = (ts(NOW_US), Some(record), false);
    Entry { version_ts: due_ts, deadline_ts: due_ts, due_ts, has_ended, migration, failures: 16 }
}

/// The key may be hidden. The shard must then leave a removal, which deletes it.
#[test]
fn job_that_reads_its_keys_does_not_claim_to_know_deadlines() {
    let record = ExpiryRecord::After { ttl_us: 1 }.to_bytes();
    let (mut reaper, inquiry) = scanned(&[(RecordKey::Expiry(b"user/42"), record, 1)]);
    let (read, _) = reaper.next_call(0).unwrap();
    reaper.answered(inquiry, versions(ClusterVersion::NEWEST), 0);
    reaper.answered(read, Ok(absent()), 0);
    let Some((_, Call::Commit { commit, .. })) = reaper.next_call(0) else { panic!("no commit") };
    assert!(!commit.knows_deadlines);
}

/// The reads for many live leases would keep the scan from the abandoned ones.
#[test]
fn renewed_lease_is_not_due() {
    let lease = lease();
    let live = Bytes::from_static(LEASE_LIVE);
    let records =
        [(RecordKey::Lease(lease), live.clone(), 1), (RecordKey::Renewal(lease), live, NOW_US)];
    let (reaper, _) = scanned(&records);
    assert_eq!(reaper.records.of(Kind::Lease).first_due_ts(), Some(ts(NOW_US + 10_000_000)));
}

/// The holder has died long before this reaper began.
#[test]
fn new_reaper_gives_a_prompt_lease_less_than_its_time_to_live() {
    let ordinary = LeaseId::new([7; 12], Duration::from_secs(15)).unwrap();
    for (lease, grace_us) in [(ordinary, 15_000_000), (ordinary.into_prompt(), 7_000_000)] {
        let records = [(RecordKey::Lease(lease), Bytes::from_static(LEASE_LIVE), 1)];
        let (Reaper { mut records, .. }, _) = scanned(&records);
        assert!(records.take_due_lease().is_none());
        assert_eq!(records.of(Kind::Lease).first_due_ts(), Some(ts(NOW_US + grace_us)));
    }
}

/// A full disk refuses them for as long as the expired keys stay.
#[test]
fn failed_migration_holds_up_no_scan() {
    let mut schedule = schedule::Schedule::new(RecordKey::EXPIRIES, SCHEDULE_BYTES);
    let (due_ts, migration) = (ts(1), Some(ExpiryRecord::Removed));
    let (version_ts, deadline_ts, has_ended) = (due_ts, due_ts, false);
    for (failures, is_held_up) in [(0, true), (1, false)] {
        let entry = Entry { version_ts, deadline_ts, due_ts, has_ended, migration, failures };
        schedule.insert(b"record", entry);
        assert_eq!(schedule.next_page(ts(NOW_US)).is_none(), is_held_up);
    }
}

#[test]
fn key_of_a_failed_migration_is_due_at_its_deadline() {
    let (Reaper { mut records, .. }, _) = scanned(&[]);
    let keys = || (0..2 * MAX_FAILED_MIGRATIONS).map(usize::to_be_bytes);
    let entry = failed(ExpiryRecord::After { ttl_us: 1_000 });
    keys().for_each(|key| records.retry(Kind::Expiry, &key, entry));
    let schedule = records.of(Kind::Expiry);
    assert!(keys().all(|key| schedule.get(&key).unwrap().due_ts == ts(NOW_US + 1_000)));
    assert_eq!(schedule.len(Queue::Main), MAX_FAILED_MIGRATIONS);
}

/// Otherwise a full database would be scanned without a pause, and refuse each migration again.
#[test]
fn scan_for_many_failed_migrations_begins_after_a_pause() {
    let (Reaper { mut records, .. }, _) = scanned(&[]);
    for key in (0..200_000).map(u32::to_be_bytes) {
        records.retry(Kind::Expiry, &key, failed(ExpiryRecord::Removed));
    }
    let (schedule, scan_ts) = (records.of_mut(Kind::Expiry), ts(NOW_US + MIGRATION_PAUSE_US));
    assert!(!schedule.finds_migrations() && schedule.next_page(scan_ts.previous()).is_none());
    assert!(schedule.next_page(scan_ts).is_some() && schedule.finds_migrations());
}

/// The row may still have the deadline that the first migration was to remove.
#[test]
fn key_that_is_attached_again_during_its_migration_is_migrated() {
    let (key, value) = (RecordKey::Expiry(b"user/42"), ExpiryRecord::Lease(lease()).to_bytes());
    for has_committed in [false, true] {
        let (mut reaper, inquiry) = scanned(&[]);
        reaper.answered(inquiry, versions(ClusterVersion::NEWEST), 0);
        answer_scans(&mut reaper, &[(key, value.clone(), 1)]);
        let (key, records) = (key.to_bytes(), &mut reaper.records);
        let (_, entry) = records.take_due_expiries(Queue::Main).unwrap().remove(0);
        if has_committed {
            records.migrated(&key, entry);
        }
        let change = DataChange::Put { key: key.clone(), value: value.clone() };
        records.apply(WatchEvent { change, commit_ts: ts(NOW_US) });
        assert_eq!(records.of(Kind::Expiry).get(&key).is_none(), has_committed);
    }
}

fn found(us: u64, value: Bytes) -> Answer {
    Ok(Outcome::Value { basis: Basis::Latest, version_ts: ts(us), value: Some(value) })
}

/// Returns a sweep that has read the only attached key as absent, and its next calls.
fn sweep_of_an_absent_key(has_deadlines: bool) -> (AttachmentJob, Calls) {
    let span = ScanSpan::over(Prefix(RecordKey::ATTACHMENTS));
    let (mut job, _) =
        AttachmentJob::start(Purpose::Sweep, span, has_deadlines, Planted::default());
    let key = RecordKey::Attachment(lease(), b"user/42").to_bytes();
    let rows = vec![Row { key, version_ts: ts(2), value: Bytes::new() }];
    let page = Box::new(Page { rows, ..Page::without_changes(ts(NOW_US)) });
    job.answered(0, Ok(Outcome::Page { basis: Basis::Latest, page }));
    job.answered(0, found(2, ExpiryRecord::Lease(lease()).to_bytes()));
    let calls = job.answered(0, Ok(absent()));
    (job, calls)
}

/// The key may be hidden by the time to live that it had before it was attached.
#[test]
fn sweep_migrates_an_absent_key_and_keeps_it_if_it_returns() {
    let (mut job, calls) = sweep_of_an_absent_key(true);
    let [(0, Call::Commit { commit, .. })] = &calls[..] else { panic!("{calls:?}") };
    let migration = DeadlineChange { as_of_ts: ts(2), deadline: Deadline::NEVER };
    let expected = Commit::new().change_deadline("user/42", migration);
    assert_eq!((&commit.writes, commit.conditions.len()), (&expected.writes, 1));
    job.answered(0, Ok(Outcome::Committed { commit_ts: ts(NOW_US), waited_us: 0 }));
    assert!(job.answered(0, found(1, "Ann".into())).is_empty());
    assert!(job.is_done() && job.deletes == 0);
}

/// A sweep may not have learned of the finalization yet.
#[test]
fn sweep_detaches_an_absent_key_only_if_no_deadline_can_have_hidden_it() {
    let (cluster, program) = (ClusterVersion::RECORDED_VERSIONS, ClusterVersion::DEADLINES);
    for (directory, deletes) in [(cluster, 1), (program, 0)] {
        let (mut job, calls) = sweep_of_an_absent_key(false);
        assert!(matches!(calls[..], [(0, Call::Versions)]), "{calls:?}");
        let versions = NodeVersions { program, directory, cluster };
        let commits = job.answered(0, Ok(Outcome::Versions(versions)));
        assert_eq!((commits.len(), job.deletes), (deletes, deletes));
    }
}
