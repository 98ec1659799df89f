//! Reads and writes of many rows.

use super::{Outcome, assert_refused, entries, indexed_users, split_database, user};
use crate::{Client, Table};

#[test]
fn many_rows_are_written_all_or_none() -> Outcome {
    let db = split_database();
    let (users, ann, bob) = (indexed_users(&db)?, user("ann", 1), user("bob", 2));
    let mut tx = db.begin();
    assert_refused(users.insert_many_in(&mut tx, [(1, &ann), (7, &ann)]), "unique index");
    assert_refused(users.insert_many_in(&mut tx, [(2, &ann), (2, &bob)]), "has the key 2");
    users.insert_many_in(&mut tx, [(3, &ann), (7, &bob)])?;
    tx.commit()?;
    let found = db.run(|tx| users.get_many_in(tx, [7, 1, 2, 3]))?;
    assert_eq!(found, [Some(bob), None, None, Some(ann)]);
    assert_eq!(entries(&db), 4);
    Ok(())
}

#[test]
fn savepoint_restores_cached_rows_and_entries() -> Outcome {
    let db = split_database();
    let (users, ann) = (indexed_users(&db)?, user("ann", 1));
    users.put(1, &ann)?;
    let mut tx = db.begin();
    let savepoint = tx.savepoint();
    users.put_many_in(&mut tx, [(1, &user("bob", 2)), (7, &ann)])?;
    tx.clear_span(users.key(0)..users.key(2))?;
    assert_eq!(users.get_many_for_update(&mut tx, [1, 7])?, [None, Some(ann.clone())]);
    tx.rollback_to(savepoint)?;
    assert_refused(users.insert_in(&mut tx, 7, &ann), "unique index");
    users.delete_in(&mut tx, 1)?;
    tx.commit()?;
    assert_eq!(entries(&db), 0);
    Ok(())
}

#[test]
fn many_rows_are_read_at_their_snapshot() -> Outcome {
    let db = split_database();
    let (users, ann, snapshot) = (indexed_users(&db)?, user("ann", 1), db.snapshot());
    users.put(7, &ann)?;
    assert_eq!(users.get_many_at(&snapshot, [7, 1])?, [Some(ann.clone()), None]);
    users.delete(7)?;
    assert_eq!(users.get_many_at(&snapshot, [1, 7])?, [None, Some(ann)]);
    Ok(())
}

#[tokio::test]
async fn calls_of_many_rows_run_in_a_spawned_task() {
    async fn restock(db: Client, name: &str) -> Outcome {
        let stock: Table<String, u32> = Table::open(&db, "stock").await?;
        assert_eq!(stock.get_many_at(&db.snapshot(), [name]).await?, [None]);
        db.transact(async |tx| {
            stock.insert_many_in(tx, [(name, 5)]).await?;
            assert_eq!(stock.get_many_for_update(tx, [name]).await?, [Some(5)]);
            assert_eq!(tx.get_many([name]).await?, [None]);
            tx.delete_span(name..=name).await.map(drop)
        })
        .await
    }
    tokio::spawn(restock(crate::open("mem:").await.unwrap(), "nails")).await.unwrap().unwrap();
}
