//! The budget for the memory of SQL, on a real node with its allocator.

use std::{fs, path::PathBuf};

use futures_util::{SinkExt, future::join_all};
use tokio_postgres::Client;

use crate::{
    sql::{ANY_USER, ask, code, connect},
    support::{job::Job, run, shell::Shell},
};

const LIMIT_MIB: u64 = 96;

/// What the allocator may keep of freed memory, and what the rest of the node may grow by.
const SLACK_MIB: u64 = 160;

struct Node {
    shell: Shell,
    job: Job,
}

impl Node {
    /// `setup` is a script that may change `node-0.toml`.
    fn start(setup: &str) -> Self {
        let shell = Shell::new();
        let (port, sql_port) = (shell.port, shell.port + 900);
        shell.run(&format!(
            "palisade init --hosts 127.0.0.1 --shards 1 --port {port}
            sed -i /^secret_file/d node-0.toml
            printf '[sql]\naddress = \"127.0.0.1:{sql_port}\"\n' >>node-0.toml
            echo 'memory_limit_bytes = \"{LIMIT_MIB}MiB\"' >>node-0.toml
            {setup}"
        ));
        let job = Job::start(&mut shell.command("exec palisade start --config node-0.toml 2>log"));
        let put = format!("palisade put a 1 --connect 127.0.0.1:{port}");
        shell.wait_for(&format!("{put} || {{ cat log; false; }}"));
        Self { shell, job }
    }

    async fn connect(&self) -> Client {
        connect(self.shell.port + 900, ANY_USER, None).await.unwrap()
    }

    /// Returns the contents of the files that the process has open, and that have no names.
    fn temporary_files(&self) -> Vec<Vec<u8>> {
        let open = fs::read_dir(format!("/proc/{}/fd", self.job.id())).unwrap();
        let is_temporary = |path: &PathBuf| {
            fs::read_link(path).is_ok_and(|target| target.to_string_lossy().contains("/#"))
        };
        let paths = open.map(|entry| entry.unwrap().path()).filter(is_temporary);
        paths.map(|path| fs::read(path).unwrap()).collect()
    }

    /// Returns the most memory that the process has had.
    fn peak_mib(&self) -> u64 {
        let status = fs::read_to_string(format!("/proc/{}/status", self.job.id())).unwrap();
        let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
        line.trim_end_matches("kB").trim().parse::<u64>().unwrap() >> 10
    }
}

/// Each of these keeps more than a third of the budget, in another part of its session.
fn large_statements() -> Vec<String> {
    let rows = "generate_series(1, 60000) i";
    let wide = "repeat(i::text, 300)";
    vec![
        format!("SELECT count(*) FROM (SELECT {wide} FROM {rows} ORDER BY 1 OFFSET 1) s"),
        format!("SELECT count(*) FROM (SELECT FROM {rows} GROUP BY {wide}) s"),
        format!("SELECT count(*) FROM (SELECT lag({wide}) OVER () FROM {rows}) s"),
        "SELECT length(repeat(v, 20000000) || repeat(v, 20000000)) FROM unnest('{a}'::text[]) v"
            .into(),
        format!("DECLARE c CURSOR FOR SELECT {wide} FROM {rows}; MOVE ALL c"),
        format!("INSERT INTO t SELECT {wide} FROM {rows}"),
        format!("PREPARE p AS SELECT 1 WHERE 0 IN (1{})", ",1".repeat(400_000)),
    ]
}

#[test]
fn sessions_together_stay_within_the_budget_and_small_statements_go_on() {
    let node = Node::start("echo 'spill_limit_bytes = \"64MiB\"' >>node-0.toml");
    run(async {
        let small = node.connect().await;
        small.batch_execute("CREATE TABLE t (v text)").await.unwrap();
        let idle_mib = node.peak_mib();
        for statement in large_statements() {
            let sessions = join_all((0..9).map(|_| node.connect())).await;
            let query = format!("BEGIN; {statement}");
            let answers = join_all(sessions.iter().map(|session| ask(session, &query))).await;
            let shown = &statement[..40];
            let is_code =
                |answer: &&String| answer.len() == 5 && *answer != "59999" && *answer != "60000";
            assert!(
                answers.iter().filter(is_code).all(|code| ["53200", "53400"].contains(&&**code)),
                "{shown}: {answers:?}"
            );
            assert_eq!(ask(&small, "SELECT count(*) FROM pg_class WHERE relname = 't'").await, "1");
            let grown_mib = node.peak_mib() - idle_mib;
            assert!(grown_mib < LIMIT_MIB + SLACK_MIB, "{shown}: {grown_mib} MiB, {answers:?}");
            join_all(sessions.iter().map(|session| ask(session, "ROLLBACK; DISCARD ALL"))).await;
        }
        let copy = async {
            let mut sink = std::pin::pin!(small.copy_in("COPY t FROM STDIN").await?);
            for _ in 0..2 * LIMIT_MIB {
                sink.send(bytes::Bytes::from("x".repeat(1 << 20) + "\n")).await?;
            }
            sink.finish().await
        };
        assert_eq!(code(copy.await), "53200");
        let huge = format!("SELECT length('{}')", "x".repeat(40 << 20));
        let sessions = join_all((0..9).map(|_| node.connect())).await;
        let answers = join_all(sessions.iter().map(|session| ask(session, &huge))).await;
        assert!(answers.iter().all(|it| ["53200", "41943040"].contains(&&**it)), "{answers:?}");
        assert_eq!(
            join_all(sessions.iter().map(|session| ask(session, "SELECT 1"))).await,
            ["1"; 9]
        );
        assert!(node.peak_mib() - idle_mib < LIMIT_MIB + SLACK_MIB, "{} MiB", node.peak_mib());
        // All of it was returned.
        let sort = "SELECT count(*) FROM \
            (SELECT repeat(i::text, 100) FROM generate_series(1, 60000) i ORDER BY 1) s";
        assert_eq!(ask(&small, sort).await, "60000");
    });
}

/// A file without a name can't outlast a crash.
#[test]
fn spills_have_no_names_and_are_encrypted_if_the_data_is() {
    let encrypt = "palisade key create --encryption data.key
        sed -i '1i encryption_key_file = \"data.key\"' node-0.toml";
    for (setup, is_readable) in [("", true), (encrypt, false)] {
        let node = Node::start(setup);
        run(async {
            let session = node.connect().await;
            let paused_sort = "SET palisade.work_mem = '64kB'; BEGIN; DECLARE c CURSOR FOR
                SELECT 'a secret ' || i FROM generate_series(10000, 30000) i ORDER BY 1; FETCH c";
            assert_eq!(ask(&session, paused_sort).await, "a secret 10000");
            let [file] = &node.temporary_files()[..] else { panic!("the sort has one file") };
            assert!(file.len() > 200_000);
            assert_eq!(file.windows(8).any(|bytes| bytes == b"a secret"), is_readable);
            assert_eq!(ask(&session, "FETCH LAST c").await, "a secret 30000");
        });
    }
}
