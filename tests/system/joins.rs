//! Nodes that join with a token.

use std::{fs, time::Duration};

use palisade::{DatabaseBuilder, TlsOptions};
use palisade_history::check_appends;
use rustix::process::Signal;

use crate::{
    manual,
    support::{append_while, job::Job, run, shell::Shell},
};

fn start_cluster(flags: &str) -> (Shell, Vec<Job>) {
    let mut shell = Shell::new();
    let (hosts, port) = (["127.0.0.1"; 3].join(","), shell.port);
    shell.run(&format!("palisade init --hosts {hosts} --shards 1 --port {port} {flags}"));
    shell.run("sed -i '1a retention_s = 77' node-0.toml");
    shell.export("PALISADE_KEY_FILE", "admin.key");
    shell.export("FREE", (port + 3).to_string());
    if shell.file("ca.crt").exists() {
        shell.export("PALISADE_CA_FILE", "ca.crt");
    }
    let start = |node| format!("exec palisade start --config node-{node}.toml 2>log-{node}");
    let nodes = (0..3).map(|node| Job::start(&mut shell.command(&start(node)))).collect();
    shell.wait_for("palisade status");
    (shell, nodes)
}

/// The new node has none of the operator's credentials.
fn join(shell: &Shell, dir: &str) -> Job {
    let job = Job::start(&mut shell.command(&format!(
        "unset PALISADE_KEY_FILE PALISADE_CA_FILE
        exec palisade join $PALISADE_CONNECT - --out {dir} <token >log 2>&1"
    )));
    shell.wait_for(&format!("tail -n 30 log; test -e {dir}/node.toml; test ! -e {dir}/join.json"));
    job
}

#[test]
fn replacement_and_join_keep_a_load_strictly_serializable() {
    let (shell, mut nodes) = start_cluster("--tls");
    let key = fs::read_to_string(shell.file("admin.key")).unwrap().trim().parse().unwrap();
    let builder = DatabaseBuilder::new().key(key).tls(TlsOptions::ca_file(shell.file("ca.crt")));
    let client = run(builder.open(&format!("palisade://127.0.0.1:{}", shell.port))).unwrap();
    let operate = || {
        shell.run("palisade node zone 2 east");
        nodes.pop();
        shell.run("palisade node token --replace 2 >token");
        nodes.push(join(&shell, "third"));
        shell.run("palisade node token --host 127.0.0.1 --port $FREE | fold >token");
        join(&shell, "fourth").stop(Signal::TERM);
        nodes.push(join(&shell, "fourth"));
    };
    std::thread::scope(|scope| {
        let (operator, mut in_order) = (scope.spawn(operate), 0);
        for seed in 0.. {
            let history = run(append_while(&client, None, seed, Duration::from_secs(3), async {}));
            in_order += check_appends(&history).unwrap_or_else(|violation| panic!("{violation}"));
            if in_order > 0 && operator.is_finished() {
                break;
            }
        }
    });
    shell.wait_for("palisade status | grep '4 of 4 answer'");
    let replacement = format!(r#""node":3,"address":"127.0.0.1:{}","zone":"east""#, shell.port + 2);
    shell.expect("palisade node list --json", 0, &replacement);
    shell.expect("cat fourth/node.toml", 0, "retention_s = 77");
    shell.expect("palisade join $PALISADE_CONNECT - --out again <token", 1, "used or revoked");
    shell.expect("palisade join $PALISADE_CONNECT - --out third <token", 2, "belongs to n3");
}

#[test]
fn only_a_valid_token_of_the_cluster_admits_a_node() {
    let (shell, _nodes) = start_cluster("");
    let invite = "palisade node token --host 127.0.0.1 --port $FREE";
    let join = "palisade join $PALISADE_CONNECT - --out new --then-stop";
    let invitation = r"'\xff\xffpalisade/j/\x00\x03'";
    let late = "palisade join $PALISADE_CONNECT - --out late --data-dir file/data";
    for (line, status, part) in [
        (format!("{invite} --key-file client.key"), 2, "admin key"),
        (format!("{invite} --zone {}", "z".repeat(65)), 2, "zone"),
        (format!("{invite} --replace 9"), 2, "there is no n9"),
        (format!("palisade node token --host 127.0.0.1 --port {}", shell.port), 2, "--replace"),
        (format!("{invite} >a; {invite} >b; cut -c-90 a | {join}"), 2, "copy all"),
        (format!("sed s/[^.]*.end/AAAA.end/ a | {join}"), 1, "not made with the admin key"),
        (
            format!("palisade get -e {invitation} --raw >sealed; palisade backup create before"),
            0,
            "",
        ),
        ("palisade node revoke-token 3".into(), 0, "is revoked"),
        (format!("palisade put -e {invitation} --key-file client.key <sealed"), 1, "not permitted"),
        (format!("palisade backup restore before; {join} <a"), 1, "used or revoked"),
        (format!("{invite}; palisade node revoke-token 3"), 1, "admits n5"),
        // The start fails, and the token is revoked before the next one.
        (format!("{invite} >d; touch file; {late} <d"), 2, "file/data"),
        (format!("rm file; palisade node revoke-token 6; {late} <d"), 2, "was revoked"),
        (format!("{invite} --expires-in 1s >c; sleep 1; {join} <c"), 1, "has expired"),
        // A kill has left these files.
        (
            format!("mkdir new; touch new/join.json new/cluster.secret; {join} <b"),
            0,
            "n4 is part of the cluster",
        ),
        (
            "until grep -h '\"request\":\"join\"' data-*/audit.log | grep n4; do sleep 0.1; done"
                .into(),
            0,
            "secret",
        ),
    ] {
        shell.expect(&line, status, part);
    }
}

#[test]
fn commands_of_the_page_on_deployment_replace_a_node() {
    let (shell, mut nodes) = start_cluster("--tls");
    nodes.remove(1);
    let blocks = manual::blocks(&manual::read("docs/operating/deployment.md"), "sh");
    let [.., tokens, join] = &blocks[..] else { panic!("{blocks:?}") };
    let token = shell.run(tokens).pop().unwrap();
    let join = shell.adapt(join).replace("db0.example.com", "127.0.0.1").replace(" /", " ./");
    shell.run(&format!("{} --then-stop", join.trim().replace("TOKEN", &token)));
    shell.expect("palisade node list | grep -o ' n[0-9]' | xargs", 0, "n0 n2 n4");
}
