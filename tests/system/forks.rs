//! Processes that fork while they have a database open.
#![expect(unsafe_code, reason = "`fork` has no safe interface")]

use std::{
    env,
    io::{self, Read},
    panic::{self, AssertUnwindSafe},
    path::Path,
    process::{self, Stdio},
};

use palisade::{BlockingClient, ClientError, recipes::saga::Saga, sql::BlockingConnection};
use palisade_cluster::{Cluster, ClusterOptions};

use crate::support::{options, run, this_test};

/// Set in the process that forks: the directory to work in.
const INSIDE: &str = "PALISADE_TEST_INSIDE";

fn open(dir: &Path) -> Result<BlockingClient, palisade::Error> {
    palisade::open_blocking(&format!("file:{}", dir.display()))
}

/// Runs a function in a forked child, and returns the child's id.
fn fork(child: impl FnOnce()) -> libc::pid_t {
    // SAFETY: the test has the process to itself, and the allocator handles forks. The child ends
    // without returning to the harness.
    unsafe {
        let id = libc::fork();
        assert!(id >= 0);
        if id == 0 {
            libc::alarm(60);
            libc::_exit(panic::catch_unwind(AssertUnwindSafe(child)).is_err().into());
        }
        id
    }
}

fn succeeds(child: libc::pid_t) -> bool {
    let mut status = 0;
    // SAFETY: the pointer is valid during the call.
    unsafe { libc::waitpid(child, &raw mut status, 0) == child && status == 0 }
}

#[test]
fn calls_of_a_forked_child_fail_and_change_nothing() {
    let Some(dir) = env::var_os(INSIDE) else {
        let dir = tempfile::tempdir().unwrap();
        assert!(this_test().env(INSIDE, dir.path()).status().unwrap().success());
        return assert_eq!(open(dir.path()).unwrap().scan(..).count(), 2);
    };
    let mut cluster = Cluster::start(ClusterOptions { nodes: 1, shards: 1, ..options() }).unwrap();
    let remote = BlockingClient::from(run(cluster.wait_until_serving()).unwrap());
    for db in [open(dir.as_ref()).unwrap(), remote] {
        db.put("before", "1").unwrap();
        let mut db = Some(db);
        assert!(succeeds(fork(|| {
            let db = db.take().unwrap();
            assert_eq!(db.put("child", "1"), Err(ClientError::Forked));
            assert_eq!(db.get("before"), Err(ClientError::Forked));
        })));
        let db = db.unwrap();
        db.put("after", "1").unwrap();
        assert_eq!(db.scan(..).count(), 2);
    }
}

#[test]
fn forked_child_opens_connections_of_its_own() {
    if env::var_os(INSIDE).is_none() {
        return assert!(this_test().env(INSIDE, "").status().unwrap().success());
    }
    let connect = || {
        let db = palisade::open_blocking("mem:").unwrap();
        BlockingConnection::open(&db, "postgres").unwrap()
    };
    let cores = std::thread::available_parallelism().unwrap().get();
    let mut inherited = Vec::from_iter((0..cores).map(|_| connect()));
    assert!(succeeds(fork(|| {
        // This needs the timers of a thread in the pool.
        assert_eq!(connect().execute("SELECT pg_sleep(0.01)", &[]).unwrap(), 1);
        inherited.clear();
    })));
}

#[test]
fn forked_child_neither_releases_nor_keeps_the_lock() {
    let Some(dir) = env::var_os(INSIDE) else {
        let dir = tempfile::tempdir().unwrap();
        let mut parent = this_test().env(INSIDE, dir.path()).stdin(Stdio::piped()).spawn().unwrap();
        // The forked child lives as long as this pipe.
        let _input = parent.stdin.take();
        assert!(parent.wait().unwrap().success());
        return assert!(open(dir.path()).unwrap().get("key").unwrap().is_some());
    };
    let mut db = Some(open(dir.as_ref()).unwrap());
    assert!(succeeds(fork(|| drop(db.take()))));
    assert!(open(dir.as_ref()).unwrap_err().is_retryable(), "it is in use");
    db.as_ref().unwrap().put("key", "value").unwrap();
    let (mut has_started, starts) = io::pipe().unwrap();
    fork(|| {
        drop(starts);
        io::stdin().read_to_end(&mut Vec::new()).unwrap();
    });
    has_started.read_to_end(&mut Vec::new()).unwrap();
    // Like a crash, this closes nothing.
    process::exit(0);
}

#[test]
fn forked_child_runs_sagas_after_its_parent_has() {
    if env::var_os(INSIDE).is_none() {
        return assert!(this_test().env(INSIDE, "").status().unwrap().success());
    }
    let run_sagas = || {
        let db = palisade::open_blocking("mem:").unwrap();
        let saga = Saga::builder(&db, "trips").external_step("card", |_| Ok("")).build().unwrap();
        for id in (0..20).map(|id| id.to_string()) {
            saga.start(&id, "").unwrap();
            assert!(saga.run(&id).unwrap().state.is_finished());
        }
    };
    run_sagas();
    assert!(succeeds(fork(run_sagas)));
}
