//! Short programs that must compile as a user writes them.

use std::{ops::RangeBounds, rc::Rc};

use futures_lite::StreamExt;

use super::*;
use crate::{Client, KeyFor, Row, Transaction, Value};

#[tokio::test]
async fn transaction_that_borrows_can_be_spawned() {
    async fn rename(db: &Client, key: &str, name: &str) -> Outcome {
        db.transact(async |tx: &mut Transaction| {
            tx.get_for_update(key).await?;
            tx.put(key, name)
        })
        .await
    }
    let db = crate::open("mem:").await.unwrap();
    let reader = db.clone();
    tokio::spawn(async move { rename(&db, "k", "v").await }).await.unwrap().unwrap();
    assert_eq!(reader.get("k").await.unwrap().unwrap().value, "v");
}

#[tokio::test]
async fn typed_calls_that_borrow_can_be_spawned() {
    async fn calls(db: &Client, email: &str) -> Outcome {
        let users = Table::open_with(db, "users", &[&EMAIL, &AGE]).await?;
        let visits: Table<(String, u8), String> = Table::open(db, "visits").await?;
        users.insert(1, &user(email, 30)).await?;
        users.put(2, &user("bob", 40)).await?;
        let before = db.snapshot();
        assert_eq!(users.get_at(&before, 3).await?, None);
        db.transact(async |tx| {
            let (id, ann) =
                users.rows_for_update(tx, EMAIL.equal_to(email)).first().await?.unwrap();
            users.delete_in(tx, id).await?;
            assert_eq!(users.get_in(tx, id).await?, None);
            users.insert_in(tx, 3, &ann).await?;
            assert_eq!(visits.get_for_update(tx, (email, 1)).await?, None);
            visits.put_in(tx, (email, 1), email).await?;
            assert_eq!(visits.rows_in(tx, crate::Prefix((email,))).all().await?.len(), 1);
            Ok(())
        })
        .await?;
        users.delete(2).await?;
        assert_eq!(users.rows(AGE.range(..)).all().await?, [(3, user(email, 30))]);
        let old: Vec<_> = users.rows_at(&before, AGE.range(..)).into_stream().try_collect().await?;
        assert_eq!(old, [(1, user(email, 30)), (2, user("bob", 40))]);
        users.drop_table().await
    }
    let db = crate::open("mem:").await.unwrap();
    tokio::spawn(async move { calls(&db, "ann").await }).await.unwrap().unwrap();
}

#[test]
fn whole_table_is_paged_without_annotation() -> Outcome {
    let db = database();
    let names: Table<u64, String, _> = Table::unchecked(&db, "names");
    db.run(|tx| (0..12).try_for_each(|id| names.put_in(tx, id, "ann")))?;
    assert_eq!(names.rows(..).limit(10).all()?, names.rows(..).all()?[..10]);
    Ok(())
}

#[test]
fn row_of_untyped_transaction_scan_is_decoded() -> Outcome {
    let db = database();
    let names: Table<u64, String, _> = Table::unchecked(&db, "names");
    names.put(4, "ann")?;
    names.put(5, "bob")?;
    let mut rows = db.run(|tx| tx.scan(names.span(5..)).all())?;
    assert_eq!(names.pair(rows.remove(0))?, (5, "bob".into()));
    Ok(())
}

/// With a generic parameter, this program of release 2 would not compile.
#[test]
fn argument_of_row_is_inferred() -> Outcome {
    struct Cached(Row);

    impl From<Cached> for Row {
        fn from(cached: Cached) -> Self {
            cached.0
        }
    }

    let db = database();
    let names: Table<u64, String, _> = Table::unchecked(&db, "names");
    names.put(4, "ann")?;
    let cached = Cached(db.scan(names.span(4..)).all()?.remove(0));
    assert_eq!(names.row(cached.into())?, (4, "ann".into()));
    Ok(())
}

#[test]
fn common_types_are_keys_and_values() -> Outcome {
    fn round_trip<V: Value + Debug + PartialEq>(db: &BlockingClient, value: V) -> Outcome {
        let table: Table<u64, V, _> = Table::unchecked(db, "values");
        table.put(1, &value)?;
        assert_eq!(table.get(1)?, Some(value));
        Ok(())
    }
    let db = database();
    round_trip(&db, true)?;
    round_trip(&db, ("ann".to_owned(), 7_u32))?;
    round_trip(&db, [7_u8; 16])?;
    round_trip(&db, serde_json::json!({ "floats": [1.0715660391465826e-75, 0.1] }))?;
    let blobs: Table<Vec<u8>, String, _> = Table::unchecked(&db, "blobs");
    blobs.put(vec![0, 255], "ann")?;
    assert_eq!(blobs.get(b"\0\xff")?.as_deref(), Some("ann"));
    assert_eq!(blobs.rows(vec![0]..vec![1]).all()?, [(vec![0, 255], "ann".into())]);
    Ok(())
}

#[test]
fn released_forms_keep_their_inferred_types() {
    struct Local(Rc<[u8]>);
    impl Value for Local {
        fn to_bytes(&self) -> Bytes {
            self.0.to_vec().into()
        }
        fn from_bytes(bytes: Bytes) -> Option<Self> {
            Some(Self(bytes[..].into()))
        }
    }
    fn generic<Q: KeyFor<u8>>(table: &Table<u8, Local>, range: impl RangeBounds<Q>) {
        assert_eq!(table.span(range), table.span::<u8>(..));
    }
    fn sendable(_: impl Send) {}

    let table: Table<u8, Local> = Table::unchecked(database().inner(), "local");
    generic::<&u8>(&table, ..);
    #[expect(deprecated, reason = "released programs may spawn it")]
    sendable((table.get(1), table.delete(1), table.all()));
    let (vector, mut bytes) = (b"a".to_vec(), Vec::new());
    vector.encode(&mut bytes);
    vector[..].encode(&mut bytes);
    assert_eq!(bytes, b"a\0\x01a\0\x01");
}
