//! `palisade suite`.

use std::{
    fs,
    io::{BufRead, BufReader},
    process::{Command, Stdio},
};

use palisade_suite::Results;
use rustix::process::{Pid, Signal, kill_process};

use crate::support::text;

#[test]
fn interrupted_suite_keeps_its_runs_and_fills_a_page() {
    let dir = tempfile::tempdir().unwrap();
    let read = |name: &str| fs::read_to_string(dir.path().join(name)).unwrap();
    let suite = |arguments: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_palisade"));
        command.current_dir(&dir).arg("suite").args(arguments.split(' '));
        command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
    };

    let mut child = suite("--minutes 5 --out out --data-dir data");
    let mut lines = BufReader::new(child.stderr.take().unwrap()).lines().map(Result::unwrap);
    let first = lines.find(|line| line.contains("round 1: ")).expect("a run ends");
    kill_process(Pid::from_child(&child), Signal::TERM).unwrap();
    assert_eq!(child.wait_with_output().unwrap().status.code(), Some(130));
    assert_eq!(fs::read_dir(dir.path().join("data")).unwrap().count(), 0);

    let results: Results = serde_json::from_str(&read("out/results.json")).unwrap();
    assert!(!results.is_finished && results.groups[0].cells[0].samples.len() == 1, "{first}");
    assert!(read("out/report.html").contains("<svg"));

    let markers = "<!-- table: mine/keys -->\n<!-- end of table -->\n";
    fs::write(dir.path().join("page.md"), markers).unwrap();
    let output =
        suite("--page page.md --results mine=out/results.json").wait_with_output().unwrap();
    assert!(read("page.md").contains("| put, 1 client |"), "{}", text(&output));
    assert_eq!(read("page/mine.json"), read("out/results.json"));
}

#[test]
fn model_of_scaling_has_both_modes_a_chart_and_its_limit() {
    let dir = tempfile::tempdir().unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_palisade"));
    let arguments = "suite --only scaling-model --max-nodes 3 --spread-seconds 0 --out out";
    let output = command.current_dir(&dir).args(arguments.split(' ')).output().unwrap();
    let printed = text(&output);
    assert!(output.status.success(), "{printed}");
    assert!(printed.contains("What limits 3 modelled nodes (chain): "), "{printed}");

    let read = |name: &str| fs::read_to_string(dir.path().join(name)).unwrap();
    let results: Results = serde_json::from_str(&read("out/results.json")).unwrap();
    let points = results.scaling.unwrap().points;
    assert!(points.iter().map(|point| &point.mode).eq(["raft", "chain"]) && results.is_finished);
    assert!(points.iter().all(|point| point.puts_per_s > Some(1_000.0) && point.model.is_some()));
    assert!(read("out/report.html").contains("chain, model"));
}
