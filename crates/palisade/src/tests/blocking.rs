//! The blocking forms of an administrator's calls, which run an embedded database on this thread.

use crate::{ClientError, DatabaseBuilder, Rejection, admin::ShardId};

#[test]
fn blocking_client_splits_moves_and_merges_ranges() {
    let db = DatabaseBuilder::new().shards(2).open_blocking("mem:").unwrap();
    let range_of = |key: &str| db.fetch_topology().unwrap().ranges.find(key.as_bytes()).range;
    db.set_automatic_ranges(false).unwrap();
    db.put("user/42", "Ann").unwrap();
    db.split_range("user/").unwrap();
    db.move_to_shard("user/".., ShardId(1)).unwrap();
    assert_ne!(range_of("order/7"), range_of("user/42"));
    db.merge_ranges("user/").unwrap();
    assert_eq!(range_of("order/7"), range_of("user/42"));
    assert_eq!(db.get("user/42").unwrap().unwrap().value, "Ann");
}

#[test]
fn blocking_restore_keeps_other_clients_out() {
    let db = crate::open_blocking("mem:").unwrap();
    let restore = db.prepare_restore().unwrap();
    restore.begin().unwrap();
    restore.client().put("user/42", "Ann").unwrap();
    assert_eq!(db.get("user/42"), Err(ClientError::Rejected(Rejection::Restoring)));
    restore.end().unwrap();
    let name = db.transact(|tx| {
        tx.allow_speculative_reads();
        tx.get_for_update("user/42")
    });
    assert_eq!(name, Ok(Some("Ann".into())));
}
