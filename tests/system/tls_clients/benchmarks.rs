//! `palisade bench` with TLS.

use std::{
    fs,
    path::Path,
    process::{Command, Output},
};

use palisade_bench::results::Results;
use palisade_cluster::ClusterOptions;

use crate::support::{
    palisade, run,
    secure::{self, Grants},
    text,
};

const BENCH: &str = "bench --keys 12 --clients 2 --warm-up 0s --operations 20";

fn assert_ran_with_tls(output: &Output, json: &Path) {
    assert!(output.status.success(), "{}", text(output));
    let results: Results = serde_json::from_slice(&fs::read(json).unwrap()).unwrap();
    let run = &results.runs[0];
    assert!(run.tls && run.ops >= 20 && run.errors == 0, "{}", text(output));
}

#[test]
fn user_needs_only_the_prefix_of_the_benchmark() {
    run(async {
        let (cluster, admin) =
            secure::start_with(ClusterOptions { nodes: 1, ..secure::options() }).await;
        let own = &["palisade-bench/"];
        let token = secure::token(
            &cluster,
            &admin,
            "ann",
            Grants { read: own, write: own, ..Grants::NONE },
        )
        .await;
        let [file, json] = ["ann.token", "results.json"].map(|it| cluster.dir().join(it));
        fs::write(&file, token.expose()).unwrap();
        let mut arguments: Vec<_> = BENCH.split(' ').chain(["--mode", "mixed"]).collect();
        arguments.extend([
            "--token-file",
            file.to_str().unwrap(),
            "--json",
            json.to_str().unwrap(),
        ]);
        assert_ran_with_tls(&palisade(&cluster, &arguments).await, &json);
        assert_eq!(admin.scan(..).all().await.unwrap(), []);
    });
}

#[test]
#[ignore = "nightly"]
fn new_cluster_uses_tls_on_request() {
    let dir = tempfile::tempdir().unwrap();
    let (json, mut program) =
        (dir.path().join("results.json"), Command::new(env!("CARGO_BIN_EXE_palisade")));
    program.args(BENCH.split(' ')).args(["--tls", "--json"]).arg(&json);
    assert_ran_with_tls(&program.output().unwrap(), &json);
}
