//! Backups of databases in this process, and damaged files.

#![allow(clippy::disallowed_methods, reason = "damages files")]

use std::{
    collections::BTreeMap,
    fs,
    io::{self, Read},
    os::fd::OwnedFd,
    path::PathBuf,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    thread,
    time::Duration,
};

use futures_lite::future::{block_on, poll_once};
use palisade_backup::{
    BackupError, EncryptionKey, create, create_from_rows, create_stream, restore, verify,
};
use palisade_client::{
    Client, ClientError, ClientOptions, ClientState, Command, InProcess, Rejection, Timestamp,
};
use palisade_embedded::{Database, RetentionOptions, ShardOptions, StorageOptions};
use palisade_router::{RouterInput, ScanSpan};
use palisade_sync::Submission;
use palisade_wire::{INVITATION_PREFIX, Outcome, Protection, ReadKind};

type Model = BTreeMap<Vec<u8>, Vec<u8>>;

fn database() -> (Arc<Database>, Arc<ClientState>) {
    let state = Arc::new(ClientState::default());
    let storage = StorageOptions { split_keys: vec!["key 1".into()], ..Default::default() };
    (Arc::new(Database::in_memory(&storage, &state).unwrap()), state)
}

fn client_of(database: Arc<dyn InProcess>, state: &Arc<ClientState>) -> Client {
    Client::in_process(database, state.clone(), ClientOptions::default()).unwrap()
}

fn open() -> Client {
    let (database, state) = database();
    client_of(database, &state)
}

/// Writes and deletes random rows.
async fn change(client: &Client, model: &mut Model, count: usize, random: &mut fastrand::Rng) {
    for _ in 0..count {
        let key = format!("key {:04}", random.u32(0..2_000)).into_bytes();
        if random.u8(0..4) == 0 {
            client.delete(&key[..]).await.unwrap();
            model.remove(&key);
        } else {
            let value = vec![random.u8(..); random.usize(0..2_000)];
            client.put(&key[..], &value[..]).await.unwrap();
            model.insert(key, value);
        }
    }
}

async fn content(client: &Client) -> Model {
    let rows = client.scan(..).all().await.unwrap();
    rows.into_iter().map(|row| (row.key.to_vec(), row.value.to_vec())).collect()
}

#[test]
fn each_backup_restores_the_data_of_its_time() {
    block_on(async {
        let (client, random) = (open(), &mut fastrand::Rng::with_seed(1));
        let dir = tempfile::tempdir().unwrap();
        let (mut model, mut paths, mut models) = (Model::new(), Vec::<PathBuf>::new(), Vec::new());
        for (number, changes) in [3_000, 40, 0, 500].into_iter().enumerate() {
            change(&client, &mut model, changes, random).await;
            let path = dir.path().join(format!("backup {number}"));
            let summary = create(&client, &paths, &path, &[]).await.unwrap();
            assert_eq!(summary.rows, model.len() as u64);
            assert!(number == 0 || summary.changes <= changes as u64);
            paths.push(path);
            assert_eq!(verify(&paths, &[]).await.unwrap(), summary);
            models.push(model.clone());
        }
        // Also over other rows, and back to an earlier backup.
        let other = open();
        for count in [1, 4, 2, 3] {
            let is_first = count == 1;
            let summary = restore(&other, &paths[..count], &[], !is_first).await.unwrap();
            assert_eq!(summary.rows, models[count - 1].len() as u64);
            assert!(content(&other).await == models[count - 1], "after {count}");
        }
        let refused = restore(&other, &paths[..1], &[], false).await;
        assert!(matches!(refused, Err(BackupError::NotEmpty)), "{refused:?}");
        let refused = verify(&[paths[0].clone(), paths[2].clone()], &[]).await;
        assert!(matches!(refused, Err(BackupError::WrongOrder { .. })), "{refused:?}");
        let refused = verify(&paths[1..], &[]).await;
        assert!(matches!(refused, Err(BackupError::WrongOrder { .. })), "{refused:?}");
        assert!(verify(&[], &[]).await.is_err());
    });
}

#[test]
fn backup_that_cannot_be_read_is_not_called_damaged() {
    let dir = tempfile::tempdir().unwrap();
    let error = block_on(verify(&[dir.path().to_owned()], &[])).unwrap_err();
    assert!(matches!(error, BackupError::Io { .. }), "{error}");
}

/// A few bits of zstd's header change nothing.
#[test]
fn damaged_backup_is_refused_before_anything_is_written() {
    refuse_damage(&[]);
    refuse_damage(&[EncryptionKey::from_bytes([1; 32])]);
}

fn refuse_damage(keys: &[EncryptionKey]) {
    block_on(async {
        let (client, random) = (open(), &mut fastrand::Rng::with_seed(2));
        change(&client, &mut Model::new(), 30, random).await;
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("backup");
        let paths = [path.clone()];
        create(&client, &[], &path, keys).await.unwrap();
        let whole = fs::read(&path).unwrap();
        let other = open();
        for _ in 0..2_000 {
            let mut damaged = whole.clone();
            if random.bool() {
                damaged[random.usize(..whole.len())] ^= 1 << random.u8(0..8);
            } else {
                damaged.truncate(random.usize(..whole.len()));
            }
            fs::write(&path, &damaged).unwrap();
            match restore(&other, &paths, keys, false).await {
                Err(BackupError::Damaged { .. } | BackupError::WrongOrder { .. }) => {}
                Err(BackupError::WrongKey { .. }) if !keys.is_empty() => {}
                Ok(_) if keys.is_empty() => {
                    assert!(content(&other).await == content(&client).await);
                    other.clear_span(..).await.unwrap();
                }
                refused => panic!("{refused:?}"),
            }
        }
        assert!(content(&other).await.is_empty());
        fs::write(&path, &whole).unwrap();
        restore(&other, &paths, keys, false).await.unwrap();
        assert!(content(&other).await == content(&client).await);
    });
}

#[test]
fn encrypted_backups_need_their_keys() {
    block_on(async {
        let (client, random) = (open(), &mut fastrand::Rng::with_seed(3));
        // These can't be compressed, so they fill several parts, and would show in the file.
        let values: Vec<Vec<u8>> =
            (0..8).map(|_| (0..40_000).map(|_| random.u8(..)).collect()).collect();
        let dir = tempfile::tempdir().unwrap();
        let [plain, first, second] = ["plain", "first", "second"].map(|name| dir.path().join(name));
        let keys = [1, 2].map(|byte| EncryptionKey::from_bytes([byte; 32]));
        let (new, old, paths) = (&keys[..1], &keys[1..], [first, second]);
        for (key, value) in (1_u8..).zip(&values) {
            client.put([key], &value[..]).await.unwrap();
        }
        create(&client, &[], &plain, &[]).await.unwrap();
        create(&client, &[], &paths[0], old).await.unwrap();
        client.delete([1]).await.unwrap();
        create(&client, &paths[..1], &paths[1], &keys).await.unwrap();
        let shows = |path| fs::read(path).unwrap().windows(16).any(|at| *at == values[0][..16]);
        assert!(shows(&plain) && !shows(&paths[0]));
        for keys in [&[], new, old] {
            let refused = verify(&paths, keys).await;
            assert!(matches!(refused, Err(BackupError::WrongKey { .. })), "{refused:?}");
        }
        let refused = verify(&[plain], &keys).await;
        assert!(matches!(refused, Err(BackupError::NotEncrypted { .. })), "{refused:?}");
        let other = open();
        restore(&other, &paths, &keys, false).await.unwrap();
        assert!(content(&other).await == content(&client).await);

        // Whole parts are missing at the end, or have changed places.
        let (whole, part_bytes) = (fs::read(&paths[0]).unwrap(), (64 << 10) + 40);
        let mut swapped = whole.clone();
        swapped[40 + part_bytes..40 + 3 * part_bytes].rotate_left(part_bytes);
        for damaged in [&whole[..40 + 2 * part_bytes], &swapped] {
            fs::write(&paths[0], damaged).unwrap();
            let refused = verify(&paths[..1], old).await;
            assert!(matches!(refused, Err(BackupError::Damaged { .. })), "{refused:?}");
        }
    });
}

/// Passes calls on to a database, until its client has died.
#[derive(Debug)]
struct Dying {
    database: Arc<Database>,
    /// Calls that are carried out before that.
    calls_left: AtomicU64,
    /// A closed database, which ends all later calls with an error.
    closed: Database,
}

impl Dying {
    fn next(&self) -> &Database {
        let left = self.calls_left.try_update(Relaxed, Relaxed, |left| left.checked_sub(1));
        if left.is_ok() { &self.database } else { &self.closed }
    }
}

impl InProcess for Dying {
    fn get(&self, _: &[u8], _: ReadKind, _: bool) -> Option<Outcome> {
        None
    }

    fn page(&self, _: &ScanSpan, _: ReadKind, _: bool) -> Option<Outcome> {
        None
    }

    fn keep_versions(&self, at_ts: Timestamp) {
        self.database.keep_versions(at_ts);
    }

    fn call(&self, command: Command) -> Result<Outcome, ClientError> {
        self.next().call(command)
    }

    fn submit(&self, command: Command) -> Submission<Result<Outcome, ClientError>> {
        self.next().submit(command)
    }

    fn close(&self) -> Result<(), ClientError> {
        Ok(())
    }
}

#[test]
fn restore_that_dies_after_any_call_shows_old_rows_or_new_rows_or_none() {
    block_on(async {
        let (source, random) = (open(), &mut fastrand::Rng::with_seed(4));
        let (dir, mut new) = (tempfile::tempdir().unwrap(), Model::new());
        change(&source, &mut new, 1_500, random).await;
        let paths = [dir.path().join("backup")];
        create(&source, &[], &paths[0], &[]).await.unwrap();
        let mut refusals = 0;
        for calls in 0.. {
            let ((database, state), mut old) = (database(), Model::new());
            let client = client_of(database.clone(), &state);
            change(&client, &mut old, 50, random).await;
            let closed = Database::in_memory(&StorageOptions::default(), &Arc::default()).unwrap();
            closed.close().unwrap();
            let dying = Arc::new(Dying { database, calls_left: calls.into(), closed });
            if restore(&client_of(dying, &state), &paths, &[], true).await.is_ok() {
                break;
            }
            match client.scan(..).all().await {
                Ok(_) => assert!([&old, &new].contains(&&content(&client).await), "{calls} calls"),
                Err(error) => {
                    assert_eq!(error, ClientError::Rejected(Rejection::Restoring));
                    refusals += 1;
                }
            }
            restore(&client, &paths, &[], true).await.unwrap();
            assert!(content(&client).await == new, "after {calls} calls");
        }
        assert!(refusals > 8, "{refusals}");
    });
}

#[test]
fn commit_that_waits_for_a_lock_is_refused_once_a_restore_has_begun() {
    block_on(async {
        let client = open();
        let restore = client.prepare_restore().await.unwrap();
        let mut holder = client.begin();
        holder.get_for_update("key").await.unwrap();
        let mut put = pin!(client.put("key", "value"));
        assert!(poll_once(&mut put).await.is_none());
        restore.begin().await.unwrap();
        holder.rollback();
        assert_eq!(put.await.err(), Some(ClientError::Rejected(Rejection::Restoring)));
        restore.end().await.unwrap();
        assert!(client.get("key").await.unwrap().is_none());
        client.put("key", "value").await.unwrap();
    });
}

#[test]
fn backup_of_given_rows_gets_its_name_only_if_they_are_read_back() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("backup");
    // Each call returns another value, so the file seems to have changed.
    let calls = AtomicU64::new(0);
    let changing = |key: &'static str| (key.into(), calls.fetch_add(1, Relaxed).to_string().into());
    let created =
        create_from_rows(|| ["a"].into_iter().map(changing).map(Ok), Timestamp::ZERO, &path, &[]);
    assert!(matches!(created, Err(BackupError::Damaged { .. })), "{created:?}");
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);

    let invitation = (INVITATION_PREFIX.into(), "left out".into());
    let rows = [("a".into(), "1".into()), ("b".into(), "2".into()), invitation];
    let summary =
        create_from_rows(|| rows.clone().into_iter().map(Ok), Timestamp::from_bits(7), &path, &[])
            .unwrap();
    assert_eq!((summary.rows, summary.at_ts.to_bits()), (2, 7));
    assert_eq!(block_on(verify(&[path], &[])).unwrap(), summary);
}

#[test]
fn backup_is_protected_until_it_ends() {
    let (database, state) = database();
    let client = client_of(database, &state);
    // Much more than a pipe holds.
    for key in 0..4 {
        let mut value = vec![0; 1 << 20];
        fastrand::Rng::with_seed(key).fill(&mut value);
        block_on(client.put(key.to_string(), value)).unwrap();
    }
    let protected_ts = || {
        state.renewals().find_map(|renewal| match renewal {
            RouterInput::Protect(Protection::Backup { at_ts }) => Some(at_ts),
            _ => None,
        })
    };
    let (mut output, pipe) = io::pipe().unwrap();
    let pipe = OwnedFd::from(pipe).into();
    let backup = thread::spawn(move || block_on(create_stream(&client, &[], pipe, &[])));
    output.read_exact(&mut [0; 4096]).unwrap();
    let while_running = protected_ts();
    io::copy(&mut output, &mut io::sink()).unwrap();
    assert_eq!(while_running, Some(backup.join().unwrap().unwrap().at_ts));
    assert_eq!(protected_ts(), None);
}

#[test]
#[ignore = "nightly"]
fn large_values_are_restored() {
    block_on(async {
        let (source, target, dir) = (open(), open(), tempfile::tempdir().unwrap());
        for (key, bytes) in [("a", 9), ("b", palisade_client::MAX_VALUE_BYTES), ("z", 3 << 20)] {
            source.put(key, &b"thirteen byte".repeat(bytes / 13 + 1)[..bytes]).await.unwrap();
        }
        let path = dir.path().join("backup");
        create(&source, &[], &path, &[]).await.unwrap();
        restore(&target, &[path], &[], false).await.unwrap();
        assert!(content(&target).await.into_iter().eq(content(&source).await));
    });
}

/// Returns the keys that expire.
async fn expiring(client: &Client) -> Vec<Vec<u8>> {
    let mut keys = Vec::new();
    for key in content(client).await.into_keys() {
        keys.extend(client.expiry(&key).await.unwrap().map(|_| key));
    }
    keys
}

#[test]
fn restore_keeps_current_expiries_and_revives_no_stale_ones() {
    block_on(async {
        let (client, hour) = (open(), Duration::from_secs(3_600));
        let dir = tempfile::tempdir().unwrap();
        let paths = ["full", "changes"].map(|name| dir.path().join(name));
        // The last key is restored after its record.
        let many = (0..300).map(|number| format!("key {number}").into_bytes());
        let lease = client.grant_lease(hour).await.unwrap();
        for key in many.chain([b"\xff\xffz".to_vec()]) {
            client.put_expiring(key, "1", hour).await.unwrap();
        }
        client.put_expiring("leased", "1", lease).await.unwrap();
        client.put("key 1", "1").await.unwrap();
        create(&client, &[], &paths[0], &[]).await.unwrap();
        let at_first = expiring(&client).await;
        // Only versions change, and no value.
        client.put("key 2", "1").await.unwrap();
        client.put_expiring("key 1", "1", hour).await.unwrap();
        create(&client, &paths[..1], &paths[1], &[]).await.unwrap();
        let at_last = expiring(&client).await;
        assert!(at_first.len() == 301 && at_last.len() == 301 && at_first != at_last);

        let other = open();
        restore(&other, &paths, &[], false).await.unwrap();
        assert_eq!(expiring(&other).await, at_last);
        client.put("key 3", "other value").await.unwrap();
        restore(&client, &paths[..1], &[], true).await.unwrap();
        assert_eq!(expiring(&client).await, at_first);

        for restored in [client, other] {
            restored.with_timeout(hour).revoke_lease(lease).await.unwrap();
            assert_eq!(restored.get("leased").await.unwrap(), None);
        }
    });
}

/// Writes values of 100 kB under a prefix until the database refuses one.
async fn fill(client: &Client, prefix: &str, byte: u8) {
    for row in 0.. {
        if let Err(error) = client.put(format!("{prefix}/{row:03}"), vec![byte; 100_000]).await {
            return assert_eq!(error, ClientError::Rejected(Rejection::StateTooLarge));
        }
    }
}

#[test]
fn restore_makes_room_in_a_full_database() {
    block_on(async {
        let dir = tempfile::tempdir().unwrap();
        let (data, backup) = (dir.path().join("data"), [dir.path().join("backup")]);
        let (state, shards) = (Arc::new(ClientState::default()), ShardOptions::default());
        let storage =
            StorageOptions { log_limit_bytes: 0, data_limit_bytes: 1 << 20, ..Default::default() };
        let retention = RetentionOptions::of(&storage);
        let database = Database::open(Some(&data), &storage, retention, shards, &state).unwrap();
        let client = client_of(Arc::new(database), &state);
        client.put_expiring("session", "Ann", Duration::from_secs(3_600)).await.unwrap();
        for row in 0..10 {
            client.put(format!("photo/{row:03}"), vec![1; 100_000]).await.unwrap();
        }
        create(&client, &[], &backup[0], &[]).await.unwrap();
        let rows = content(&client).await;
        // The rows to delete follow those to write, or have the same keys.
        for prefix in ["video", "photo"] {
            client.delete("photo/000").await.unwrap();
            fill(&client, prefix, 2).await;
            restore(&client, &backup, &[], true).await.unwrap();
            assert!(content(&client).await == rows, "{prefix}");
        }
        // The backup itself leaves no room.
        fill(&client, "video", 2).await;
        let full = [dir.path().join("full")];
        create(&client, &[], &full[0], &[]).await.unwrap();
        assert_eq!(restore(&client, &full, &[], true).await.unwrap().changes, 0);
    });
}
