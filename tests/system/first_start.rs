//! `palisade dev`, `palisade init`, and the start of a node from a file that was typed.

use std::{
    fs::{self, File},
    os::unix::fs::PermissionsExt,
    path::Path,
    process::{Command, Stdio},
    time::Duration,
};

use palisade::{BlockingClient, DatabaseBuilder, Mode};
use palisade_cluster::free_ports;
use rustix::process::Signal;
use serde_json::Value;

use crate::support::{
    job::{Job, first_port},
    text,
};

const PROGRAM: &str = env!("CARGO_BIN_EXE_palisade");

fn palisade(dir: &Path, arguments: &str) -> Command {
    let mut command = Command::new(PROGRAM);
    command.current_dir(dir).args(arguments.split(' '));
    command
}

fn assert_refused(dir: &Path, arguments: &str, cause: &str) {
    let output = palisade(dir, arguments).output().unwrap();
    assert!(!output.status.success() && text(&output).contains(cause), "{}", text(&output));
}

fn builder() -> DatabaseBuilder {
    DatabaseBuilder::new().timeout(Duration::from_secs(60))
}

fn open(printed: &Value) -> BlockingClient {
    builder().open_blocking(printed["address"].as_str().unwrap()).unwrap()
}

#[test]
fn dev_leaves_no_process_and_no_file_after_ctrl_c() {
    let dir = tempfile::tempdir().unwrap();
    let mut command = palisade(dir.path(), &format!("dev --json --port {}", first_port()));
    let mut dev = Job::start(command.env("TMPDIR", dir.path()));
    let printed = dev.first_line();
    let topology = open(&printed).cluster_status().unwrap().topology().clone();
    assert!(topology.ranges.ranges().iter().all(|range| range.mode == Mode::Raft));
    assert_eq!((topology.nodes.len(), dir.path().read_dir().unwrap().count()), (3, 1));
    dev.stop(Signal::INT);
    assert_eq!(dir.path().read_dir().unwrap().count(), 0);
    assert!((0..3).all(|node| !Path::new(&format!("/proc/{}", printed["pids"][node])).exists()));
}

#[test]
fn dev_continues_the_cluster_in_its_directory_and_takes_no_other() {
    let dir = tempfile::tempdir().unwrap();
    let flags = |more| format!("dev --json --port {} --data-dir {more}", first_port());
    let mut dev = Job::start(&mut palisade(dir.path(), &flags("kept --nodes 1 --shards 2")));
    open(&dev.first_line()).put("user/42", "Ada").unwrap();
    assert_refused(dir.path(), &flags("kept"), "another process uses");
    dev.stop(Signal::INT);
    assert!(fs::read_to_string(dir.path().join("kept/dev-0.log")).unwrap().contains("shut down"));
    assert_refused(dir.path(), &flags("kept --nodes 3"), "has --nodes 1 --shards 2");
    assert_refused(dir.path(), &flags("kept --mode chain"), "--mode raft");
    assert_refused(dir.path(), &flags("."), "other files");
    assert_refused(dir.path(), "dev --port 65000", "leaves no ports");
    // A new cluster gets a share of the machine's memory, and an older one keeps its limit.
    let config = || fs::read_to_string(dir.path().join("kept/dev-0.toml")).unwrap();
    let limit = |bytes: u64| format!("memory_limit_bytes = {bytes}\n");
    let new_limit = limit(palisade_server::default_row_memory_bytes().max(512 << 20));
    let older = config().replace(&new_limit, "memory_limit_bytes = '300MiB'\n");
    fs::write(dir.path().join("kept/dev-0.toml"), older).unwrap();
    let mut dev = Job::start(&mut palisade(dir.path(), &flags("kept")));
    assert_eq!(open(&dev.first_line()).get("user/42").unwrap().unwrap().value, "Ada");
    assert!(config().contains(&limit(300 << 20)));
    dev.stop(Signal::TERM);
}

#[test]
fn init_writes_a_cluster_that_starts_and_overwrites_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let init = format!("init --json --out etc --shards 1 --port {}", first_port());
    let printed = Job::start(&mut palisade(dir.path(), &init)).first_line();
    let key_file = dir.path().join("etc/client.key");
    assert_eq!(key_file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    let key = fs::read_to_string(key_file).unwrap().parse().unwrap();
    assert_refused(dir.path(), &init, "nothing was changed");
    assert_refused(dir.path(), "init --hosts 0.0.0.0", "no address that others can dial");
    let again = Job::start(palisade(dir.path(), &init).arg("--if-missing")).first_line();
    assert_eq!(again["created"], false);
    let _nodes = [0, 1, 2].map(|node| {
        let mut start = palisade(dir.path(), &format!("start --config etc/node-{node}.toml"));
        Job::start(start.stderr(Stdio::null()))
    });
    let address = printed["address"].as_str().unwrap();
    builder().key(key).open_blocking(address).unwrap().put("user/42", "Ada").unwrap();
}

#[test]
fn init_states_when_automatic_changes_are_off() {
    for (flags, is_off) in [("mixed", true), ("mixed --split-keys m", false), ("chain", false)] {
        let dir = tempfile::tempdir().unwrap();
        let done = palisade(dir.path(), &format!("init --mode {flags}")).output().unwrap();
        assert!(done.status.success(), "{flags}");
        assert_eq!(text(&done).contains("range auto on"), is_off, "{flags}");
    }
}

#[test]
fn typed_file_finds_its_data_from_anywhere_and_a_hangup_drains_unless_it_is_ignored() {
    let (dir, port) = (tempfile::tempdir().unwrap(), free_ports(3).unwrap());
    let (config, log) = (dir.path().join("node.toml"), dir.path().join("log"));
    let typed = format!(
        "\u{feff}data_dir = 'data'\nmode = 'Raft'\nmetrics_address = 'localhost:{}'\n\
         memory_limit_bytes = '1GiB'\nretention_s = '7d'\n\
         [[nodes]]\nhost = 'localhost'\nclient_port = {port}\npeer_port = {}\n",
        port + 2,
        port + 1
    );
    fs::write(&config, typed).unwrap();
    for (hangup, age, last) in
        [("--default-signal=HUP", "new", "SIGHUP"), ("--ignore-signal=HUP", "existing", "SIGTERM")]
    {
        let elsewhere = tempfile::tempdir().unwrap();
        let mut start = Command::new("env");
        start.args([hangup, PROGRAM, "start", "--config"]).arg(&config).current_dir(&elsewhere);
        let node = Job::start(start.stderr(File::create(&log).unwrap()));
        let client = builder().open_blocking(&format!("palisade://localhost:{port}")).unwrap();
        assert_eq!(client.get("user/42").unwrap().is_some(), age == "existing");
        client.put("user/42", "Ada").unwrap();
        node.signal(Signal::HUP);
        node.stop(if last == "SIGHUP" { Signal::HUP } else { Signal::TERM });
        let log = fs::read_to_string(&log).unwrap();
        let data_dir = format!("the {age} data directory {:?}", dir.path().join("data"));
        let (ports, drain) =
            (format!("127.0.0.1:{port} for clients"), format!("{last}: shutting down"));
        for line in [&data_dir, &ports, &drain, "shut down", env!("CARGO_PKG_VERSION")] {
            assert!(log.contains(line), "{line}: {log}");
        }
    }
}
