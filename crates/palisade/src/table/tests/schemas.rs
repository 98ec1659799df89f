//! Recorded types, and indexes that are added and dropped.

use std::{thread, time::Duration};

use futures_lite::future::{block_on, poll_once};

use super::*;
use crate::{
    AnyIndex, MAX_COMMIT_PARTS, MAX_INDEXES, MAX_KEY_BYTES,
    table::{index_build::Build, layout::Layout},
};

/// More rows than two commits can index.
const ROWS: u16 = 2_100;

fn filled_users(db: &BlockingClient) -> Result<Users, ClientError> {
    let users = Users::open(db, "users")?;
    for first in (0..ROWS).step_by(700) {
        db.run(|tx| {
            (first..first + 700).try_for_each(|id| users.put_in(tx, id, &user(&id.to_string(), 1)))
        })?;
    }
    Ok(users)
}

#[test]
fn types_and_indexes_are_checked_after_restart() -> Outcome {
    let directory = tempfile::tempdir().unwrap();
    let open = || crate::open_blocking(&format!("file:{}", directory.path().display())).unwrap();
    indexed_users(&open())?.put(1, &user("ann", 1))?;
    let db = open();
    let before = db.scan(..).all()?;
    assert_refused(Blocking::<i16, User>::open(&db, "users"), "keys have the type u16, not i16");
    assert_refused(Blocking::<u16, String>::open(&db, "users"), "type Json<User>, not String");
    assert_refused(Users::open_with(&db, "users", &[&AGE]), r#"it has the index "email""#);
    let unique_age = Index::unique("age", |_, user: &User| user.age);
    let differs = "has non-unique keys of type u8, not unique keys";
    assert_refused(Users::open_with(&db, "users", &[&EMAIL, &unique_age]), differs);
    let users = Users::open_with(&db, "users", &[&AGE, &EMAIL])?;
    assert_refused(users.rows(unique_age.range(..)).all(), differs);
    assert_eq!(ids(users.rows(EMAIL.equal_to("ann"))), [1]);
    assert_eq!(db.scan(..).all()?, before, "opening a recorded table writes nothing");
    Ok(())
}

#[test]
fn types_are_not_recorded_against_existing_rows() -> Outcome {
    let db = database();
    Blocking::<u8, u64>::unchecked(&db, "t").put(1, &7)?;
    assert_refused(Blocking::<u8, u32>::open(&db, "t"), "a row of another type");
    assert_eq!(Blocking::<u8, u64>::open(&db, "t")?.rows(..).all()?, [(1, 7)]);
    Ok(())
}

#[test]
fn invalid_declarations_record_nothing() -> Outcome {
    let db = database();
    assert_refused(Users::open_with(&db, "users", &[&AGE, &AGE]), "two indexes have the name");
    let many = [&AGE as &dyn AnyIndex<_, _>; MAX_INDEXES + 1];
    assert_refused(Users::open_with(&db, "users", &many), "exceed the limit of 32");
    let long = Index::new("x".repeat(MAX_KEY_BYTES).leak(), |id, _| *id);
    assert_refused(Users::open_with(&db, "users", &[&long]), "too long");
    assert_eq!(db.scan(..).all()?, []);
    Ok(())
}

#[test]
fn unreadable_schema_is_refused_and_kept() -> Outcome {
    let db = database();
    for stored in ["", "text", "\x03u16\0\x01Json<User>\0\x01\0\x01"] {
        db.put("users\0\x02", stored)?;
        assert_refused(Users::open(&db, "users"), "no schema that this release can read");
        assert_eq!(db.get("users\0\x02")?.unwrap().value, stored);
    }
    Ok(())
}

#[test]
fn concurrent_builds_index_every_row_of_running_writer() -> Outcome {
    let db = split_database();
    let earlier = filled_users(&db)?;
    let before = db.snapshot();
    earlier.get_at(&before, 0)?;
    let undeclared = "which this program would not maintain";
    thread::scope(|scope| {
        let builds = [(); 2].map(|()| scope.spawn(|| indexed_users(&db).unwrap()));
        for (round, id) in (0..8).cycle().enumerate() {
            let is_built = builds.iter().any(|build| build.is_finished());
            let result = earlier.put(id, &user(&format!("round {round}"), 2));
            if is_built || result.is_err() {
                return assert_refused(result, undeclared);
            }
        }
    });
    assert_refused(db.run(|tx| earlier.delete_in(tx, 1)), undeclared);
    assert_eq!(ids(earlier.rows(EMAIL.range(..))).len(), usize::from(ROWS));
    assert_exact_entries(&db, &[&EMAIL, &AGE]);
    assert_refused(earlier.rows_at(&before, EMAIL.range(..)).all(), "no complete index");
    Ok(())
}

#[test]
fn open_transaction_keeps_schema_from_changing() -> Outcome {
    let db = database();
    let users = Users::open(&db, "users")?;
    let mut tx = db.begin();
    users.put_in(&mut tx, 1, &user("ann", 1))?;
    let change = db.begin().try_get_for_update("users\0\x02");
    assert_eq!(change, Err(ClientError::Rejected(crate::Rejection::LockHeld)));
    Ok(())
}

/// Returns a build of `EMAIL` that has indexed some of the rows.
fn paused_build(
    db: &BlockingClient,
) -> impl Future<Output = Result<Table<u16, User>, ClientError>> {
    let mut build = Table::open_with(db.inner(), "users", &[&EMAIL]);
    while entries(db) == 0 {
        assert!(block_on(poll_once(&mut build)).is_none());
    }
    build
}

#[test]
fn running_build_does_not_undo_a_drop() -> Outcome {
    let drops: [fn(Users) -> Outcome; 3] =
        [|users| users.drop_index("email").map(drop), Users::drop_schema, Users::drop_table];
    for remove in drops {
        let db = database();
        let earlier = filled_users(&db)?;
        let build = paused_build(&db);
        remove(earlier)?;
        let left = db.scan(..).all()?;
        assert_refused(block_on(build), "removed while it was being opened");
        assert_eq!(db.scan(..).all()?, left);
    }
    Ok(())
}

#[test]
fn panic_of_index_function_removes_the_new_indexes() -> Outcome {
    const PANICKING: Index<u16, u16, User> = Index::new("id", |id, _| {
        assert!(*id < ROWS - 1, "an odd row");
        *id
    });
    let db = database();
    let earlier = filled_users(&db)?;
    let build = || Users::open_with(&db, "users", &[&AGE, &PANICKING]);
    let panic = thread::scope(|scope| scope.spawn(build).join()).unwrap_err();
    assert_eq!((panic.downcast_ref(), entries(&db)), (Some(&"an odd row"), 0));
    earlier.delete(1).map(drop)
}

#[test]
fn reads_of_transactions_accept_new_indexes_and_refuse_new_types() -> Outcome {
    let db = database();
    let earlier = Blocking::<u8, u32>::open(&db, "t")?;
    earlier.put(1, &7)?;
    let by_id: Index<u8, u8, u32> = Index::new("id", |id, _| *id);
    let indexed = Blocking::<u8, u32>::open_with(&db, "t", &[&by_id])?;
    assert_eq!(earlier.get_in(&mut db.begin(), 1)?, Some(7));
    assert_eq!(earlier.rows_in(&mut db.begin(), ..).all()?, [(1, 7)]);

    indexed.drop_schema()?;
    Blocking::<u8, f32>::open_with(&db, "t", &[&Index::new("id", |id: &u8, _: &f32| *id)])?;
    let changed = "the type f32, not u32";
    assert_refused(earlier.get_in(&mut db.begin(), 1), changed);
    assert_refused(earlier.rows_in(&mut db.begin(), ..).all(), changed);
    assert_refused(earlier.rows(by_id.range(..)).all(), changed);
    Ok(())
}

/// Asserts that the entries are those that a build of the present rows gives.
#[track_caller]
fn assert_exact_entries(db: &BlockingClient, indexes: &[&dyn AnyIndex<u16, User>]) {
    let fresh = database();
    let rows = Users::unchecked(db, "users").rows(..).all().unwrap();
    let users = Users::open_with(&fresh, "users", indexes).unwrap();
    fresh.run(|tx| users.put_many_in(tx, rows.iter().map(|(id, user)| (*id, user)))).unwrap();
    let stored = |db: &BlockingClient| {
        let rows = db.scan_prefix("users\0").all().unwrap();
        rows.into_iter().map(|row| (row.key, row.value)).collect::<Vec<_>>()
    };
    assert!(stored(db) == stored(&fresh));
}

#[test]
fn stopped_build_leaves_the_table_to_earlier_programs_and_is_completed_later() -> Outcome {
    // With other indexes, the build starts over.
    for indexes in [&[&EMAIL as &dyn AnyIndex<_, _>][..], &[&EMAIL, &AGE], &[&AGE]] {
        let db = database();
        let earlier = filled_users(&db)?;
        drop(paused_build(&db));
        assert!((1..usize::from(ROWS)).contains(&entries(&db)));
        assert_refused(earlier.rows(EMAIL.range(..)).all(), "no complete index");
        earlier.delete(1)?;
        Users::open(&db, "users")?.put(2, &user("1", 2))?;
        Users::open_with(&db, "users", indexes)?.delete(3)?;
        assert_exact_entries(&db, indexes);
    }
    Ok(())
}

#[test]
fn build_follows_the_writes_between_its_steps() -> Outcome {
    for seed in 0..6 {
        let (db, random) = (split_database(), &mut fastrand::Rng::with_seed(seed));
        let earlier = filled_users(&db)?;
        let mut steps = 0;
        build_in_steps(&db, &[&EMAIL, &AGE], |_| {
            steps += 1;
            if seed == 5 && steps == 2 {
                db.clear_span(earlier.key(5)..earlier.key(99))?;
            }
            for _ in 0..random.u32(1..400) {
                let [one, other] = [(); 2].map(|()| random.u16(..ROWS + 99));
                // Moves a unique key to another row, whose own key vanishes.
                db.run(|tx| {
                    let Some(moved) = earlier.get_for_update(tx, one)? else { return Ok(()) };
                    earlier.delete_in(tx, one)?;
                    earlier.put_in(tx, other, &User { age: one as u8, ..moved })
                })?;
            }
            Ok(())
        })?;
        assert!(steps > 2);
        assert_exact_entries(&db, &[&EMAIL, &AGE]);
    }
    Ok(())
}

/// Runs a build, and calls `between` after each step that leaves rows to the next one. That one
/// begins only at a later poll, so it holds no lock meanwhile.
fn build_in_steps(
    db: &BlockingClient,
    indexes: &[&dyn AnyIndex<u16, User>],
    mut between: impl FnMut(&Build) -> Outcome,
) -> Outcome {
    let (layout, mut last) = (Layout::new("users"), None);
    let mut build = Table::<u16, User>::open_with(db.inner(), "users", indexes);
    while block_on(poll_once(&mut build)).transpose()?.is_none() {
        let Some(row) = db.get(layout.build_key())? else { continue };
        let progress = Build::from_bytes(&layout, &row.value)?;
        if last.replace(row.version_ts) != Some(row.version_ts) && !progress.has_all_rows() {
            between(&progress)?;
        }
    }
    Ok(())
}

#[test]
fn build_advances_although_many_rows_change_between_its_steps() -> Outcome {
    let db = database();
    let (earlier, mut steps) = (filled_users(&db)?, 0);
    build_in_steps(&db, &[&EMAIL, &AGE], |_| {
        steps += 1;
        assert!(steps < 20, "the build stands still");
        (0..400)
            .try_for_each(|id| earlier.put(id, &user(&format!("{steps}/{id}"), steps)).map(drop))
    })?;
    assert_exact_entries(&db, &[&EMAIL, &AGE]);
    Ok(())
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the retention must pass")]
fn build_outlasts_the_retention_between_two_steps() -> Outcome {
    let db = database();
    let (earlier, mut steps) = (filled_users(&db)?, 0);
    build_in_steps(&db, &[&EMAIL], |progress| {
        steps += 1;
        if steps == 1 {
            earlier.delete(1)?;
            thread::sleep(Duration::from_secs(3));
            earlier.delete(2)?;
            earlier.get_at(&db.snapshot_at(progress.at_ts), 1)?;
        }
        Ok(())
    })
}

/// A cluster of version 19 takes no larger commit.
#[test]
fn batches_of_a_quiet_table_fit_one_entry_of_the_log() -> Outcome {
    let db = database();
    filled_users(&db)?;
    drop(paused_build(&db));
    let mut watch = db.watch(..)?;
    let built_ts = indexed_users(&db)?.delete(1)?.commit_ts;
    while watch.seen_ts() < built_ts {
        for commit in watch.next_changes()?.chunk_by(|one, next| one.commit_ts == next.commit_ts) {
            assert!(commit.len() <= MAX_COMMIT_PARTS, "{} parts", commit.len());
        }
    }
    Ok(())
}

#[test]
fn duplicate_that_is_written_during_a_build_ends_it() -> Outcome {
    let db = database();
    let earlier = filled_users(&db)?;
    let build = paused_build(&db);
    earlier.put(2, &user("1", 1))?;
    assert_refused(block_on(build), r#"the key "1" in the unique index"#);
    assert_exact_entries(&db, &[]);
    Ok(())
}

#[test]
fn build_starts_over_if_its_changes_are_gone_or_release_3_has_begun_it() -> Outcome {
    let db = database();
    let earlier = filled_users(&db)?;
    drop(paused_build(&db));
    let layout = Layout::new("users");
    let mut build = Build::from_bytes(&layout, &db.get(layout.build_key())?.unwrap().value)?;
    build.at_ts = crate::Timestamp::from_bits(1);
    db.put(layout.build_key(), build.to_bytes())?;
    earlier.delete(1)?;
    Users::open_with(&db, "users", &[&EMAIL])?;
    assert_exact_entries(&db, &[&EMAIL]);

    let unfinished = "\x01u16\0\x01Json<User>\0\x01k\0\x01email\0\x01String\0\x01\x01\0";
    db.put("users\0\x02", unfinished)?;
    db.delete(earlier.key(2))?;
    Users::open_with(&db, "users", &[&EMAIL])?;
    assert_exact_entries(&db, &[&EMAIL]);
    Ok(())
}

#[test]
fn failed_build_leaves_table_as_it_was() -> Outcome {
    let db = split_database();
    let earlier = filled_users(&db)?;
    // A duplicate in an earlier commit, one in the same commit, and a row that is no user.
    for (row, message) in [
        (r#"{"email":"0","age":1}"#, r#"the key "0" in the unique index"#),
        (r#"{"email":"2099","age":1}"#, r#"the key "2099" in the unique index"#),
        ("{}", "the row 2100 of"),
    ] {
        db.put(earlier.key(ROWS), row)?;
        assert_refused(indexed_users(&db), message);
        assert_eq!(entries(&db), 0);
        earlier.delete(ROWS)?;
    }
    Ok(())
}

#[test]
fn build_keeps_large_entries_within_commit_size() -> Outcome {
    const WIDE: Index<[u8; 4_000], u16, ()> = Index::new("wide", |_, ()| [7; 4_000]);
    let db = database();
    let table = Blocking::<u16, ()>::unchecked(&db, "users");
    db.run(|tx| (0..300).try_for_each(|id| table.put_in(tx, id, &())))?;
    Table::open_with(&db, "users", &[&WIDE])?;
    assert_eq!(entries(&db), 300);
    Ok(())
}

#[test]
fn drops_remove_their_keys_and_stop_writers() -> Outcome {
    let db = split_database();
    Users::open_with(&db, "users\0", &[&AGE])?.put(1, &user("neighbor", 1))?;
    let neighbor = db.scan(..).all()?;
    let users = indexed_users(&db)?;
    users.put(1, &user("ann", 1))?;

    assert!(users.clone().drop_index("email")? && !users.clone().drop_index("email")?);
    assert_refused(users.delete(1), "open it again");
    assert_refused(users.rows(EMAIL.range(..)).all(), "no complete index");
    assert_eq!((ids(users.rows(AGE.range(..))), entries(&db)), (vec![1], 1));

    users.clone().drop_schema()?;
    assert_refused(users.delete(1), "open it again");
    assert_eq!((users.rows(..).all()?.len(), entries(&db)), (1, 0));

    indexed_users(&db)?.drop_table()?;
    assert_eq!(db.scan(..).all()?, neighbor);
    Ok(())
}
