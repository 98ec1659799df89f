//! The calls of one replica.

use std::{thread, time::Duration};

use palisade_client::{ClientError, MAX_VALUE_BYTES, Prefix};

use super::{assert_converged, database, replica, replica_in, rows, split_database};
use crate::mergeable::{
    Document, Error, MAX_DEPTH, MAX_DOCUMENT_BYTES, MAX_DOCUMENT_KEY_BYTES, MAX_PREFIX_BYTES,
    Replica, Update, tree::leaf_of,
};

#[test]
fn concurrent_clients_and_syncs_lose_no_increment() {
    let databases = [split_database(), database()];
    let [one, other] = databases.each_ref().map(replica_in);
    thread::scope(|scope| {
        for database in databases.iter().cycle().take(4) {
            scope.spawn(move || {
                for number in 0..20 {
                    let updates = [[number % 3], [9]].map(|key| (key, Update::increment(1)));
                    replica_in(database).update_many(updates).unwrap();
                }
            });
        }
        for _ in 0..5 {
            one.sync(&other).unwrap();
            let read = one.get_many([[0], [1], [2], [9]]).unwrap();
            assert_eq!(read[..3].iter().map(|it| it.counter()).sum::<i64>(), read[3].counter());
        }
    });
    one.sync(&other).unwrap();
    assert_converged(&one, &other);
    let total = one.get([9]).unwrap();
    assert_eq!((total.counter(), total.entries.len()), (80, 2));
}

#[test]
fn open_update_does_not_delay_the_updates_of_other_keys() {
    let database = database();
    let replica = replica_in(&database);
    let mut open = database.with_timeout(Duration::MAX).begin();
    replica.update_in(&mut open, "open", Update::increment(1)).unwrap();
    let top_node = |key: &str| leaf_of(key.as_bytes()) >> 8;
    let mut keys = (0..u32::MAX).map(|number| format!("user/{number}"));
    let neighbour = keys.find(|key| top_node(key) == top_node("open")).unwrap();
    replica.update(neighbour, Update::increment(1)).unwrap();
    open.commit().unwrap();
    assert_eq!(replica.scan(.., 9).unwrap().len(), 2);
}

#[test]
fn marker_in_the_transaction_makes_an_increment_repeatable() {
    let database = database();
    let replica = replica_in(&database);
    let count_once = || {
        database.run(|tx| {
            replica.update_in(tx, "sold", Update::increment(1))?;
            Ok::<_, Error>(tx.insert("order/7", "")?)
        })
    };
    assert_eq!(count_once(), Ok(()));
    assert_eq!(count_once(), Err(ClientError::ConditionFailed { condition: 0 }.into()));
    assert_eq!(replica.get("sold").unwrap().counter(), 1);
}

#[test]
fn scan_skips_deleted_documents_and_other_rows() {
    let database = database();
    let replica = replica_in(&database);
    database.put("app/ordinary", "value").unwrap();
    Replica::new(&database, "appd").unwrap().update("user/000", Update::set("other")).unwrap();
    let key = |number| format!("user/{number:03}");
    replica.update_many((0..100).map(|it| (key(it), Update::increment(it)))).unwrap();
    replica.update_many((1..90).map(|it| (key(it), Update::clear()))).unwrap();
    let numbers = |found: Result<Vec<(_, Document)>, _>| {
        Vec::from_iter(found.unwrap().iter().map(|(_, document)| document.counter()))
    };
    assert_eq!(numbers(replica.scan(.., 3)), [0, 90, 91]);
    assert_eq!(numbers(replica.scan("user/095".."user/097", usize::MAX)), [95, 96]);
    assert_eq!(replica.scan(Prefix("user/"), usize::MAX).unwrap().len(), 11);
    assert_eq!(replica.scan(.., 0), Ok(Vec::new()));
    assert_eq!(replica.scan("z".."a", 9), Ok(Vec::new()));
}

#[test]
fn invalid_arguments_are_refused_and_change_nothing() {
    let is_invalid = |error| matches!(error, Some(Error::InvalidArgument(_)));
    let database = database();
    for prefix in ["", "a\0d", &"p".repeat(MAX_PREFIX_BYTES + 1)] {
        assert!(is_invalid(Replica::new(&database, prefix).err()));
    }
    let replica = replica_in(&database);
    for key in [String::new(), "k".repeat(MAX_DOCUMENT_KEY_BYTES + 1)] {
        assert!(is_invalid(replica.get(&key).err()));
        assert!(is_invalid(replica.update(key, Update::set("value")).err()));
    }
    let deep = |depth| Update::set("value").at(vec!["field"; depth]);
    assert!(is_invalid(replica.update_many([("a", deep(1)), ("b", deep(MAX_DEPTH + 1))]).err()));
    replica.update("absent", Update::clear()).unwrap();
    assert_eq!(rows(&replica, 'd'), []);

    let longest = Replica::new(&database, "p".repeat(MAX_PREFIX_BYTES)).unwrap();
    replica.update("k".repeat(MAX_DOCUMENT_KEY_BYTES), deep(MAX_DEPTH)).unwrap();
    assert_eq!(longest.sync(&replica).unwrap().received.keys, 1);
}

#[test]
fn document_may_exceed_its_limit_only_by_a_merge() {
    let (one, other) = (replica(), replica());
    let half = |byte| vec![byte; MAX_DOCUMENT_BYTES / 2];
    one.update("key", Update::insert(half(1)).and(Update::insert("small"))).unwrap();
    for value in [half(2), vec![0; MAX_VALUE_BYTES]] {
        let refused = one.update("key", Update::insert(value));
        assert!(matches!(refused, Err(Error::TooLarge { limit_bytes: MAX_DOCUMENT_BYTES, .. })));
    }
    other.update("key", Update::insert(half(2))).unwrap();
    one.sync(&other).unwrap();
    assert!(matches!(one.update("key", Update::insert("more")), Err(Error::TooLarge { .. })));
    one.update("key", Update::remove("small")).unwrap();
    assert_eq!(one.get("key").unwrap().elements().len(), 2);
}

#[test]
fn asynchronous_calls_can_be_spawned() {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).build().unwrap();
    let task = runtime.spawn(async {
        let database = crate::open("mem:").await.unwrap();
        let (one, other) = (Replica::new(&database, "one")?, Replica::new(&database, "other")?);
        let update = async |tx: &mut _| one.update_in(tx, "key", Update::increment(2)).await;
        database.transact(update).await?;
        one.sync(&other).await?;
        other.get("key").await
    });
    assert_eq!(runtime.block_on(task).unwrap().unwrap().counter(), 2);
}
