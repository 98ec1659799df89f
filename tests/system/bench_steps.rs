//! `palisade bench`: its steps, its files, and what it leaves in a database.

use std::{
    fs,
    io::{BufRead, BufReader},
    path::Path,
    process::{Command, Stdio},
};

use palisade_client::Client;
use palisade_cluster::{Cluster, ClusterOptions};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use crate::support::{options, run, text};

const SHORT: &str = "--warm-up 0s --operations 200 --clients 4";

pub(crate) fn command(dir: &Path, line: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_palisade"));
    command.current_dir(dir).args(line.split_whitespace());
    command
}

/// Runs a command, checks its exit status, and returns its output.
pub(crate) fn exits(status: i32, dir: &Path, line: &str) -> String {
    let output = command(dir, line).output().unwrap();
    assert_eq!(output.status.code(), Some(status), "{line}: {}", text(&output));
    text(&output)
}

/// Sends a signal to a benchmark after its first line of progress. Returns its exit status.
fn signal_under_load(dir: &Path, line: &str, signal: Signal) -> Option<i32> {
    let line = format!("{line} --keys 100 --clients 4 --warm-up 0s --seconds 600");
    let mut bench = command(dir, &line).stderr(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(bench.stderr.take().unwrap()).lines();
    assert!(lines.any(|line| line.unwrap().contains("ops/s")));
    kill_process(Pid::from_child(&bench), signal).unwrap();
    bench.wait().unwrap().code()
}

pub(crate) fn json(path: &Path) -> Value {
    serde_json::from_slice(&fs::read(path).unwrap()).unwrap()
}

/// Returns the bounds and modes of all ranges, and all rows.
pub(crate) async fn contents(client: &Client) -> String {
    let map = client.internal().confirm_topology().await.unwrap().ranges;
    let ranges: Vec<_> = map.ranges().iter().map(|range| (&range.start, range.mode)).collect();
    format!("{ranges:?} {:?}", client.scan_prefix("").all().await.unwrap())
}

#[test]
fn bench_cleanup_keeps_the_rows_of_an_application_under_its_prefix() {
    let dir = tempfile::tempdir().unwrap();
    let palisade =
        |status, line: &str| exits(status, dir.path(), &format!("{line} --connect file:db"));
    palisade(0, "bench load --prefix user/ --keys 300 --key-bytes 40");
    assert!(palisade(1, "bench load --prefix user/").contains("already loaded"));
    assert!(palisade(1, "bench run").contains("no rows are loaded"));
    assert!(palisade(1, "bench run --prefix user/ --workload hot-add").contains("needs integers"));
    let own = ["user/000/key0000000001", "user/palisade-dataset/00000001"];
    for key in own {
        palisade(0, &format!("put {key} mine"));
    }
    // The second history would show the inserts of the first run.
    for _ in 0..2 {
        palisade(
            0,
            &format!("bench run --prefix user/ --workload ycsb-d {SHORT} --history h --json r"),
        );
    }
    let run = &json(&dir.path().join("r"))["runs"][0];
    assert_eq!([&run["keys"], &run["key_bytes"], &run["ops"]], [300, 40, 200]);
    assert_eq!(run["check"]["verdict"], "ok");
    palisade(0, "bench cleanup --prefix user/");
    let rows = palisade(0, "scan");
    assert!(rows.lines().map(|row| row.split_whitespace().next().unwrap()).eq(own), "{rows}");
}

#[test]
fn bench_leaves_a_cluster_as_it_was_also_after_ctrl_c() {
    run(async {
        let mut cluster =
            Cluster::start(ClusterOptions { nodes: 1, shards: 1, ..options() }).unwrap();
        let client = cluster.wait_until_serving().await.unwrap();
        client.set_automatic_ranges(false).await.unwrap();
        client.put("palisade-bench/mine", "value").await.unwrap();
        let before = contents(&client).await;
        let bench = format!("bench --connect {} --mode mixed", cluster.addresses()[0]);
        exits(0, cluster.dir(), &format!("{bench} --workload tpcb --keys 100 {SHORT} --threads 2"));
        let status =
            signal_under_load(cluster.dir(), &format!("{bench} --presplit 2"), Signal::INT);
        assert_eq!((status, contents(&client).await), (Some(130), before));
    });
}

#[test]
#[ignore = "nightly"]
fn bench_cleanup_finds_the_rows_of_a_killed_run() {
    let dir = tempfile::tempdir().unwrap();
    signal_under_load(dir.path(), "bench --connect file:db", Signal::KILL);
    assert!(exits(0, dir.path(), "bench cleanup --connect file:db").contains("removed"));
    assert_eq!(exits(0, dir.path(), "scan --connect file:db"), "");
}

#[test]
#[ignore = "nightly"]
fn compare_measures_a_slow_disk_and_records_its_switches() {
    let dir = tempfile::tempdir().unwrap();
    let first_run = |scenario| {
        let line = format!("compare --only {scenario} --repeats 1 --seconds 0.1 --keys 50 --out .");
        exits(0, dir.path(), &line);
        json(&dir.path().join("results.json"))["runs"][0].take()
    };
    assert!(first_run("slow-disk")["slow_syncs_at_start"].as_u64() > Some(0));
    assert_eq!(first_run("mode-switch")["switches"].as_array().unwrap().len(), 2);
}

#[test]
fn quiet_bench_prints_only_its_result() {
    let line = "bench --connect mem: --keys 10 --rate 10 --warm-up 0s --seconds 1 --quiet";
    let output = command(Path::new("."), line).output().unwrap();
    assert!(output.stderr.is_empty() && text(&output).contains("operations/s"), "{output:?}");
}

#[test]
fn bench_sweep_writes_a_report_that_serves_as_a_baseline() {
    let dir = tempfile::tempdir().unwrap();
    let bench =
        "bench --connect mem: --workload mixed --batch 3 --keys 50 --warm-up 0s --operations 100";
    exits(
        0,
        dir.path(),
        &format!("{bench} --sweep-clients 4,1 --repeats 2 --latency-limit 1h --out a"),
    );
    let results = json(&dir.path().join("a/results.json"));
    let clients = results["runs"].as_array().unwrap().iter().map(|run| &run["clients"]);
    assert!(clients.eq([1, 4, 1, 4]), "{results}");
    assert!(results["best"]["ops_per_s"]["interval"].is_object(), "{results}");
    let read = |name| fs::read_to_string(dir.path().join(name)).unwrap();
    assert!(read("a/report.html").contains("Latency against throughput"));
    assert!(read("a/clients-4-get-batch.hgrm").contains("#[Max"));

    let compared = exits(
        0,
        dir.path(),
        &format!("{bench} --clients 4 --value-bytes 9 --baseline a/results.json"),
    );
    assert!(
        compared.contains("put-batch p99") && compared.contains(r#"value bytes "9""#),
        "{compared}"
    );
    for (arguments, cause) in [
        ("--baseline a/results.json", "no run of the workload put"),
        ("--baseline a/report.html", "is no result of"),
        ("--read-percent 5", "try --workload mixed"),
        ("--batch 9 --keys 8", "exceeds the number of keys"),
        ("--history h --repeats 2", "holds one run"),
        ("--keep", "file:DIRECTORY"),
    ] {
        let refusal = exits(2, dir.path(), &format!("bench --connect mem: {arguments}"));
        assert!(refusal.contains(cause), "{refusal}");
    }
}

#[test]
#[ignore = "nightly"]
fn bench_watches_deliver_puts_and_tpcc_stays_consistent() {
    let dir = tempfile::tempdir().unwrap();
    let measure = |arguments| {
        exits(0, dir.path(), &format!("bench --connect mem: --json r {arguments}"));
        json(&dir.path().join("r"))["runs"][0].take()
    };
    let watched = measure("--watches 2 --rate 200 --seconds 3");
    assert!(watched["deliveries"]["ops"].as_u64() > watched["ops"].as_u64(), "{watched}");
    let tpcc = measure("--workload tpcc --operations 500");
    assert_eq!(tpcc["kinds"].as_array().unwrap().len(), 5);
    assert!(
        tpcc["check"]["verdict"] == "ok" && tpcc["tpcc"]["tpmc"].as_f64() > Some(0.0),
        "{tpcc}"
    );
}
