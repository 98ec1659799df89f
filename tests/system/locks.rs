//! Locks on real nodes: a holder that is suspended, a leader that is killed, and `palisade lock`.

use std::{
    env,
    io::{self, BufRead, BufReader, Lines, Write},
    os::unix::process::CommandExt,
    process::{Child, ChildStdout, Command, Stdio},
    thread,
    time::{Duration, Instant},
};

use palisade::{
    BlockingClient, Client, ClientError, NodeId, Prefix, Role, Row,
    recipes::{RecipeError, lock::Lock},
};
use palisade_cluster::{Cluster, ClusterOptions, ModeConfig};
use rustix::process::{Pid, Signal, kill_process, test_kill_process};

use crate::support::{options, pause, run, shell::without_settings, text, this_test};

/// A lease that does not expire during a test.
const LONG_TTL: Duration = Duration::from_secs(600);

const POLL: Duration = Duration::from_millis(20);

/// Makes the test's program the holder that is suspended. It has the address of the cluster.
const HOLDER_VARIABLE: &str = "PALISADE_TEST_HOLDER";

/// Prints the id of a grandchild that ignores SIGTERM, and that reports if it is left running.
const STUBBORN: &str = "(trap '' TERM; exec sh -c 'echo $$; sleep 60; echo survived') & wait";

/// A process that is killed when this is dropped.
struct Process {
    child: Child,
    lines: Lines<BufReader<ChildStdout>>,
}

impl Process {
    fn start(command: &mut Command) -> Self {
        let command = command.process_group(0).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().unwrap();
        Self { lines: BufReader::new(child.stdout.take().unwrap()).lines(), child }
    }

    fn next_line(&mut self) -> Option<String> {
        self.lines.next().map(Result::unwrap)
    }

    fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).unwrap();
    }

    /// Closes the input. Returns the exit status, and the output until no descendant is left.
    fn finish(mut self) -> (Option<i32>, String) {
        drop(self.child.stdin.take());
        let rest = self.lines.by_ref().map(Result::unwrap).collect();
        (self.child.wait().unwrap().code(), rest)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill().and_then(|()| self.child.wait());
    }
}

struct Database {
    cluster: Cluster,
    db: BlockingClient,
}

impl Database {
    fn start(nodes: u16) -> Self {
        let options = ClusterOptions { nodes, mode: ModeConfig::Raft, ..options() };
        let mut cluster = Cluster::start(options).unwrap();
        drop(run(cluster.wait_until_serving()).unwrap());
        let db = BlockingClient::connect(&cluster.addresses(), cluster.client_options()).unwrap();
        Self { cluster, db: db.with_timeout(Duration::from_secs(60)) }
    }

    fn address(&self) -> String {
        self.cluster.addresses()[0].to_string()
    }

    /// Returns `palisade lock a`, with more arguments.
    fn lock(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_palisade"));
        without_settings(&mut command).env("PALISADE_CONNECT", self.address());
        command.args(["lock", "a"]).args(arguments);
        command
    }

    /// Starts a script under the lock, and returns its first line too.
    fn hold(&self, ttl: &str, script: &str) -> (Process, String) {
        // On a busy machine, a short lease may end before the script begins.
        let mut tries = (0..5).map(|_| {
            let mut process =
                Process::start(&mut self.lock(&["--ttl", ttl, "--", "sh", "-c", script]));
            process.next_line().map(|line| (process, line))
        });
        tries.find_map(|started| started).expect("the script prints a line")
    }

    /// Returns the rows of the requests for the lock. The receipt of a release has one byte.
    fn requests(&self) -> Vec<Row> {
        let rows = self.db.scan_prefix("a\0lqe").map(Result::unwrap);
        rows.filter(|row| row.value.len() > 1).collect()
    }

    fn wait_for_requests(&self, count: usize) {
        while self.requests().len() != count {
            thread::sleep(POLL);
        }
    }

    fn assert_free(&self) {
        let (lock, lease) = (Lock::new(&self.db, "a").unwrap(), self.db.lease(LONG_TTL).unwrap());
        assert!(lock.try_acquire(lease).unwrap().is_some());
    }
}

#[test]
fn locks_refuse_the_write_of_a_holder_that_was_suspended_past_its_lease() {
    if let Ok(address) = env::var(HOLDER_VARIABLE) {
        return hold_until_input_ends(&palisade::open_blocking(&address).unwrap());
    }
    let database = Database::start(3);
    let address = format!("palisade://{}", database.address());
    let mut holder = Process::start(this_test().env(HOLDER_VARIABLE, address));
    let token = |line: String| line.split_once("token ")?.1.parse::<u64>().ok();
    let old_token = holder.lines.by_ref().map(Result::unwrap).find_map(token).unwrap();
    holder.signal(Signal::STOP);

    let db = &database.db;
    let guard = Lock::new(db, "a").unwrap().acquire(db.lease(LONG_TTL).unwrap()).unwrap();
    assert!(guard.fence().token() > old_token);
    db.commit(guard.fence().commit().put("page", "second")).unwrap();
    holder.signal(Signal::CONT);
    let (status, output) = holder.finish();
    assert_eq!(status, Some(0), "{output}");
    assert_eq!(db.get("page").unwrap().unwrap().value, "second");
    db.commit(guard.fence().commit().put("page", "third")).unwrap();
}

fn hold_until_input_ends(db: &BlockingClient) {
    let lock = Lock::new(db, "a").unwrap();
    let write_first = || {
        let guard = lock.acquire(db.lease(Duration::from_secs(1))?)?;
        db.commit(guard.fence().commit().put("page", "first"))?;
        Ok::<_, RecipeError>(guard)
    };
    // On a busy machine, so short a lease may end too early.
    let guard = (0..20).find_map(|_| write_first().ok()).unwrap();
    writeln!(io::stdout().lock(), "token {}", guard.fence().token()).unwrap();
    assert!(io::stdin().lines().next().is_none());

    let late = db.commit(guard.fence().commit().put("page", "late"));
    assert_eq!(late, Err(ClientError::ConditionFailed { condition: 0 }));
    let late = db.run(|tx| guard.fence().check(tx).and_then(|()| Ok(tx.put("page", "late")?)));
    assert_eq!(late, Err(RecipeError::Lost));
    guard.lost().unwrap();
    assert_eq!(guard.release(), Err(RecipeError::Lost));
}

#[test]
fn locks_keep_their_holder_and_their_waiter_over_the_kill_of_the_leader() {
    let mut database = Database::start(3);
    let db = database.db.clone();
    let lock = Lock::new(&db, "a").unwrap();
    let guard = lock.acquire(db.lease(LONG_TTL).unwrap()).unwrap();
    let lease = db.lease(LONG_TTL).unwrap();
    let waiter = thread::spawn(move || lock.acquire(lease).unwrap());
    database.wait_for_requests(2);

    let leader = run(leader_of(db.inner(), &guard.fence().condition().key));
    database.cluster.kill(leader.0).unwrap();
    db.commit(guard.fence().commit().put("page", "first")).unwrap();
    assert!(!waiter.is_finished());
    guard.release().unwrap();
    let next = waiter.join().unwrap();
    db.commit(next.fence().commit().put("page", "second")).unwrap();
}

async fn leader_of(client: &Client, key: &[u8]) -> NodeId {
    loop {
        let range = client.topology().await.unwrap().ranges.find(key).range;
        for node in client.status().await.unwrap() {
            let mut replicas = node.shards.iter().flat_map(|shard| &shard.ranges);
            if replicas.any(|replica| replica.range == range && replica.role == Role::Leader) {
                return node.node;
            }
        }
        pause(POLL).await;
    }
}

#[test]
fn locks_command_passes_the_token_and_returns_the_exit_status() {
    let database = Database::start(1);
    let expect = |arguments: &[&str], status, part: &str| {
        let output = database.lock(arguments).output().unwrap();
        let is_expected = output.status.code() == Some(status) && text(&output).contains(part);
        assert!(is_expected, "{arguments:?}: {}: {}", output.status, text(&output));
        database.assert_free();
    };
    expect(&["--json", "--", "sh", "-c", "exit 7"], 7, r#"{"lock":"a","token":""#);
    expect(&["--", "sh", "-c", "kill -KILL $$"], 137, "");
    expect(&["--", "no-such-program"], 127, r#""no-such-program" can't be run: No such file"#);
    expect(&["--", "/"], 126, "Permission denied");
    expect(&[], 2, "<COMMAND>");
    expect(&["--ttl", "1y", "--", "true"], 2, "30 days");
    let program = env!("CARGO_BIN_EXE_palisade");
    for wait in ["0", "50ms"] {
        expect(&["--", program, "lock", "a", "--wait", wait, "--", "true"], 75, "holds the lock");
    }

    let script = "echo $PALISADE_LOCK_NAME $PALISADE_LOCK_TOKEN; cat";
    let (first, line) = database.hold("10min", script);
    let entry = &database.requests()[0];
    assert_eq!(line, format!("a {}", entry.version_ts.to_bits()));
    let second = Process::start(&mut database.lock(&["--", "echo", "second"]));
    database.wait_for_requests(2);
    assert_eq!(first.finish(), (Some(0), String::new()));
    assert_eq!(second.finish(), (Some(0), "second".to_owned()));
}

#[test]
fn locks_command_forwards_signals_and_leaves_the_queue_at_one() {
    let database = Database::start(1);
    let script = "trap 'echo usr1' USR1; trap 'exit 3' INT; echo up; while :; do sleep 0.05; done";
    let (mut holder, _) = database.hold("10min", script);
    let waiter = Process::start(&mut database.lock(&["--ttl", "10min", "--", "echo", "ran"]));
    database.wait_for_requests(2);
    waiter.signal(Signal::TERM);
    assert_eq!(waiter.finish(), (Some(143), String::new()));

    holder.signal(Signal::USR1);
    assert_eq!(holder.next_line().unwrap(), "usr1");
    holder.signal(Signal::INT);
    assert_eq!(holder.finish(), (Some(3), String::new()));
    database.assert_free();

    let (holder, _) = database.hold("10min", STUBBORN);
    holder.signal(Signal::TERM);
    assert_eq!(holder.finish(), (Some(143), String::new()));
    database.assert_free();
}

#[test]
fn locks_command_does_not_outlive_its_lock_or_its_holder() {
    let database = Database::start(1);
    let (holder, _) = database.hold("5s", &format!("trap 'echo terminated' TERM; {STUBBORN}"));
    database.db.clear_span(Prefix("a\0")).unwrap();
    assert_eq!(holder.finish(), (Some(76), "terminated".to_owned()));

    let (holder, grandchild) = database.hold("2s", STUBBORN);
    holder.signal(Signal::STOP);
    let deadline = Instant::now() + Duration::from_secs(50);
    while test_kill_process(Pid::from_raw(grandchild.parse().unwrap()).unwrap()).is_ok() {
        assert!(Instant::now() < deadline, "the grandchild runs, or is left as a zombie");
        thread::sleep(POLL);
    }
    holder.signal(Signal::CONT);
    assert_eq!(holder.finish(), (Some(76), String::new()));

    let (holder, _) = database.hold("10min", STUBBORN);
    holder.signal(Signal::KILL);
    assert_eq!(holder.finish(), (None, String::new()));
}

#[test]
fn locks_command_gives_up_its_release_at_a_signal() {
    let mut database = Database::start(1);
    let mut command = database.lock(&["--ttl", "10min", "--", "sh", "-c"]);
    let command = command.arg("trap '' TERM; echo up; cat").stderr(Stdio::piped());
    let mut holder = Process::start(command);
    holder.next_line().unwrap();
    database.cluster.suspend(0).unwrap();
    drop(holder.child.stdin.take());
    while holder.child.try_wait().unwrap().is_none() {
        holder.signal(Signal::TERM);
        thread::sleep(POLL);
    }
    let words = io::read_to_string(holder.child.stderr.take().unwrap()).unwrap();
    assert!(!words.contains("the release has failed"), "{words}");
    assert_eq!(holder.finish().0, Some(0));
}
