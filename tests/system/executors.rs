//! The choice of the executor, and heartbeats under load with each.

use std::{
    env,
    process::Command,
    thread,
    time::{Duration, Instant},
};

use palisade_cluster::{Cluster, ClusterOptions, ExecutorConfig};
use palisade_load::{Keys, LoadOptions, Workload};
use seccompiler::{
    BpfProgram, SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition, SeccompFilter,
    SeccompRule,
};

use crate::support::{load, options, palisade, run, terms, text, wait_until_all_serve};

/// The operation of io_uring_register(2) that provides receive buffers, since Linux 5.19.
const REGISTER_PBUF_RING: u64 = 22;

/// The system calls of io_uring, which Docker's default profile refuses.
const IO_URING: [i64; 3] =
    [libc::SYS_io_uring_setup, libc::SYS_io_uring_enter, libc::SYS_io_uring_register];

/// Makes the kernel answer this thread and its children as one before 5.19 would.
fn imitate_old_kernel() {
    let is_new =
        SeccompCondition::new(1, SeccompCmpArgLen::Dword, SeccompCmpOp::Eq, REGISTER_PBUF_RING);
    let rule = SeccompRule::new(vec![is_new.unwrap()]).unwrap();
    refuse([(libc::SYS_io_uring_register, vec![rule])], libc::EINVAL);
}

/// Makes system calls of this thread and its children fail. A call without rules always fails.
fn refuse(calls: impl IntoIterator<Item = (i64, Vec<SeccompRule>)>, errno: i32) {
    let filter = SeccompFilter::new(
        calls.into_iter().collect(),
        SeccompAction::Allow,
        SeccompAction::Errno(errno.cast_unsigned()),
        env::consts::ARCH.try_into().unwrap(),
    );
    seccompiler::apply_filter(&BpfProgram::try_from(filter.unwrap()).unwrap()).unwrap();
}

/// Returns the verdict of `palisade doctor` on io_uring, and its finding.
fn doctor() -> String {
    doctor_after("true")
}

/// Returns the program, to be run after a command of the shell that starts it.
fn program_after(command: &str) -> Command {
    let mut shell = Command::new("sh");
    shell.args(["-c", &format!("{command} && exec \"$@\""), "sh", env!("CARGO_BIN_EXE_palisade")]);
    shell
}

/// As [`doctor`], after a command of the shell that starts it.
fn doctor_after(command: &str) -> String {
    let mut doctor = program_after(command);
    doctor.args(["doctor", "--json", "--data-dir", env!("CARGO_TARGET_TMPDIR")]);
    let output = doctor.output().unwrap();
    let findings: Vec<serde_json::Value> =
        serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"));
    let finding = findings.iter().find(|finding| finding["check"] == "io_uring").unwrap();
    ["verdict", "found"].map(|field| finding[field].as_str().unwrap()).join(": ")
}

fn start(executor: ExecutorConfig) -> Cluster {
    Cluster::start(ClusterOptions { executor, shards: 1, ..options() }).unwrap()
}

#[test]
fn executor_falls_back_to_epoll_on_old_kernel() {
    const CHOICE: &str = "epoll, because the ring does not start";
    let test = async || {
        imitate_old_kernel();
        assert!(doctor().contains(CHOICE), "{}", doctor());
        let mut cluster = start(ExecutorConfig::Auto);
        cluster.wait_until_serving().await.unwrap().put("key", "value").await.unwrap();
        for command in [&["status", "--verbose"][..], &["bench", "--seconds", "1", "--keys", "10"]]
        {
            let printed = text(&palisade(&cluster, command).await);
            assert!(printed.contains(CHOICE), "{printed}");
        }
        let forced = start(ExecutorConfig::Ring).wait_until_serving().await.unwrap_err();
        assert!(forced.to_string().contains("executor"), "{forced}");
        let mut cluster = start(ExecutorConfig::Glommio);
        cluster.wait_until_serving().await.unwrap().put("key", "value").await.unwrap();
    };
    // The filter lasts as long as the thread.
    thread::spawn(move || run(test())).join().unwrap();
}

#[test]
fn glommio_names_a_lack_of_locked_memory() {
    let options = ClusterOptions { executor: ExecutorConfig::Glommio, nodes: 1, ..options() };
    let mut cluster = Cluster::start(options).unwrap();
    cluster.kill(0).unwrap();
    let mut start = program_after("ulimit -l 64");
    let printed =
        text(&start.args(["start", "--config"]).arg(cluster.config_path(0)).output().unwrap());
    assert!(printed.contains("64 KiB of locked memory"), "{printed}");
}

#[test]
fn executor_falls_back_to_epoll_without_io_uring() {
    const CAUSE: &str = "a seccomp filter refuses io_uring";
    let test = async || {
        // Stricter profiles also refuse to read the state of the kernel's clock.
        let calls = IO_URING.into_iter().chain([libc::SYS_adjtimex, libc::SYS_clock_adjtime]);
        refuse(calls.map(|call| (call, Vec::new())), libc::EPERM);
        let mut cluster = start(ExecutorConfig::Auto);
        cluster.wait_until_serving().await.unwrap().put("key", "value").await.unwrap();
        (0..3).for_each(|node| cluster.kill(node).unwrap());
        (0..3).for_each(|node| cluster.start_node(node).unwrap());
        let client = cluster.wait_until_serving().await.unwrap();
        assert_eq!(client.get("key").await.unwrap().unwrap().value, "value");
        let status = text(&palisade(&cluster, &["status", "--verbose"]).await);
        assert!(status.contains("epoll, because") && status.contains(CAUSE), "{status}");

        for named in [ExecutorConfig::Ring, ExecutorConfig::Glommio] {
            let error = start(named).wait_until_serving().await.unwrap_err().to_string();
            assert!(error.contains(CAUSE) && error.contains("\"auto\""), "{error}");
            assert!(!error.contains("panicked"), "{error}");
        }
    };
    thread::spawn(move || run(test())).join().unwrap();
}

#[test]
fn doctor_names_why_io_uring_is_missing() {
    let [setup, enter, _] = IO_URING;
    for (call, errno, cause) in [
        (setup, libc::EPERM, "a seccomp filter refuses io_uring"),
        (enter, libc::EPERM, "a seccomp filter refuses io_uring"),
        (setup, libc::ENOSYS, "a seccomp filter hides io_uring"),
        // Not all kernels count rings as locked memory.
        (setup, libc::ENOMEM, "64 KiB of locked memory"),
    ] {
        let filtered = thread::spawn(move || {
            refuse([(call, Vec::new())], errno);
            doctor_after("ulimit -l 64")
        });
        let found = filtered.join().unwrap();
        assert!(found.starts_with("slow: executor epoll") && found.contains(cause), "{found}");
    }
}

/// If the load kept heartbeats from being sent or read, ranges would elect leaders.
#[test]
#[ignore = "nightly"]
fn executor_keeps_heartbeats_going_under_load() {
    let ring = doctor().contains("executor ring").then_some((ExecutorConfig::Ring, "ring"));
    let others = [(ExecutorConfig::Glommio, "glommio"), (ExecutorConfig::Epoll, "epoll")];
    for (executor, name) in ring.into_iter().chain(others) {
        run(async {
            let mut cluster = start(executor);
            cluster.wait_until_serving().await.unwrap();
            for node in 0..3 {
                cluster.stop(node).unwrap();
                // Generous, so that pauses of the machine do not decide.
                cluster.change_config(node, |config| config.peer_round_trip_ms = 250);
            }
            (0..3).for_each(|node| cluster.start_node(node).unwrap());
            let client = cluster.wait_until_serving().await.unwrap();
            wait_until_all_serve(&client).await;
            let status = text(&palisade(&cluster, &["status", "--verbose"]).await);
            assert!(status.contains(&format!("{name}, because the configuration")), "{status}");

            let keys = Keys::new(&client.topology().await.unwrap(), None, 1_000).unwrap();
            let gets = load(Workload::Get, Duration::from_secs(6));
            let gets = LoadOptions { clients: 2_000, record: false, ..gets };
            let before = terms(&client).await;
            palisade_load::run(&client, &keys, gets, Instant::now(), Vec::new(), async |_| {})
                .await;
            assert_eq!(terms(&client).await, before, "{name}");
        });
    }
}
