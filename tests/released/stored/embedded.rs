//! The directories of embedded databases.

use std::fs;

use palisade::{ClientOptions, StorageOptions};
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

/// Opens a fixture, compares it, writes to it, and opens it again.
fn keeps_all_versions(name: &str, features: &[Feature]) {
    let mut fixture = Fixture::unpack(name);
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
fn database_continues_its_ranges_feeds_and_recipes() {
    let mut fixture = Fixture::unpack("9781076/embedded");
    let client = open(&fixture, RETENTION_S);
    run(async {
        learn_expiry(&client, &mut fixture.acknowledged).await;
        compare_and_change_ranges(&client, &["", "large/1", "shop/p"]).await;
        feeds::resume(&client, &fixture).await;
    });
    shop::continues(&client.into());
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
