//! The names of every release still exist: subcommands, flags, configuration keys, JSON fields,
//! HTTP routes, metrics and their labels.
//!
//! `capture.rs` wrote the lists in `fixtures/RELEASE/names` from the program of each release. The
//! tests ask the present program in the same way. It may have more names.

mod cluster;
mod program;
mod script;

use std::{
    fs,
    time::{Duration, Instant},
};

use cluster::Cluster;
use program::{Names, Program};

use crate::fixture;

const RELEASES: [&str; 4] = ["0650e8c", "0dc50e9", "9781076", "cede5b48"];
const LISTS: [&str; 5] = ["cluster", "commands", "configuration", "doctor", "results"];

/// How long a name may take to show, if it depends on what a cluster has done.
const TIMEOUT: Duration = Duration::from_secs(60);

fn present() -> Program {
    Program::new(env!("CARGO_BIN_EXE_palisade"))
}

fn read(release: &str, file: &str) -> String {
    fs::read_to_string(fixture::path(&format!("{release}/names/{file}"))).unwrap()
}

fn list(release: &str, list: &str) -> Names {
    let names: Names = read(release, &format!("{list}.txt")).lines().map(str::to_owned).collect();
    assert!(!names.is_empty());
    names
}

/// Returns the names of `0650e8c` that `0dc50e9` was released without.
fn dropped() -> Names {
    list("0650e8c", "dropped")
}

/// Returns the names of a list that must exist.
fn promised(releases: &[&str], name: &str) -> Names {
    &releases.iter().flat_map(|release| list(release, name)).collect() - &dropped()
}

/// Checks that `look` finds all names. Repeats it for those that are missing, until `timeout` has
/// passed.
#[track_caller]
fn assert_exist(mut missing: Names, timeout: Duration, mut look: impl FnMut() -> Names) {
    let deadline = Instant::now() + timeout;
    loop {
        missing = &missing - &look();
        if missing.is_empty() {
            return;
        }
        assert!(
            Instant::now() < deadline,
            "released names are gone. Scripts, configurations and dashboards use them: keep them \
             beside the new ones: {missing:#?}"
        );
    }
}

#[test]
fn subcommands_and_flags_exist() {
    assert_exist(promised(&RELEASES, "commands"), Duration::ZERO, || present().commands());
}

#[test]
fn configuration_keys_exist() {
    let keys = || present().configuration_keys();
    assert_exist(promised(&RELEASES, "configuration"), Duration::ZERO, keys);
}

#[test]
fn fields_and_checks_of_the_doctor_exist() {
    assert_exist(promised(&RELEASES, "doctor"), Duration::ZERO, || present().doctor_fields());
}

#[test]
fn fields_of_results_and_histories_exist() {
    assert_exist(promised(&RELEASES, "results"), TIMEOUT, || present().result_fields());
}

fn cluster_shows_the_names_of(release: &str) {
    let program = present();
    let mut cluster = Cluster::start(&program, &read(release, "node.toml"));
    assert_exist(promised(&[release], "cluster"), TIMEOUT, || cluster.names());
}

#[test]
fn nodes_configured_for_0650e8c_show_its_status_fields() {
    cluster_shows_the_names_of("0650e8c");
}

#[test]
fn nodes_configured_for_0dc50e9_show_its_status_fields_routes_and_metrics() {
    cluster_shows_the_names_of("0dc50e9");
}

#[test]
fn nodes_configured_for_9781076_show_its_fields_routes_and_metrics() {
    cluster_shows_the_names_of("9781076");
}

#[test]
fn nodes_configured_for_cede5b48_show_its_fields_routes_and_metrics() {
    cluster_shows_the_names_of("cede5b48");
}

/// The list of exceptions can't excuse a later removal.
#[test]
fn only_names_that_0dc50e9_lacked_count_as_dropped() {
    let all = |release| LISTS.iter().flat_map(|name| list(release, name)).collect::<Names>();
    assert!(dropped().is_subset(&(&all("0650e8c") - &all("0dc50e9"))));
}
