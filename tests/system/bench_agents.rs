//! `bench` and `compare` in a running cluster, with load from other processes.

use std::{
    io::{BufRead, BufReader},
    path::Path,
    process::Stdio,
};

use palisade_cluster::{Cluster, ClusterOptions, ModeConfig};
use rustix::process::{Pid, Signal, kill_process};

use crate::{
    bench_steps::{command, contents, exits, json},
    support::{job::Job, options, run},
};

/// Runs commands with the flag of a cluster and two agents. Its rows and ranges must not change.
fn with_agents(test: impl FnOnce(&Path, &str, &[Job])) {
    run(async {
        let options = ClusterOptions {
            mode: ModeConfig::Raft,
            split_keys: Some(Vec::new()),
            shards: 1,
            ..options()
        };
        let (mut cluster, dir) = (Cluster::start(options).unwrap(), tempfile::tempdir().unwrap());
        cluster.wait_until_serving().await.unwrap();
        let client = cluster.client_builder().connect(&cluster.addresses()).await.unwrap();
        client.put("user/000/key0000000001", "mine").await.unwrap();
        let (before, connect) =
            (contents(&client).await, format!("--connect {}", cluster.addresses()[0]));
        let agents = [(); 2]
            .map(|()| Job::start(&mut command(dir.path(), &format!("bench agent {connect}"))));
        test(dir.path(), &connect, &agents);
        agents.into_iter().for_each(|agent| agent.stop(Signal::TERM));
        assert_eq!(contents(&client).await, before);
    });
}

/// Calls `act` once a command has printed `mark`. Returns its exit status and its later errors.
fn disturb(dir: &Path, line: &str, mark: &str, act: impl FnOnce(Pid)) -> (Option<i32>, String) {
    let mut child = command(dir, line).stderr(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(child.stderr.take().unwrap()).lines().map(Result::unwrap);
    assert!(lines.any(|line| line.contains(mark)), "{line}");
    act(Pid::from_child(&child));
    // `timeout` repeats its signal, which must not end the cleanup.
    let repeat = |line: &String| {
        if line.contains("stopping") {
            interrupt(Pid::from_child(&child));
        }
    };
    let later = lines.inspect(repeat).collect();
    (child.wait().unwrap().code(), later)
}

fn interrupt(process: Pid) {
    kill_process(process, Signal::TERM).unwrap();
}

#[test]
fn agents_share_a_benchmark_and_stop_with_it() {
    with_agents(|dir, connect, agents| {
        let bench = format!("bench {connect} --agents 2 --keys 50 --clients 7 --warm-up 0s");
        let long = format!("{bench} --rate 100 --seconds 600");
        assert_eq!(disturb(dir, &long, "ops/s", interrupt).0, Some(130));
        for workload in ["register --rate 100", "bank --own-connections"] {
            exits(0, dir, &format!("{bench} --workload {workload} --seconds 1 --json r"));
            let run = &json(&dir.join("r"))["runs"][0];
            let kinds = run["kinds"].as_array().unwrap().iter();
            let ops = kinds.filter_map(|kind| kind["ops"].as_u64()).sum::<u64>();
            assert_eq!([&run["agents"], &run["clients"], &run["ops"]], [2, 7, ops]);
            assert_eq!(run["check"]["verdict"], "ok");
        }
        assert!(exits(2, dir, &format!("{bench} --workload ycsb-d")).contains("can't share"));
        let (status, errors) = disturb(dir, &long, "ops/s", |_| agents[0].signal(Signal::TERM));
        assert!(status == Some(1) && errors.contains("has failed"), "{errors}");
    });
}

#[test]
fn benchmarks_that_need_the_same_agents_take_turns() {
    with_agents(|dir, connect, _| {
        let bench = format!("bench {connect} --agents 2 --keys 50 --rate 100 --warm-up 0s");
        std::thread::scope(|scope| {
            for file in ["a", "b", "c"] {
                let line = format!("{bench} --seconds 1 --json {file}");
                scope.spawn(move || {
                    exits(0, dir, &line);
                    assert_eq!(json(&dir.join(file))["runs"][0]["agents"], 2);
                });
            }
        });
    });
}

#[test]
fn comparison_in_a_running_cluster_leaves_its_rows_and_ranges() {
    with_agents(|dir, connect, _| {
        let compare = format!("compare {connect} --agents 2 --keys 500 --clients 6 --out .");
        assert!(exits(2, dir, &format!("{compare} --only kill")).contains("no fault"));
        assert_eq!(disturb(dir, &compare, "splitting", interrupt).0, Some(130));
        exits(0, dir, &format!("{compare} --only transfers --repeats 1 --seconds 0.1"));
        let results = json(&dir.join("results.json"));
        for (run, mode) in [(&results["runs"][0], "raft"), (&results["runs"][1], "chain")] {
            assert_eq!([&run["mode"], &run["check"]["verdict"]], [mode, "ok"]);
            assert_eq!([&run["agents"], &run["replicas"]], [2, 3]);
        }
        assert_eq!(results["calibration"]["replicas"], 3);
    });
}
