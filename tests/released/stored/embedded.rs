//! The directories of embedded databases.

use std::{fs, time::UNIX_EPOCH};

use palisade::{BlockingClient, ClientOptions, StorageOptions, Timestamp};
use palisade_wal::NEWEST_FORMAT;

use super::{
    Fixture, TIMEOUT,
    comparison::{compare, compare_and_change_ranges, learn_expiry, write_more},
    contents::Feature::{self, *},
    feeds, shop,
};
use crate::support::run;

/// The retention with which the fixtures were written: 126 years.
const RETENTION_S: u64 = 4_000_000_000;

fn open(fixture: &Fixture, retention_s: u64) -> palisade::Client {
    let encryption_keys = fixture.keys.clone();
    let storage = StorageOptions { retention_s, encryption_keys, ..StorageOptions::default() };
    let options = ClientOptions { timeout: TIMEOUT, ..ClientOptions::default() };
    palisade::DatabaseBuilder::from(options)
        .storage(storage)
        .open_directory(fixture.path("data"))
        .unwrap()
}

/// Unpacks a fixture. If it has a lease, its time continues an hour after its last commit: a lease
/// lasts at most 30 days, also while its directory is closed.
fn unpack(name: &str) -> Fixture {
    const HOUR_US: u64 = 3_600_000_000;
    let fixture = Fixture::unpack(name);
    if fixture.acknowledged.rows_at(Timestamp::MAX).contains_key(&b"shop/worker"[..]) {
        let wall_us = UNIX_EPOCH.elapsed().unwrap().as_micros();
        let database_us = fixture.acknowledged.last_ts().physical_us() + HOUR_US;
        let clock = format!("wall_us = {wall_us}\ndatabase_us = {database_us}\n");
        fs::write(fixture.path("data/clock.toml"), clock).unwrap();
    }
    fixture
}

/// Opens a fixture, compares it, writes to it, and opens it again.
fn keeps_all_versions(name: &str, features: &[Feature]) {
    let mut fixture = unpack(name);
    fixture.assert_features(&["data"], features);
    run(async {
        let client = open(&fixture, RETENTION_S);
        learn_expiry(&client, &mut fixture.acknowledged).await;
        compare(&client, &fixture.acknowledged).await;
        write_more(&client, &mut fixture.acknowledged).await;
        client.close().unwrap();
        compare(&open(&fixture, RETENTION_S), &fixture.acknowledged).await;
    });
}

#[test]
fn killed_database_keeps_all_versions() {
    keeps_all_versions("0dc50e9/embedded", &[PlainTable, HistoryTable, RangeTombstone]);
}

#[test]
fn killed_shards_commit_the_transaction_that_they_acknowledged_without_a_decision() {
    let features = [SeveralShards, Lz4Table, HistoryTable, RangeTombstone, UndecidedTransaction];
    keeps_all_versions("0dc50e9/embedded-shards", &features);
}

#[test]
fn encrypted_database_keeps_all_versions() {
    keeps_all_versions("0dc50e9/embedded-encrypted", &[Encryption]);
}

#[test]
fn killed_database_with_splits_installs_its_large_commit() {
    let features = [
        SeveralShards,
        PlainTable,
        HistoryTable,
        ModeSwitch,
        UndecidedTransaction,
        UninstalledChunks,
    ];
    keeps_all_versions("9781076/embedded", &features);
}

#[test]
fn killed_database_with_deadlines_and_batches_keeps_all_versions() {
    let features = [
        SeveralShards,
        PlainTable,
        HistoryTable,
        ModeSwitch,
        UndecidedTransaction,
        UninstalledChunks,
    ];
    keeps_all_versions("cede5b48/embedded", &features);
}

#[test]
fn database_continues_its_ranges_feeds_and_recipes() {
    continues("9781076/embedded", |_| {});
}

#[test]
fn database_with_deadlines_continues_its_recipes_and_its_expiring_table() {
    continues("cede5b48/embedded", shop::expiring_table_continues);
}

fn continues(name: &str, check_more: fn(&BlockingClient)) {
    let mut fixture = unpack(name);
    let client = open(&fixture, RETENTION_S);
    run(async {
        learn_expiry(&client, &mut fixture.acknowledged).await;
        compare_and_change_ranges(&client, &["", "large/1", "shop/p"]).await;
        feeds::resume(&client, &fixture).await;
    });
    let client = client.into();
    shop::continues(&client, &fixture);
    check_more(&client);
}

#[test]
fn database_keeps_its_rows_when_it_drops_the_history() {
    let mut fixture = Fixture::unpack("0dc50e9/embedded");
    fixture.acknowledged.readable.clear();
    let retention_s = StorageOptions::default().retention_s;
    run(compare(&open(&fixture, retention_s), &fixture.acknowledged));
}

#[test]
fn directory_is_raised_only_by_an_open_that_succeeds() {
    let fixture = Fixture::unpack("0dc50e9/embedded");
    let has_format = |format: u32| {
        let identity = fs::read_to_string(fixture.path("data/identity.toml")).unwrap();
        identity.contains(&format!("format_version = {format}\n"))
    };
    // This open fails late: the identity and the log are in order.
    let (tables, aside) = (fixture.path("data/shard-000/tables"), fixture.path("tables"));
    fs::rename(&tables, &aside).unwrap();
    let storage = StorageOptions { retention_s: RETENTION_S, ..StorageOptions::default() };
    palisade::DatabaseBuilder::new()
        .storage(storage)
        .open_directory(fixture.path("data"))
        .unwrap_err();
    assert!(has_format(9));
    fs::rename(&aside, &tables).unwrap();
    run(compare(&open(&fixture, RETENTION_S), &fixture.acknowledged));
    assert!(has_format(NEWEST_FORMAT));
}
