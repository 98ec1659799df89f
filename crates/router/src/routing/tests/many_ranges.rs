//! Commits, scans and watches over many ranges.

use palisade_wire::{Basis, MAX_COMMIT_PARTS, Page, Row, ScanRequest};

use super::*;

fn key(number: u32) -> Bytes {
    format!("{number:04}").into()
}

/// Returns a client of ranges that begin at the keys 10, 20, and so on. Each has its own shard.
fn of_ranges(count: u32) -> Cluster {
    let mut cluster = Cluster::new(Mode::Raft);
    let mut bounds: Vec<_> = (1..count).map(|range| key(10 * range)).collect();
    bounds.sort();
    cluster.router.routes.topology.ranges = palisade_map::range_map_of_one_node(NodeId(0), &bounds);
    for shard in (1..count as u16).map(ShardId) {
        let at = PeerAddress { shard, ..node(0) };
        cluster.step(RouterInput::Connected { at, round_trip_us: 0 });
    }
    cluster
}

fn commit(commit: Commit) -> Call {
    Call::Commit { commit, locks: None, protocol: CommitProtocol::default() }
}

#[test]
fn full_commit_with_a_span_covers_up_to_1024_ranges() {
    let keys = (1..MAX_COMMIT_PARTS as u32).map(key);
    let full = keys.fold(Commit::new().delete_span(..), |all, key| all.put(key, [7; 1024]));
    assert_eq!(full.check(), Ok(()));
    let (_, request) = sent(of_ranges(1024).start(commit(full.clone())));
    assert_eq!(request.operation.check(), Ok(()));
    let error = result(of_ranges(1025).start(commit(full))).unwrap_err();
    let RouterError::Rejected(rejection) = error else { panic!("{error:?}") };
    assert!(rejection.to_string().contains("more than 1024 ranges"), "{rejection}");
}

#[test]
fn range_in_every_commit_coordinates_only_its_share() {
    let mut cluster = of_ranges(101);
    let pairs = (1..=100).map(|other| Commit::new().delete(key(0)).delete(key(10 * other)));
    let coordinators = pairs.map(|pair| sent(cluster.start(commit(pair))).1.operation.range());
    let share = coordinators.filter(|range| *range == Some(RangeId(1))).count();
    assert!((35..=65).contains(&share), "{share}%");
}

fn wide(span: ScanSpan) -> Call {
    let mode = ReadMode::AtTimestamp { kind: ReadKind::AsOf(Timestamp::MAX), anywhere: false };
    Call::WideScan { span, mode }
}

/// Returns the page of a shard that holds `keys`, and ends pages after three rows.
fn page_of(scan: &ScanRequest, keys: &[Bytes]) -> Outcome {
    let holds = |key: &&Bytes| scan.begin <= **key && scan.end.iter().all(|end| *key < end);
    let row = |key: &Bytes| Row { key: key.clone(), version_ts: Timestamp::ZERO, value: "".into() };
    let mut rows: Vec<_> = keys.iter().filter(holds).map(row).collect();
    if scan.backward {
        rows.reverse();
    }
    let most = scan.max_rows.min(3) as usize;
    let resume = (rows.len() > most).then(|| rows[most - usize::from(scan.backward)].key.clone());
    rows.truncate(most);
    let as_of_ts = Timestamp::from_physical_us(scan.range.0.abs_diff(7).into());
    let page = Page { as_of_ts, rows, deletes: Vec::new(), deleted_spans: Vec::new(), resume };
    Outcome::Page { basis: Basis::AsOf(Timestamp::MAX), page: Box::new(page) }
}

/// Answers the reads of a call in a random order. Returns its page, and the sizes of its waves.
fn serve(cluster: &mut Cluster, span: &ScanSpan, keys: &[Bytes]) -> (Page, Vec<usize>) {
    let (mut effects, mut waves) = (cluster.start(wide(span.clone())), Vec::new());
    while let RouterEffect::Send { .. } = effects[0] {
        waves.push(effects.len());
        cluster.router.routes.random.shuffle(&mut effects);
        for effect in mem::take(&mut effects) {
            let (_, Request { request_id, operation, .. }) = sent(vec![effect]);
            let Operation::Scan { scan, .. } = operation else { panic!("{operation:?}") };
            effects.extend(cluster.answer(request_id, page_of(&scan, keys)));
        }
    }
    assert_eq!(cluster.router.next_due_us(), None, "a read is left");
    match result(effects) {
        Ok(Outcome::Page { page, .. }) => (*page, waves),
        other => panic!("{other:?}"),
    }
}

#[test]
fn joined_pages_hold_each_row_once_and_in_order() {
    for seed in 0..200 {
        let mut random = fastrand::Rng::with_seed(seed);
        let (rarity, backward, max_rows) = (random.u32(1..60), random.bool(), random.u32(1..20));
        let keys: Vec<_> = (0..400).filter(|_| random.u32(..rarity) == 0).map(key).collect();
        let bounds = key(random.u32(..100))..key(random.u32(100..400));
        let mut left = Some(ScanSpan { backward, max_rows, ..ScanSpan::over(bounds.clone()) });
        let (mut cluster, mut found) = (of_ranges(40), Vec::new());
        while let Some(span) = left {
            let (page, _) = serve(&mut cluster, &span, &keys);
            assert!(page.rows.len() <= max_rows as usize, "seed {seed}");
            found.extend(page.rows.into_iter().map(|row| row.key));
            left = page.resume.map(|resume| span.split(resume).1);
        }
        if backward {
            found.reverse();
        }
        assert!(found.iter().eq(keys.iter().filter(|key| bounds.contains(*key))), "seed {seed}");
    }
}

#[test]
fn waves_of_a_scan_double_and_a_watch_reads_all_at_once() {
    let (mut cluster, all) = (of_ranges(200), ScanSpan::over(..));
    assert_eq!(serve(&mut cluster, &all, &[]).1, [1, 2, 4, 8, 16, 32, 64]);
    assert_eq!(serve(&mut cluster, &all, &[1, 2, 3, 4].map(key)).1, [1]);
    let changes = ScanSpan { after_ts: Some(Timestamp::ZERO), max_rows: 1, ..all };
    let (page, waves) = serve(&mut cluster, &changes, &[5, 635, 645].map(key));
    assert_eq!((waves, page.rows.len(), page.resume), (vec![64], 2, Some(key(640))));
    assert_eq!(page.as_of_ts, Timestamp::ZERO, "the range that is least complete counts");
}

#[test]
fn silent_range_ends_a_page_with_rows_and_fails_an_empty_one() {
    let ended = |keys: &[Bytes]| {
        let mut cluster = of_ranges(9);
        let (_, request) = sent(cluster.start(wide(ScanSpan::over(..))));
        let Operation::Scan { scan, .. } = &request.operation else { panic!("{request:?}") };
        cluster.answer(request.request_id, page_of(scan, keys));
        cluster.expire()
    };
    assert!(
        matches!(ended(&[key(1)]), Ok(Outcome::Page { page, .. }) if page.resume == Some(key(10)))
    );
    assert_eq!(ended(&[]), deadline("the shard did not answer", false));
}

#[test]
fn rows_wait_for_a_silent_range_only_briefly_and_longer_at_a_distance() {
    for (round_trip_us, end_us) in [(100, 50_100), (60_000, 180_000)] {
        let mut cluster = of_ranges(9);
        let (_, request) = sent(cluster.start(wide(ScanSpan::over(..))));
        let Operation::Scan { scan, .. } = &request.operation else { panic!("{request:?}") };
        cluster.now_us = round_trip_us;
        let (late, _) = ids(&cluster.answer(request.request_id, page_of(scan, &[key(1)])));
        let Ok(Outcome::Page { page, .. }) = result(cluster.wait()) else { panic!("no page") };
        assert_eq!((page.rows.len(), page.resume, cluster.now_us), (1, Some(key(10)), end_us));
        for request_id in late {
            assert_eq!(cluster.answer(request_id, page_of(scan, &[])), []);
        }
        assert_eq!(cluster.router.next_due_us(), None);
    }
}

#[test]
fn range_of_the_key_coordinates_the_commit_of_an_expiry() {
    let mut cluster = of_ranges(21);
    for own in (0..20).map(|range| key(10 * range)) {
        let record = palisade_wire::RecordKey::Expiry(&own).to_bytes();
        let (_, request) = sent(cluster.start(commit(Commit::new().delete(&own).delete(record))));
        assert_eq!(request.operation.range(), Some(cluster.router.routes.range_of(&own)));
    }
}

#[test]
fn later_waves_keep_the_time_that_the_progress_of_an_install_has_added() {
    let mut cluster = of_ranges(2);
    let (id, call, timeout_us) = (CallId(1), wide(ScanSpan::over(..)), 10 * SECOND_US);
    let start =
        RouterInput::Start { id, call, deadline_us: timeout_us, timeout_us, is_restore: false };
    let (_, request) = sent(cluster.step(start));
    cluster.now_us = 9 * SECOND_US;
    let (_, request) = cluster.retried(request.request_id, Rejection::Installing);
    let Operation::Scan { scan, .. } = &request.operation else { panic!("{request:?}") };
    cluster.now_us = 11 * SECOND_US;
    sent(cluster.answer(request.request_id, page_of(scan, &[])));
    let effects = cluster.step(RouterInput::Tick);
    assert!(!effects.iter().any(|it| matches!(it, RouterEffect::Complete { .. })), "{effects:?}");
}
