//! Writes of tables that have indexes.

use std::{collections::BTreeMap, thread};

use proptest::prelude::*;

use super::*;
use crate::{MAX_KEY_BYTES, MAX_VALUE_BYTES};

/// Puts and deletes of few rows and index keys.
fn changes() -> impl Strategy<Value = Vec<(u16, Option<User>)>> {
    let user = ("[a-e]", 0..3_u8).prop_map(|(email, age)| User { email, age });
    prop::collection::vec((0..8_u16, prop::option::weighted(0.8, user)), 1..6)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(8))]

    #[test]
    fn indexes_match_model(
        transactions in prop::collection::vec((changes(), prop::bool::weighted(0.8)), 20),
    ) {
        let db = split_database();
        let users = indexed_users(&db)?;
        let mut model = BTreeMap::<u16, User>::new();
        for (changes, commits) in transactions {
            let (mut tx, mut next) = (db.begin(), model.clone());
            for (id, user) in changes {
                let Some(user) = user else {
                    users.delete_in(&mut tx, id)?;
                    next.remove(&id);
                    continue;
                };
                let result = users.put_in(&mut tx, id, &user);
                if next.iter().any(|other| *other.0 != id && other.1.email == user.email) {
                    assert_refused(result, "in the unique index");
                } else {
                    result?;
                    next.insert(id, user);
                }
            }
            if commits {
                tx.commit()?;
                model = next;
            }
            let mut rows: Vec<_> = model.clone().into_iter().collect();
            prop_assert_eq!(&users.rows(..).all()?, &rows);
            rows.sort_by_key(|(_, user)| user.age);
            prop_assert_eq!(&users.rows(AGE.range(..)).all()?, &rows);
            rows.sort_by_key(|(_, user)| user.email.clone());
            prop_assert_eq!(&users.rows(EMAIL.range(..)).all()?, &rows);
            prop_assert_eq!(entries(&db), 2 * rows.len());
        }
    }
}

#[test]
fn one_of_concurrent_unique_inserts_succeeds() -> Outcome {
    let db = split_database();
    let users = &indexed_users(&db)?;
    let insert = |id: u16| match users.insert(id, &user(&(id % 100).to_string(), 1)) {
        Err(ClientError::DuplicateKey { index: Some(_), .. }) => false,
        result => result.map(|_| true).unwrap(),
    };
    let inserted: usize = thread::scope(|scope| {
        let start =
            |first| scope.spawn(move || (first..first + 25).filter(|id| insert(*id)).count());
        [0, 100, 200, 300].map(start).into_iter().map(|thread| thread.join().unwrap()).sum()
    });
    assert_eq!((inserted, users.rows(..).all()?.len(), entries(&db)), (25, 25, 50));
    Ok(())
}

#[test]
fn transaction_that_loses_unique_key_runs_again_and_sees_it() -> Outcome {
    let db = database();
    let users = indexed_users(&db)?;
    let mut older = db.begin();
    users.get_in(&mut older, 1)?;
    let mut older = Some(older);
    let result = db.run(|tx| {
        users.put_in(tx, 2, &user("ann", 2))?;
        let mut older = older.take().expect("only the first try gets the key");
        users.put_in(&mut older, 1, &user("ann", 1))?;
        older.commit()?;
        users.put_in(tx, 3, &user("bob", 3))
    });
    assert_refused(result, r#"table "users" has the key "ann" in the unique index "email""#);
    assert_eq!(ids(users.rows(AGE.range(..))), [1]);
    Ok(())
}

#[test]
fn insert_refuses_existing_row() -> Outcome {
    let db = database();
    for users in [Table::unchecked(&db, "new"), Table::open(&db, "opened")?, indexed_users(&db)?] {
        users.insert(1, &user("ann", 1))?;
        assert_refused(users.insert(1, &user("bob", 2)), "has the key 1");
        assert_refused(db.run(|tx| users.insert_in(tx, 1, &user("bob", 2))), "has the key 1");
        assert_eq!(users.get(1)?, Some(user("ann", 1)));
        users.delete(1)?;
        assert_eq!((users.get(1)?, entries(&db)), (None, 0));
    }
    Ok(())
}

#[test]
fn oversized_write_leaves_transaction_unchanged() -> Outcome {
    for (index, bytes, message) in [
        (&EMAIL as &dyn crate::AnyIndex<_, _>, MAX_KEY_BYTES, r#"its key in the index "email""#),
        (&AGE, MAX_VALUE_BYTES, "value"),
    ] {
        // Without optimization, encoding the row takes seconds.
        let db = database().with_timeout(std::time::Duration::from_mins(10));
        let users = Table::open_with(&db, "users", &[index])?;
        users.put(1, &user("ann", 1))?;
        let (before, mut tx) = (db.scan(..).all()?, db.begin());
        assert_refused(users.put_in(&mut tx, 1, &user(&"x".repeat(bytes), 2)), message);
        tx.commit()?;
        assert_eq!(db.scan(..).all()?, before);
    }
    Ok(())
}

#[test]
fn partial_index_leaves_rows_out() -> Outcome {
    let known = EMAIL.only_if(|_, user| !user.email.is_empty());
    let db = database();
    let users = Table::open_with(&db, "users", &[&known])?;
    for (id, email) in [(1, ""), (2, ""), (3, "ann"), (3, ""), (2, "ann")] {
        users.put(id, &user(email, 1))?;
    }
    assert_eq!((ids(users.rows(known.range(..))), entries(&db)), (vec![2], 1));
    Ok(())
}

#[test]
fn entries_of_untyped_deletes_are_ignored() -> Outcome {
    let db = database();
    let users = indexed_users(&db)?;
    for (id, email) in [(1, "ann"), (2, "bob"), (3, "eve")] {
        users.put(id, &user(email, 1))?;
    }
    db.clear_span(users.span(1..))?;
    for (id, email) in [(3, "eve"), (2, "ann"), (4, "bob")] {
        users.put(id, &user(email, 2))?;
    }
    assert_eq!(ids(users.rows(EMAIL.range(..))), [2, 4, 3]);
    assert_eq!(ids(users.rows(AGE.range(..)).limit(3)), [2, 3, 4]);
    assert_eq!(users.rows(AGE.equal_to(1)).first()?, None);
    Ok(())
}

#[test]
fn invalid_row_is_reported_and_can_be_replaced() -> Outcome {
    let db = database();
    let users = indexed_users(&db)?;
    users.put(1, &user("ann", 1))?;
    db.put(users.key(1), "{")?;
    assert_refused(users.rows(EMAIL.equal_to("ann")).first(), "the row 1 of");
    users.put(1, &user("ann", 2))?;
    assert_eq!(ids(users.rows(AGE.range(..))), [1]);
    Ok(())
}
