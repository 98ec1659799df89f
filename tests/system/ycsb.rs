//! `palisade bench -P`: the workload files of YCSB.

use std::fs;

use crate::{bench_steps::json, support::shell::Shell};

const ALL_OPERATIONS: &str = "# Größe\n! a comment\nrecordcount = 50\noperationcount:500 \n\
    threadcount 4\nreadproportion=0.2\nupdateproportion=0.2\ninsertproportion=.2\n\
    scanproportion=0.2\nreadmodifywriteproportion=0.2\nrequestdistribution=\\\n  zipfian";

#[test]
fn workload_file_loads_the_records_of_ycsb_and_runs_each_operation() {
    let mut shell = Shell::new();
    shell.export("PALISADE_CONNECT", "file:db");
    fs::write(shell.file("w"), ALL_OPERATIONS).unwrap();
    shell.run("palisade bench load -P w --prefix y/");
    let first = "palisade get --raw $(palisade scan --keys-only | grep /user6284781860667377211)";
    let loaded = shell.run(first).concat();
    for distribution in ["zipfian", "uniform", "latest", "hotspot", "sequential"] {
        shell.run(&format!(
            "palisade bench run --prefix y/ -P w -p requestdistribution={distribution} \
             -p scanlengthdistribution=zipfian --warm-up 0s --json r"
        ));
        let run = &json(&shell.file("r"))["runs"][0];
        assert_eq!([&run["ops"], &run["errors"], &run["clients"]], [500, 0, 4], "{distribution}");
        let names = run["kinds"].as_array().unwrap().iter().map(|kind| &kind["name"]);
        assert!(names.eq(["insert", "read", "read-modify-write", "scan", "update"]));
    }
    let updated = shell.run(first).concat();
    assert!(updated != loaded && [loaded.len(), updated.len()] == [1_000; 2]);
    // A run with inserts first deletes those of the earlier ones.
    shell.run("palisade bench run --prefix y/ -P w -p insertproportion=1e-6 -p scanproportion=100");
    shell.expect("test $(palisade scan --count) -lt 60 && echo few", 0, "few");
    shell.expect("palisade bench run --prefix y/ -P w -p fieldcount=3", 1, "fieldcount=10");
    shell.run("palisade bench cleanup --prefix y/");
    assert_eq!(shell.run("palisade scan --count"), ["0"]);
}

#[test]
fn workload_file_may_have_any_encoding_and_names_what_it_cannot_run() {
    let (shell, bench) = (Shell::new(), "palisade bench --connect mem: --warm-up 0s -P w");
    let windows = format!("\u{feff}{}", ALL_OPERATIONS.replace('\n', "\r\n"));
    for bytes in [
        windows.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        windows.into_bytes(),
        ALL_OPERATIONS.replace('\n', "\r").chars().map(|it| it as u8).collect(),
    ] {
        fs::write(shell.file("w"), bytes).unwrap();
        shell.expect(bench, 0, "(500 in");
    }
    for (flags, status, part) in [
        ("-p recordcont=1", 0, r#"no effect: ["recordcont"]"#),
        ("-p recordcount=1 --operations 7", 0, "(7 in"),
        ("-p readproportion=0,5", 2, "readproportion must be"),
        ("-p requestdistribution=exponential", 2, "not supported"),
        ("-p fieldlength=2000000", 2, "at most"),
        ("-p minscanlength=1001", 2, "from 1 to 1000"),
        ("-p w", 2, "NAME=VALUE"),
        ("--keys 5", 2, "--keys"),
        ("--workload put", 2, "--workload"),
        ("--distribution uniform", 2, "does not apply"),
    ] {
        shell.expect(&format!("{bench} {flags}"), status, part);
    }
}
