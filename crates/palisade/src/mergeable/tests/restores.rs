//! Replicas that return to an earlier state, or exist twice.

use std::{fs, path::Path};

use palisade_client::BlockingClient;

use super::{assert_converged, replica, replica_in};
use crate::mergeable::{Error, Update};

fn open(directory: &Path) -> BlockingClient {
    crate::open_blocking(&format!("file:{}", directory.display())).unwrap()
}

fn copy_directory(from: &Path, to: &Path) {
    fs::create_dir(to).unwrap();
    for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
        if entry.path().is_dir() {
            copy_directory(&entry.path(), &to.join(entry.file_name()));
        } else {
            fs::copy(entry.path(), to.join(entry.file_name())).unwrap();
        }
    }
}

#[test]
fn copied_directory_keeps_its_id_until_it_meets_a_write_of_the_original() {
    let parent = tempfile::tempdir().unwrap();
    let [original, copy] = ["original", "copy"].map(|name| parent.path().join(name));
    let database = open(&original);
    replica_in(&database).update("sold", Update::increment(1)).unwrap();
    let id = replica_in(&database).id().unwrap();
    database.close().unwrap();
    copy_directory(&original, &copy);

    let [original, copy] = [original, copy].map(|path| replica_in(&open(&path)));
    assert_eq!([original.id(), copy.id()], [Ok(id), Ok(id)]);
    assert_eq!(original.sync(&copy), Err(Error::SameReplica));

    let third = replica();
    original.update("sold", Update::increment(10)).unwrap();
    third.sync(&original).unwrap();
    third.sync(&copy).unwrap();
    copy.update("sold", Update::increment(100)).unwrap();
    original.update("sold", Update::increment(1000)).unwrap();
    original.sync(&copy).unwrap();
    assert_eq!((copy.get("sold").unwrap().counter(), original.id()), (1111, Ok(id)));
    assert_converged(&original, &copy);
}

#[test]
fn copies_that_write_under_one_id_still_converge() {
    let parent = tempfile::tempdir().unwrap();
    let [original, copy] = ["original", "copy"].map(|name| parent.path().join(name));
    let database = open(&original);
    replica_in(&database).id().unwrap();
    database.close().unwrap();
    copy_directory(&original, &copy);

    let ([original, copy], third) = ([original, copy].map(|it| replica_in(&open(&it))), replica());
    for (replica, name) in [(&original, "original"), (&copy, "copy")] {
        replica
            .update_many([("shared", name), (name, name)].map(|it| (it.0, Update::insert(it.1))))
            .unwrap();
    }
    for replica in [&original, &copy, &original] {
        third.sync(replica).unwrap();
    }
    assert_converged(&original, &copy);
    assert!(original.get("copy").unwrap().contains("copy"));
    assert!(copy.get("original").unwrap().contains("original"));
}

#[test]
fn renewed_id_reaches_all_clients_and_keeps_the_counts() {
    let one = replica();
    let (other_client, id) = (one.clone(), one.id().unwrap());
    one.update("sold", Update::increment(1)).unwrap();
    assert_ne!(one.renew_id().unwrap(), id);
    other_client.update("sold", Update::increment(10)).unwrap();
    let sold = one.get("sold").unwrap();
    assert_eq!((sold.counter(), sold.entries.len()), (11, 2));
}

#[cfg(feature = "backup")]
#[test]
fn restored_backup_has_another_id_and_loses_no_update() {
    use futures_lite::future::block_on;

    let parent = tempfile::tempdir().unwrap();
    let (file, databases) = (parent.path().join("backup"), [(); 2].map(|()| super::database()));
    let [original, restored] = databases.each_ref().map(replica_in);
    original.update("sold", Update::increment(1)).unwrap();
    block_on(crate::backup::create(databases[0].inner(), &[], &file, &[])).unwrap();
    original.update("sold", Update::increment(10)).unwrap();
    block_on(crate::backup::restore(databases[1].inner(), &[file], &[], false)).unwrap();
    restored.update("sold", Update::increment(100)).unwrap();
    restored.sync(&original).unwrap();
    assert_eq!(original.get("sold").unwrap().counter(), 111);
}

#[test]
fn replica_that_has_lost_rows_is_rebuilt_by_a_sync_into_an_empty_one() {
    let database = super::database();
    let (damaged, peer, rebuilt) = (replica_in(&database), replica(), replica());
    damaged.update("lost", Update::increment(1)).unwrap();
    damaged.sync(&peer).unwrap();
    damaged.update("kept", Update::increment(1)).unwrap();
    database.delete("app\0dlost").unwrap();

    rebuilt.sync(&damaged).unwrap();
    rebuilt.sync(&peer).unwrap();
    assert_converged(&rebuilt, &peer);
    assert_eq!(rebuilt.scan(.., 9).unwrap().len(), 2);
}
