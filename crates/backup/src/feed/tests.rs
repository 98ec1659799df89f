//! Feed files and restores of databases in memory.

use std::{fs, path::PathBuf, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_lite::future::block_on;
use palisade_client::{
    ChangeFeedOptions, Client, ClientOptions, ClientState, Commit, DataChange, Prefix, Span,
    Timestamp,
};
use palisade_embedded::{Database, StorageOptions};

use super::{FeedFile, FeedFileError, PointInTime, point_in_time::Replay, restore_at};
use crate::{EncryptionKey, create, restore};

fn open() -> Client {
    let state = Arc::new(ClientState::default());
    let storage = StorageOptions { split_keys: vec!["k".into()], ..Default::default() };
    let database = Database::in_memory(&storage, &state).unwrap();
    Client::in_process(Arc::new(database), state, ClientOptions::default()).unwrap()
}

async fn rows(client: &Client) -> Vec<(Bytes, Bytes)> {
    client.scan(..).all().await.unwrap().into_iter().map(|row| (row.key, row.value)).collect()
}

/// A database with a feed of all keys, and a directory for files.
struct Source {
    client: Client,
    dir: tempfile::TempDir,
}

impl Source {
    async fn new() -> Self {
        let source = Self { client: open(), dir: tempfile::tempdir().unwrap() };
        source.client.create_change_feed("all", .., ChangeFeedOptions::new()).await.unwrap();
        source
    }

    async fn back_up(&self, name: &str) -> PathBuf {
        let path = self.dir.path().join(name);
        create(&self.client, &[], &path, &[]).await.unwrap();
        path
    }

    async fn append(&self, feed: &str, name: &str) -> Result<PathBuf, FeedFileError> {
        let path = self.dir.path().join(name);
        let mut file = FeedFile::open(&self.client, feed, &path).await?;
        while !file.has_caught_up() {
            file.append_next().await?;
        }
        Ok(path)
    }

    async fn put(&self, key: &'static str) -> Timestamp {
        self.client.put(key, "value").await.unwrap().commit_ts
    }
}

async fn restored(
    backup: &PathBuf,
    feed_files: &[PathBuf],
    at_ts: Option<Timestamp>,
) -> Result<Client, FeedFileError> {
    let (client, backups) = (open(), std::slice::from_ref(backup));
    restore_at(&client, PointInTime { backups, feed_files, at_ts }, &[], false).await?;
    Ok(client)
}

fn random_commit(random: &mut fastrand::Rng) -> Commit {
    let mut key = || vec![*random.choice(b"ak\\\n\xff").unwrap(), random.u8(126..130)];
    let (mut bounds, written) = ([key(), key()], [key(), key(), key()]);
    bounds.sort();
    let [begin, end] = bounds;
    let commit = match random.u8(0..12) {
        0 => Commit::new().clear_span(begin..),
        1 | 2 if begin < end => Commit::new().clear_span(begin..end),
        _ => Commit::new(),
    };
    written.into_iter().fold(commit, |commit, key| match random.u8(0..4) {
        0 => commit.delete(key),
        _ => commit.put(key, vec![random.u8(..); random.usize(0..4)]),
    })
}

#[test]
fn restore_equals_the_state_after_each_transaction() {
    block_on(async {
        let (source, mut random) = (Source::new().await, fastrand::Rng::with_seed(1));
        let (keys, backup) = ([EncryptionKey::random().unwrap()], source.dir.path().join("b"));
        let (mut states, mut feed_files) = (Vec::new(), Vec::new());
        for number in 0..60 {
            let committed = source.client.commit(random_commit(&mut random)).await.unwrap();
            match number {
                ..10 => {}
                10 => drop(create(&source.client, &[], &backup, &keys).await.unwrap()),
                _ => states.push((committed.commit_ts, rows(&source.client).await)),
            }
            if number % 20 == 19 {
                feed_files.insert(0, source.append("all", &number.to_string()).await.unwrap());
            }
        }
        feed_files.push(feed_files[1].clone());
        let (backups, target) = ([backup], open());
        for (number, (at_ts, expected)) in states.into_iter().enumerate() {
            let point =
                PointInTime { backups: &backups, feed_files: &feed_files, at_ts: Some(at_ts) };
            if number % 4 > 0 {
                assert_eq!(restore_at(&target, point, &keys, true).await.unwrap().at_ts, at_ts);
            } else {
                // Little memory, so that several temporary backups follow each other.
                let (replay, dir) =
                    (Replay::plan(point, &keys).unwrap(), tempfile::tempdir().unwrap());
                let all = replay.write_backups(&backups, dir.path(), &keys, 1_000).await.unwrap();
                assert!(number < 20 || all.len() > 3);
                restore(&target, &all, &keys, true).await.unwrap();
            }
            assert_eq!(rows(&target).await, expected, "{number}");
        }
    });
}

#[test]
fn restore_keeps_exactly_the_current_expiries() {
    block_on(async {
        let (source, hour) = (Source::new().await, Duration::from_hours(1));
        let client = &source.client;
        for key in ["kept", "replaced", "span/again"] {
            client.put_expiring(key, "1", hour).await.unwrap();
        }
        source.put("later").await;
        let backup = source.back_up("backup").await;
        client.expire("later", hour).await.unwrap();
        client.put_expiring("new", "1", hour).await.unwrap();
        client.put_expiring("new, replaced", "1", hour).await.unwrap();
        client.commit(Commit::new().clear_span(Prefix("span/"))).await.unwrap();
        for key in ["replaced", "new, replaced", "span/again"] {
            source.put(key).await;
        }

        let mut feed = client.open_change_feed("all").await.unwrap();
        assert!(!format!("{:?}", feed.next_transactions().await.unwrap()).contains("palisade/"));
        let file = source.append("all", "feed").await.unwrap();
        let target = restored(&backup, &[file], None).await.unwrap();
        let mut expiring = Vec::new();
        for (key, _) in rows(&target).await {
            expiring.extend(target.expiry(&key).await.unwrap().map(|_| key));
        }
        assert_eq!(expiring, ["kept", "later", "new"]);
    });
}

#[test]
fn restore_refuses_files_that_do_not_lead_to_the_time() {
    block_on(async {
        let (source, other) = (Source::new().await, Source::new().await);
        let options = ChangeFeedOptions::new();
        source.client.create_change_feed("part", Prefix("a"), options).await.unwrap();
        let early_ts = source.put("a").await;
        let early = source.append("all", "early").await.unwrap();
        let backup = source.back_up("backup").await;
        let first_ts = source.put("b").await;
        let first = source.append("all", "first").await.unwrap();
        source.append("all", "lost").await.unwrap();
        let last = source.append("all", "last").await.unwrap();
        let late_ts = source.put("c").await;

        let refusal = async |files: &[&PathBuf], at_ts| {
            let files: Vec<_> = files.iter().copied().cloned().collect();
            restored(&backup, &files, at_ts).await.unwrap_err()
        };
        use FeedFileError::{BeforeBackup, BeyondFeed, Damaged, Gap, OtherDatabase, PartOfKeys};
        assert!(matches!(refusal(&[&last], None).await, Gap { .. }));
        assert!(matches!(refusal(&[&first, &last], None).await, Gap { .. }));
        assert!(matches!(refusal(&[&early], None).await, BeyondFeed { .. }));
        assert!(matches!(refusal(&[&first], Some(late_ts)).await, BeyondFeed { .. }));
        assert!(matches!(refusal(&[&first], Some(early_ts)).await, BeforeBackup { .. }));
        assert!(matches!(refusal(&[&backup], None).await, Damaged { .. }));
        let part = source.append("part", "part").await.unwrap();
        assert!(matches!(refusal(&[&part], None).await, PartOfKeys { .. }));
        let foreign = other.append("all", "foreign").await.unwrap();
        assert!(matches!(refusal(&[&foreign], None).await, OtherDatabase { .. }));
        let before_gap = restored(&backup, &[first, last], Some(first_ts)).await.unwrap();
        assert_eq!(rows(&before_gap).await.len(), 2);
    });
}

#[test]
fn restore_ends_the_feeds_before_a_file_has_its_writes() {
    block_on(async {
        let (client, dir) = (open(), tempfile::tempdir().unwrap());
        let (backup, path) = (dir.path().join("backup"), dir.path().join("feed"));
        client.put("user/42", "Ann").await.unwrap();
        create(&client, &[], &backup, &[]).await.unwrap();
        client.delete("user/42").await.unwrap();
        client.create_change_feed("all", .., Default::default()).await.unwrap();
        let mut file = FeedFile::open(&client, "all", &path).await.unwrap();
        let before = fs::read(&path).unwrap();

        restore(&client, &[backup], &[], true).await.unwrap();
        let error = file.append_next().await.unwrap_err();
        assert!(error.to_string().contains("there is no change feed"), "{error}");
        assert_eq!(fs::read(&path).unwrap(), before);
        assert_eq!(client.change_feeds().await.unwrap(), []);
    });
}

#[test]
fn feed_of_a_restored_database_outlasts_a_split() {
    block_on(async {
        let (backup, client) = (Source::new().await, open());
        restore(&client, &[backup.back_up("backup").await], &[], false).await.unwrap();
        client.create_change_feed("all", .., ChangeFeedOptions::new()).await.unwrap();
        client.split_range("c").await.unwrap();
        client.open_change_feed("all").await.unwrap();
    });
}

#[test]
fn changed_or_missing_line_is_refused() {
    block_on(async {
        let source = Source::new().await;
        let backup = source.back_up("backup").await;
        for key in ["a", "b", "c"] {
            source.put(key).await;
            source.append("all", "feed").await.unwrap();
        }
        let path = source.dir.path().join("feed");
        let text = fs::read_to_string(&path).unwrap();
        let without_line: String =
            text.split_inclusive('\n').filter(|line| !line.contains(r#""key":"b""#)).collect();
        let changed = |key| text.replace(&format!(r#""key":"{key}""#), r#""key":"x""#);
        for damaged in [changed("a"), changed("c"), without_line] {
            fs::write(&path, damaged).unwrap();
            let refused = restored(&backup, std::slice::from_ref(&path), None).await;
            assert!(matches!(refused, Err(FeedFileError::Damaged { .. })), "{refused:?}");
            let refused = source.append("all", "feed").await;
            assert!(matches!(refused, Err(FeedFileError::Damaged { .. })), "{refused:?}");
        }
    });
}

/// A write may end at any byte, and its transactions are not acknowledged then.
#[test]
fn file_that_is_cut_anywhere_continues_with_each_transaction_once() {
    block_on(async {
        let source = Source::new().await;
        let mut feed = source.client.open_change_feed("all").await.unwrap();
        let mut lines = super::FeedLines::default();
        let mut text = lines.header(&feed.info(), true);
        for key in ["a", "b"] {
            let commit_ts = source.put(key).await;
            while feed.seen_ts() < commit_ts {
                text += &lines.batch(&feed.next_transactions().await.unwrap(), feed.seen_ts());
            }
        }
        let path = source.dir.path().join("feed");
        for end in 0..=text.len() {
            fs::write(&path, &text[..end]).unwrap();
            let file = FeedFile::open(&source.client, "all", &path).await.unwrap();
            let kept = fs::read_to_string(&path).unwrap();
            assert!(text.starts_with(&kept) && kept.ends_with('\n'), "{end}: {kept}");
            assert!(kept.lines().last().unwrap().contains(&file.end_ts().to_string()));
            assert_eq!(kept == text, end + 1 >= text.len());
        }
        // The first transaction is in the file, and was not acknowledged.
        fs::write(&path, &text[..text.len() - 2]).unwrap();
        source.append("all", "feed").await.unwrap();
        let text = fs::read_to_string(&path).unwrap();
        assert_eq!([r#""key":"a""#, r#""key":"b""#].map(|key| text.matches(key).count()), [1, 1]);
    });
}

#[test]
fn file_of_other_content_is_not_continued() {
    block_on(async {
        let source = Source::new().await;
        let path = source.dir.path().join("notes");
        for content in ["notes", "notes\n", "{\"type\":\"feed\",\"format\":2}\n"] {
            fs::write(&path, content).unwrap();
            let refused = source.append("all", "notes").await;
            assert!(matches!(refused, Err(FeedFileError::Damaged { .. })), "{refused:?}");
            assert_eq!(fs::read_to_string(&path).unwrap(), content);
        }
        let first = source.append("all", "first").await.unwrap();
        let writer = FeedFile::open(&source.client, "all", &first).await.unwrap();
        assert!(matches!(source.append("all", "first").await, Err(FeedFileError::InUse { .. })));
        drop(writer);
        source.append("all", "second").await.unwrap();
        let refused = source.append("all", "first").await;
        assert!(matches!(refused, Err(FeedFileError::Overtaken { .. })), "{refused:?}");
        source.client.delete_change_feed("all").await.unwrap();
        source.client.create_change_feed("all", .., ChangeFeedOptions::new()).await.unwrap();
        let refused = source.append("all", "second").await;
        assert!(matches!(refused, Err(FeedFileError::OtherFeed { .. })), "{refused:?}");
    });
}

#[test]
fn file_of_format_1_stays_readable() {
    let path = tempfile::NamedTempFile::new().unwrap();
    fs::write(&path, include_str!("format_1.jsonl")).unwrap();
    let extent = super::extent::Extent::of(path.as_file(), path.path()).unwrap().unwrap();
    assert_eq!(extent.end_ts, Timestamp::from_physical_us(4));
    let (commit_ts, changes) =
        extent.transactions(path.as_file()).unwrap().next().unwrap().unwrap();
    assert_eq!(commit_ts, Timestamp::from_physical_us(3).next());
    let expected = [
        DataChange::DeleteSpan(Span { begin: "a".into(), end: None }),
        DataChange::Put { key: vec![0xff].into(), value: "\n".into() },
        DataChange::Delete { key: "k".into() },
    ];
    assert_eq!(changes, expected);
}
