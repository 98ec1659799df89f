//! The cost of a sync, and what readers see of one that is staged or interrupted.

use std::{collections::BTreeSet, pin::pin};

use futures_lite::future::poll_once;
use palisade_client::{BlockingClient, MAX_VALUE_BYTES, block_on};

use super::{
    TestReplica, assert_converged, database, replica, replica_in, rows, split_database, updated,
};
use crate::mergeable::{
    Document, Error, MAX_DOCUMENT_BYTES, SyncReport, Update,
    encoding::encode,
    intake::{Intake, drain},
    sync::sync,
};

fn increment_all(replica: &TestReplica, numbers: impl Iterator<Item = usize>) {
    let updates = numbers.map(|number| (format!("user/{number}"), Update::increment(1)));
    replica.update_many(updates).unwrap();
}

fn total(replica: &TestReplica) -> i64 {
    replica.scan(.., usize::MAX).unwrap().iter().map(|(_, document)| document.counter()).sum()
}

#[test]
fn sync_reads_little_beside_the_differences() {
    let (one, other) = (replica(), replica());
    increment_all(&one, 0..3000);
    let first = one.sync(&other).unwrap();
    assert_eq!((first.sent.keys, first.received.keys), (3000, 0));

    let idle = one.sync(&other).unwrap();
    assert_eq!(idle, SyncReport { compared_bytes: 2 * 256 * 16, ..SyncReport::default() });
    increment_all(&one, 100..106);
    increment_all(&other, 105..110);
    let report = one.sync(&other).unwrap();
    assert_eq!((report.sent.keys, report.received.keys), (6, 5));
    assert_eq!(report.sent.bytes, 6 * (8 + 39));
    assert!(report.compared_bytes < idle.compared_bytes + 10 * 700, "{report:?}");
    assert_converged(&one, &other);
    assert_eq!(total(&other), 3011);
}

#[test]
fn sync_is_visible_as_a_whole_wherever_it_stops() {
    let mut saw_published_stage = false;
    for steps in 0.. {
        let (source, target) = (replica(), replica());
        increment_all(&source, 0..7);
        increment_all(&target, 3..10);
        let is_complete = block_on(async {
            let mut sync = pin!(sync(&source.store, &target.store, 3));
            for _ in 0..steps {
                if let Some(report) = poll_once(&mut sync).await {
                    return report.is_ok();
                }
            }
            false
        });
        for replica in [&source, &target] {
            let seen = total(replica);
            assert!(seen == 7 || seen == 14, "{seen} increments after {steps} steps");
            saw_published_stage |= seen == 14 && !rows(replica, 's').is_empty();
        }
        block_on(sync(&target.store, &source.store, 3)).unwrap();
        assert_converged(&source, &target);
        assert_eq!(total(&target), 14);
        if is_complete {
            break;
        }
    }
    assert!(saw_published_stage);
}

/// Returns an intake of the target that has been given all documents of the source.
fn filled<'a>(target: &'a TestReplica, source: &TestReplica) -> Intake<'a> {
    let mut intake = Intake::new(&target.store, 30);
    for (key, document) in source.scan(.., usize::MAX).unwrap() {
        block_on(intake.add(key, encode(&document))).unwrap();
    }
    intake
}

#[test]
fn published_stage_is_read_updated_and_passed_on() {
    let (source, target, third) = (replica(), replica_in(&split_database()), replica());
    increment_all(&source, (0..400).filter(|number| number % 4 != 0));
    increment_all(&target, (0..400).step_by(2));
    let stage = block_on(filled(&target, &source).publish()).unwrap().unwrap();
    assert_eq!((total(&target), target.get("user/2").unwrap().counter()), (500, 2));
    let keys = Vec::from_iter(target.scan(.., 40).unwrap().into_iter().map(|(key, _)| key));
    let mut expected = Vec::from_iter((0..400).map(|number| format!("user/{number}")));
    expected.sort();
    assert_eq!(keys, expected[..40]);

    target.update("user/2", Update::clear()).unwrap();
    target.sync(&third).unwrap();
    assert_eq!((total(&third), third.get("user/2").unwrap().is_empty()), (498, true));
    block_on(drain(&target.store, stage)).unwrap();
    assert_converged(&target, &third);
}

#[test]
fn displaced_sync_fails_and_leaves_nothing() {
    let (slow, fast, target) = (replica(), replica(), replica_in(&database()));
    increment_all(&slow, 0..40);
    increment_all(&fast, 100..150);
    let displaced = filled(&target, &slow);
    block_on(sync(&fast.store, &target.store, 30)).unwrap();
    assert_eq!(block_on(displaced.publish()), Err(Error::Displaced));
    assert_converged(&fast, &target);
}

#[cfg(feature = "recipes")]
#[test]
fn large_syncs_keep_the_sagas_with_the_name_of_the_replica() {
    let (db, source) = (database(), replica());
    let saga = crate::recipes::saga::Saga::builder(&db, "app").external_step("one", |_| Ok(""));
    let (saga, target) = (saga.build().unwrap(), replica_in(&db));
    saga.start("id", "").unwrap();
    increment_all(&source, 0..40);
    let _displaced = filled(&target, &source);
    block_on(sync(&source.store, &target.store, 30)).unwrap();
    assert_eq!((saga.list(None, 9).unwrap().len(), saga.unfinished(9).unwrap().len()), (1, 1));
    assert_eq!(db.scan_prefix("app\0s").all().unwrap().len(), 2);
}

#[test]
fn large_sync_finishes_a_stage_that_was_published_meanwhile() {
    let (earlier, later, target) = (replica(), replica(), replica());
    increment_all(&earlier, 0..40);
    increment_all(&later, 100..150);
    block_on(filled(&target, &earlier).publish()).unwrap();
    let _unpublished = filled(&target, &later);
    assert_eq!(total(&target), 40);
}

#[test]
fn documents_that_exceed_one_commit_are_staged() {
    let (one, other, target) = (replica(), replica(), replica_in(&split_database()));
    for (byte, replica) in [(1, &one), (2, &other)] {
        let insert = Update::insert(vec![byte; 600_000]);
        replica.update_many([("a", insert.clone()), ("b", insert)]).unwrap();
    }
    one.sync(&other).unwrap();
    assert!(block_on(filled(&target, &one).publish()).unwrap().is_some());
    assert_eq!(target.sync(&other).unwrap().received.keys, 0);
    assert_eq!(target.get("b").unwrap().elements().len(), 2);
}

#[test]
fn small_changes_of_large_documents_are_merged_in_several_transactions() {
    let (source, target) = (replica(), replica());
    increment_all(&source, 0..4);
    let insert = |number| (format!("user/{number}"), Update::insert(vec![0; 400_000]));
    target.update_many((0..4).map(insert)).unwrap();
    target.sync(&source).unwrap();
    assert_converged(&source, &target);
    let digests = BlockingClient::from(target.store.client).scan_prefix("app\0h").all().unwrap();
    assert!(BTreeSet::from_iter(digests.iter().map(|row| row.version_ts)).len() > 1);
}

#[test]
fn merge_that_is_too_large_does_not_stop_the_syncs_with_other_replicas() {
    let (one, other) = (replica(), replica());
    for (byte, replica) in [(1, &one), (2, &other)] {
        let insert = Update::insert(vec![byte; MAX_VALUE_BYTES / 2]);
        let large = updated(&Document::default(), byte.into(), 0, &insert);
        block_on(replica.store.merge(&[("large".into(), large)])).unwrap();
    }
    increment_all(&other, 0..2);
    let refused = block_on(sync(&one.store, &other.store, 1));
    assert!(matches!(refused, Err(Error::TooLarge { limit_bytes: MAX_VALUE_BYTES, .. })));
    assert_eq!(one.sync(&replica()).map(|report| report.sent.keys), Ok(1));
}

#[test]
fn published_stage_does_not_raise_the_limit_of_an_update() {
    let (source, target) = (replica(), replica());
    source.update("key", Update::insert(vec![1; MAX_DOCUMENT_BYTES * 3 / 4])).unwrap();
    source.sync(&target).unwrap();
    increment_all(&source, 0..1);
    block_on(filled(&target, &source).publish()).unwrap().unwrap();
    let refused = target.update("key", Update::insert(vec![2; MAX_DOCUMENT_BYTES / 2]));
    assert!(matches!(refused, Err(Error::TooLarge { .. })), "{refused:?}");
}
