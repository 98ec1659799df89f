//! Programs that were written against the releases build and run with the present crates.
//!
//! Each folder `release_*` holds the examples of a release, and a program that uses its whole API.
//! They never change. A new release adds a folder, with the examples and the API that differ.

mod builders;
mod examples;
mod release_0650e8c;
mod release_0dc50e9;
mod release_9781076;
mod release_cede5b48;

use palisade_cluster::Cluster;

use crate::support::{options, run};

fn file_address(dir: &tempfile::TempDir) -> String {
    format!("file:{}", dir.path().display())
}

fn is_kept(address: &str) -> bool {
    palisade::open_blocking(address).unwrap().get("kept").unwrap().is_some()
}

#[test]
fn program_of_0650e8c_runs_in_memory() {
    release_0650e8c::names();
    release_0650e8c::blocking_calls("mem:").unwrap();
    run(release_0650e8c::calls("mem:")).unwrap();
}

#[test]
fn program_of_0650e8c_releases_its_directory_when_it_ends() {
    let dir = tempfile::tempdir().unwrap();
    let address = file_address(&dir);
    release_0650e8c::blocking_calls(&address).unwrap();
    run(release_0650e8c::calls(&address)).unwrap();
    assert!(is_kept(&address));
}

#[test]
fn program_of_0650e8c_recognizes_an_old_snapshot() {
    release_0650e8c::reads_of_collected_versions().unwrap();
}

#[test]
fn program_of_0650e8c_tells_the_errors_of_opening_apart() {
    let dir = tempfile::tempdir().unwrap();
    let in_use = file_address(&dir);
    let _open = palisade::open_blocking(&in_use).unwrap();
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let silent = format!("palisade://{}", silent.local_addr().unwrap());
    // A name with an empty label fails without a query.
    let addresses = ["mem", "palisade://a..invalid:1", &in_use, &silent];
    let kinds = addresses.map(release_0650e8c::open_error);
    assert_eq!(kinds, ["address", "name", "embedded", "client"]);
}

#[test]
fn program_of_0dc50e9_runs_in_memory() {
    release_0dc50e9::calls::blocking_calls("mem:").unwrap();
    release_0dc50e9::calls::blocking_tables().unwrap();
    run(release_0dc50e9::calls::tables()).unwrap();
}

#[test]
fn program_of_0dc50e9_runs_in_a_directory() {
    let dir = tempfile::tempdir().unwrap();
    release_0dc50e9::calls::blocking_calls(&file_address(&dir)).unwrap();
    assert!(is_kept(&file_address(&dir)));
    let dir = tempfile::tempdir().unwrap();
    run(release_0dc50e9::calls::storage(dir.path())).unwrap();
}

#[test]
fn types_of_0dc50e9_keep_their_methods() {
    release_0dc50e9::values::commits();
    release_0dc50e9::values::results();
    release_0dc50e9::errors::of_calls();
    release_0dc50e9::errors::of_storage();
    release_0dc50e9::cluster_types::searches();
}

#[test]
fn types_of_0dc50e9_keep_their_stored_forms() {
    let (forms, released) = (release_0dc50e9::forms(), include_str!("release_0dc50e9/forms.txt"));
    for (form, released) in forms.lines().zip(released.lines()) {
        assert_eq!(form, released);
    }
    assert_eq!(forms.lines().count(), released.lines().count());
}

#[test]
fn program_of_cede5b48_runs_sql_in_memory() {
    run(async { release_cede5b48::sql::calls(&palisade::open("mem:").await.unwrap()).await })
        .unwrap();
}

#[test]
fn programs_of_all_releases_run_on_a_cluster() {
    run(async {
        let mut cluster = Cluster::start(options()).unwrap();
        let client = cluster.wait_until_serving().await.unwrap();
        let node = cluster.addresses()[0].to_string();
        release_0650e8c::calls(&format!("palisade://{node}")).await.unwrap();
        examples::of_0dc50e9::cluster::visit(&node).await.unwrap();
        examples::of_9781076::cluster::visit(&node).await.unwrap();
        release_0dc50e9::calls::calls(&client).await.unwrap();
    });
}

#[test]
fn router_takes_the_exported_topology_and_commit() {
    let storage = palisade::StorageOptions { split_keys: vec!["m".into()], ..Default::default() };
    let client = palisade::open_memory(storage, palisade::ClientOptions::default()).unwrap();
    let topology = futures_lite::future::block_on(client.topology()).unwrap();
    let shard_of = |key| release_0dc50e9::router::route(&topology, key).shard.0;
    assert_eq!([shard_of("account/7"), shard_of("user/42")], [0, 1]);
}
