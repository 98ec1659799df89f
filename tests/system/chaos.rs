//! `palisade chaos`. The shipped experiments depend on timing, so only `.ci/nightly` runs them.

use std::{
    fs,
    io::{BufRead, BufReader},
    path::Path,
    process::{Command, Stdio},
};

use palisade_chaos::{Experiment, SHIPPED};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use crate::support::text;

/// Its limits are so wide that no timing decides it.
const SHORT: &str = r#"
name = "short"
hypothesis = "No <b>write</b> is lost."
duration = "2800ms"
load = { rate = 200, keys = 60, timeout = "1m" }
steady_state.latency = "1m"
rollback.at = "1800ms"
faults = [
    { at = "1s", kind = "split", range = 2 },
    { at = "1s", kind = "partition", groups = [["leader of r1"]], until = "1400ms" },
    { at = "1400ms", kind = "kill", nodes = [0] },
]
"#;

/// Returns a command that runs an experiment, and keeps all of its files in `dir`.
fn chaos_run(dir: &Path, experiment: &str) -> Command {
    fs::write(dir.join("file.toml"), experiment).unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_palisade"));
    command.current_dir(dir).args(["chaos", "run", "file.toml", "--json", "--out", "."]);
    command.arg("--data-dir").arg(dir.join("data"));
    command
}

#[test]
fn experiment_yields_a_verdict_a_page_and_checked_histories() {
    let dir = tempfile::tempdir().unwrap();
    let output = chaos_run(dir.path(), SHORT).output().unwrap();
    assert!(output.status.success(), "{}", text(&output));
    let read = |name: &str| fs::read_to_string(dir.path().join("short").join(name)).unwrap();
    let results: Value = serde_json::from_str(&read("results.json")).unwrap();
    assert_eq!(results, serde_json::from_slice::<Value>(&output.stdout).unwrap());
    assert_eq!(results["verdict"]["lost_writes"], 0);
    assert_eq!(results["faults"][2]["description"], "kill n0");
    let [at_s, until_s] = ["at_s", "until_s"].map(|it| results["faults"][1][it].as_f64().unwrap());
    assert!(until_s - at_s >= 0.4, "the split has shortened the partition");
    for (at, name) in ["registers.jsonl", "transactions.jsonl"].into_iter().enumerate() {
        let history = palisade_history::read_history(read(name).as_bytes()).unwrap();
        assert_eq!(results["histories"][at]["length"], history.len());
        history.check().unwrap();
    }
    let page = read("report.html");
    assert!(page.contains("The hypothesis holds.") && page.contains("No &lt;b&gt;write"));
    assert_eq!(read("experiment.toml"), SHORT);
}

#[test]
fn experiment_without_a_hypothesis_starts_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let output = chaos_run(dir.path(), &SHORT.replace("hypothesis", "#")).output().unwrap();
    assert_eq!(output.status.code(), Some(2));
    assert!(text(&output).contains("file.toml: it has no hypothesis"), "{}", text(&output));
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
}

#[test]
#[ignore = "nightly"]
fn interrupt_leaves_no_data_and_no_process_although_one_is_suspended() {
    let dir = tempfile::tempdir().unwrap();
    let long = SHORT.replace("kill", "suspend").replace("800ms", "800s");
    let mut child = chaos_run(dir.path(), &long).stderr(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(child.stderr.take().unwrap()).lines();
    assert!(lines.any(|line| line.unwrap().contains("suspend n0")));
    let processes = || {
        let all = fs::read_dir("/proc").unwrap().flatten();
        all.filter(|it| fs::read_link(it.path().join("cwd")).is_ok_and(|it| it == dir.path()))
            .count()
    };
    assert_eq!(processes(), 4);
    kill_process(Pid::from_child(&child), Signal::INT).unwrap();
    assert_eq!(child.wait().unwrap().code(), Some(130));
    assert_eq!((processes(), fs::read_dir(dir.path().join("data")).unwrap().count()), (0, 0));
}

/// Other tests load the machine, so this one does not judge the experiment's times.
#[test]
fn shipped_experiment_loses_no_acknowledged_write() {
    let dir = tempfile::tempdir().unwrap();
    let experiment = palisade_chaos::shipped("kill-all").unwrap();
    let output = chaos_run(dir.path(), experiment).output().unwrap();
    let results: Value =
        serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{}", text(&output)));
    assert_eq!(results["verdict"]["lost_writes"], 0, "{}", results["verdict"]);
    for history in [0, 1].map(|at| &results["histories"][at]) {
        assert!(history["length"].as_u64() > Some(0) && history["violation"].is_null());
    }
}

#[test]
#[cfg(feature = "planted-faults")]
fn experiment_fails_on_nodes_that_forget_acknowledged_writes() {
    let (dir, planted) =
        (tempfile::tempdir().unwrap(), "[cluster]\nplanted_fault.forget_on_restart = 50");
    let experiment = palisade_chaos::shipped("kill-all").unwrap().replace("[cluster]", planted);
    let output = chaos_run(dir.path(), &experiment).output().unwrap();
    assert_eq!(output.status.code(), Some(1), "{}", text(&output));
    let results: Value = serde_json::from_slice(&output.stdout).expect("there is a verdict");
    assert!(results["verdict"]["lost_writes"].as_u64() > Some(0), "{}", results["verdict"]);
    assert!(results["histories"][0]["violation"].is_string());
    let log = fs::read_to_string(dir.path().join("kill-all/node-0.log")).unwrap();
    assert!(log.contains("breaks its promises on purpose"), "{log}");
}

#[test]
fn each_experiment_ships_is_valid_and_is_linked_from_the_runbook() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let page = |name| fs::read_to_string(root.join("docs").join(name)).unwrap();
    let runbook = page("operating/troubleshooting.md") + &page("operating/disasters.md");
    assert_eq!(fs::read_dir(root.join("tools/chaos/experiments")).unwrap().count(), SHIPPED.len());
    for (name, text) in SHIPPED {
        assert_eq!(Experiment::parse(text).unwrap().name(), *name);
        assert!(runbook.contains(&format!("/experiments/{name}.toml)")), "{name} has no link");
    }
    let manual = page("testing/chaos.md");
    Experiment::parse(manual.split("```").find_map(|it| it.strip_prefix("toml")).unwrap()).unwrap();
}
