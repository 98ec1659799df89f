//! `palisade doctor`: the checks of a machine and a data directory.

use std::process::{Command, Output};

use palisade_cluster::{Cluster, ClusterOptions};

use crate::support::{options, palisade, run, status_of_all, text};

fn doctor(dir: &str, json: bool) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_palisade"));
    command.args(["doctor", "--data-dir", dir]);
    if json {
        command.arg("--json");
    }
    command.output().unwrap()
}

fn verdict(output: &Output, check: &str) -> String {
    let findings: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    let all = findings.as_array().unwrap();
    let found = all.iter().find(|finding| finding["check"] == check);
    found.unwrap_or_else(|| panic!("{check} was not looked at"))["verdict"]
        .as_str()
        .unwrap()
        .to_owned()
}

#[test]
fn doctor_reports_all_checks_and_leaves_directory_unchanged() {
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let path = dir.path().to_str().unwrap();
    let output = doctor(path, true);
    // Other tests run nodes on this machine, so these checks must not find it unsafe.
    for check in ["kernel", "io_uring", "sync of 4 KiB"] {
        assert_ne!(verdict(&output, check), "unsafe", "{check}");
    }
    assert_eq!(std::fs::read_dir(path).unwrap().count(), 0);
    let table = String::from_utf8(doctor(path, false).stdout).unwrap();
    for check in [
        "clock",
        "suspension",
        "cores",
        "open files",
        "swap",
        "file system",
        "room",
        "direct writes",
    ] {
        assert!(table.contains(check), "{check} is missing in\n{table}");
    }
}

#[test]
fn doctor_rejects_volatile_file_system_and_missing_directory() {
    let output = doctor("/dev/shm", true);
    assert_eq!(verdict(&output, "file system"), "unsafe");
    assert_eq!(output.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&output.stderr).contains("file system"));
    assert_eq!(doctor("/nowhere", false).status.code(), Some(2));
}

#[test]
fn doctor_warns_of_more_shards_than_cores() {
    for (shards, expected) in [("1", "ok"), ("60000", "slow")] {
        let mut doctor = Command::new(env!("CARGO_BIN_EXE_palisade"));
        let output = doctor.args(["doctor", "--json", "--shards", shards]).output().unwrap();
        assert_eq!(verdict(&output, "cores"), expected);
    }
}

#[test]
fn doctor_and_status_show_the_storage_of_a_running_cluster() {
    run(async {
        let alone = ClusterOptions { nodes: 1, shards: 1, ranges_per_mode: 1, ..options() };
        let mut cluster = Cluster::start(alone).unwrap();
        let client = cluster.wait_until_serving().await.unwrap();
        let storage = async || status_of_all(&client).await[0].shards[0].storage.clone();
        for number in 0_u32.. {
            client.put(number.to_le_bytes(), vec![1; 40_000]).await.unwrap();
            if storage().await.write_amplification().is_some() {
                break;
            }
        }
        client.get([0; 4]).await.unwrap();
        let status = storage().await;
        assert!(status.tables > 0 && status.runs > 0 && status.longest_turn_us > 0, "{status:?}");
        let checked = palisade(&cluster, &["doctor", "--json"]).await;
        assert_eq!(verdict(&checked, "storage"), "ok");
        for printed in [text(&checked), text(&palisade(&cluster, &["status", "--verbose"]).await)] {
            for figure in ["runs", "of debt", "write amplification", "100.0% of reads"] {
                assert!(printed.contains(figure), "{figure} is missing in\n{printed}");
            }
        }
    });
}
