//! The program in a shell: data commands, addresses, pipes and JSON.

use std::{
    fs,
    io::{BufRead, BufReader, Read, Seek, Write},
    process::{Child, Command, Output, Stdio},
};

use palisade::{BlockingClient, Client, DatabaseBuilder, Prefix, StorageOptions};
use palisade_cluster::{Cluster, ClusterOptions};
use palisade_embedded::RecordedRetention;
use palisade_wire::MAX_PIECE_BYTES;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support::{options, repeat_until, run, shell::without_settings, text};

/// A working directory and a value of `PALISADE_CONNECT`. Single spaces separate arguments.
struct Shell {
    dir: TempDir,
    address: String,
}

impl Shell {
    fn new(address: &str) -> Self {
        let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        Self { dir, address: address.to_owned() }
    }

    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_palisade"));
        command.args(line.split(' ')).current_dir(&self.dir).env("HOME", self.dir.path());
        without_settings(&mut command).env("PALISADE_CONNECT", &self.address);
        command
    }

    fn spawn(&self, line: &str) -> Child {
        let mut command = self.command(line);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
    }

    #[track_caller]
    fn feed(&self, line: &str, input: &[u8], status: i32) -> Output {
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(input).and_then(|()| file.rewind()).unwrap();
        let output = self.command(line).stdin(file).output().unwrap();
        assert_eq!(output.status.code(), Some(status), "{line}: {}", text(&output));
        output
    }

    #[track_caller]
    fn ok(&self, line: &str) -> String {
        String::from_utf8(self.feed(line, b"", 0).stdout).unwrap()
    }

    #[track_caller]
    fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.ok(&format!("{line} --json"))).unwrap()
    }

    #[track_caller]
    fn fails(&self, line: &str, status: i32, cause: &str) {
        let words = text(&self.feed(line, b"", status));
        assert!(words.contains(cause), "{line}: {words}");
    }
}

async fn start(options: ClusterOptions) -> (Cluster, Client, Shell) {
    let mut cluster = Cluster::start(options).unwrap();
    let client = cluster.wait_until_serving().await.unwrap();
    let shell = Shell::new(&format!("palisade://localhost:{}", cluster.addresses()[0].port()));
    (cluster, client, shell)
}

#[test]
fn keys_are_written_scanned_watched_and_deleted() {
    run(async {
        let (_cluster, _, shell) = start(ClusterOptions { nodes: 1, ..options() }).await;
        let mut watch = shell.spawn("watch --prefix a/ --limit 5");
        // Its first line states that the watch has begun.
        BufReader::new(watch.stderr.as_mut().unwrap()).read_line(&mut String::new()).unwrap();
        shell.ok("put a/1 -5");
        shell.ok(r"put a/2 C:\new");
        shell.feed(r"put -e a/\xff", b"\\x1b\n", 0);
        shell.feed("put b", b"\xfe\n", 0);
        shell.fails("put b", 2, "standard input is empty");
        assert_eq!(shell.ok("get a/2"), "C:\\new\n");
        assert_eq!(shell.feed("get b --raw", b"", 0).stdout, b"\xfe\n");
        assert_eq!(shell.json("get a/1")["value"], "-5");
        assert_eq!(shell.ok("scan a/ --reverse --limit 1"), "a/\\xff\t\\x1b\n");
        assert_eq!(shell.ok("scan --from a/2 --to b --keys-only"), "a/2\na/\\xff\n");
        shell.fails("scan --from b --to a", 2, "no key can lie");
        shell.fails("delete --prefix=", 2, "--all");
        shell.ok("delete a/1");
        shell.fails("get a/1", 1, "absent");
        shell.ok("delete --prefix a/");
        assert_eq!(shell.json("scan --count"), json!({ "count": 1 }));
        assert_eq!(
            text(&watch.wait_with_output().unwrap()),
            "put\ta/1\t-5\nput\ta/2\tC:\\\\new\nput\ta/\\xff\t\\x1b\ndelete\ta/1\ndelete-span\ta/\ta0\n"
        );
    });
}

#[test]
fn import_streams_and_export_reads_one_snapshot() {
    run(async {
        let (_cluster, client, shell) = start(ClusterOptions { nodes: 1, ..options() }).await;
        // Each key occurs twice, and the rows take several commits over several ranges.
        let row = |n: u32| format!("{}{},v{n:0200}\n", ['0', 'k'][n as usize % 2], n / 4);
        let rows =
            (0..6_000).map(row).collect::<String>() + "z," + &"x".repeat(2 * MAX_PIECE_BYTES);
        shell.feed("import", rows.as_bytes(), 0);
        assert_eq!(shell.ok("get k7"), format!("v{:0200}\n", 31));

        // The first page fills the pipe, so the last key is read after its deletion.
        let mut export = shell.spawn("export");
        export.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
        client.delete("z").await.unwrap();
        assert_eq!(export.wait_with_output().unwrap().stdout.lines().count(), 3_001);

        let mut watch = client.watch(Prefix("slow")).await.unwrap();
        let mut import = shell.spawn("import --json");
        let mut pipe = import.stdin.take().unwrap();
        pipe.write_all(b"key,value\nslow,1\n").unwrap();
        watch.next_changes().await.unwrap();
        kill_process(Pid::from_child(&import), Signal::INT).unwrap();
        let output = import.wait_with_output().unwrap();
        assert_eq!(output.status.code(), Some(130));
        assert!(text(&output).contains("up to line 2"), "{}", text(&output));
    });
}

#[test]
fn refused_file_reports_the_line_and_writes_nothing() {
    let (shell, input) = (Shell::new("file:~/db"), b"key,value\na,1\nb,2\nc\nd,4\n");
    shell.feed("import --dry-run", input, 1);
    assert!(!shell.dir.path().join("db").exists());
    let words = text(&shell.feed("import", input, 1));
    for part in ["standard input, line 4", "imported no rows"] {
        assert!(words.contains(part), "{words}");
    }
    assert!(!shell.dir.path().join("db").exists());
}

#[test]
fn exports_and_piped_backups_copy_a_directory() {
    let (shell, rows) = (Shell::new("file:db"), "007\t=1+1\nk\\xff\t\\x00\\n\n");
    shell.feed("import --format TEXT", rows.as_bytes(), 0);
    assert_eq!(shell.json("export rows.csv")["rows"], 2);
    shell.fails("export rows.csv", 1, "it exists");
    shell.ok("import rows.csv --connect file:imported");
    assert_eq!(shell.ok("scan --connect file:imported"), rows);

    let backup = shell.feed("backup create -", b"", 0).stdout;
    assert!(!shell.dir.path().join("-").exists());
    let cut = shell.feed("backup verify -", &backup[..backup.len() - 1], 1);
    assert!(text(&cut).contains("standard input is no complete backup"), "{}", text(&cut));
    shell.feed("backup restore - --connect file:restored", &backup, 0);
    assert_eq!(shell.ok("scan --connect file:restored"), rows);

    assert_eq!(shell.json("backup extract backup db")["rows"], 2);
    assert_eq!(shell.json("storage inspect db --verify")["damaged_tables"], 0);
    assert_eq!(shell.json("storage repair db")["damaged"], false);
    assert_eq!(shell.json("wal inspect db/shard-000/log --segments-only")["type"], "log");
}

#[test]
#[ignore = "nightly"]
fn commands_neither_drop_nor_begin_the_history_of_a_directory() {
    let shell = Shell::new("file:db");
    let rows = format!("k,{}\n", "v".repeat(MAX_PIECE_BYTES)).repeat(40);
    shell.feed("import --no-header --retention-s 9999", rows.as_bytes(), 0);
    let history_bytes = || shell.json("storage inspect db")["ranges"][1]["history_bytes"].as_u64();
    let before = history_bytes();
    assert!(before > Some(0));
    shell.ok("scan --count");
    assert_eq!(text(&shell.feed("put k v", b"", 0)), "OK\n");
    assert!(history_bytes() >= before);

    let plain = Shell::new("file:db");
    plain.feed("import --no-header", rows.as_bytes(), 0);
    plain.ok("scan --count");
    assert_eq!(text(&plain.feed("put k v", b"", 0)), "OK\n");
}

#[test]
fn commands_use_the_retention_that_the_directory_records() {
    let shell = Shell::new("file:db");
    let path = shell.dir.path().join("db");
    let storage = StorageOptions { retention_s: 9_999, ..StorageOptions::default() };
    let program = DatabaseBuilder::new().storage(storage).history_limit_bytes(5 << 30);
    drop(program.open_directory(&path).unwrap());
    let recorded = || {
        let recorded = RecordedRetention::read(&path).unwrap().unwrap();
        (recorded.retention_s, recorded.history_limit_bytes)
    };
    for line in ["put k v", "get k", "get k --retention-s 1"] {
        shell.ok(line);
        assert_eq!(recorded(), (9_999, Some(5 << 30)), "{line}");
    }
    shell.ok("put k v --retention-s 7");
    assert_eq!(recorded(), (7, Some(5 << 30)));
}

#[test]
fn read_without_a_recorded_retention_keeps_versions_that_are_only_in_the_log() {
    for has_checkpoint in [false, true] {
        let shell = Shell::new("file:db");
        let open = |retention_s| {
            let storage = StorageOptions { retention_s, ..StorageOptions::default() };
            let builder = DatabaseBuilder::new().storage(storage);
            BlockingClient::from(builder.open_directory(shell.dir.path().join("db")).unwrap())
        };
        let write_until_checkpoint = |retention_s, value: &str, old_bytes| {
            let checkpoint = (0..20).find_map(|_| {
                let db = open(retention_s);
                (0..10).try_for_each(|_| db.put("k", value).map(drop)).unwrap();
                drop(db);
                let bytes =
                    shell.json("storage inspect db")["ranges"][1]["checkpoint_bytes"].as_u64();
                bytes.filter(|bytes| *bytes != old_bytes)
            });
            checkpoint.unwrap()
        };
        if has_checkpoint {
            // The second checkpoint begins the history, which has no tables of its own yet.
            let bytes = write_until_checkpoint(1, &"v".repeat(MAX_PIECE_BYTES), 0);
            write_until_checkpoint(9_999, "small", bytes);
        }
        let [old_ts, _] =
            ["old", "new"].map(|value| open(9_999).put("k", value).unwrap().commit_ts);
        let record = shell.dir.path().join("db/retention.toml");
        fs::remove_file(&record).unwrap();
        assert_eq!(shell.ok("get k"), "new\n");
        assert!(!record.exists(), "a read has recorded its guess");
        assert_eq!(open(9_999).snapshot_at(old_ts).get("k").unwrap().unwrap().value, "old");
        fs::remove_file(&record).unwrap();
        let put = text(&shell.feed("put k v", b"", 0));
        assert_eq!(put.contains("keeps all of them"), has_checkpoint, "{put}");
        assert!(!record.exists(), "a write has recorded its guess");
    }
}

#[test]
fn dash_is_standard_input_and_empty_bounds_delete_nothing() {
    let shell = Shell::new("file:db");
    shell.feed("put a -", b"piped", 0);
    shell.fails("put a -", 2, "standard input is empty");
    shell.ok(r"put -e b \x2d");
    for (empty, other) in [("--prefix", "--to=z"), ("--from", "--to=z"), ("--to", "--from=a")] {
        shell.fails(&format!("delete {empty}= {other}"), 2, &format!("{empty} is empty"));
    }
    assert_eq!(shell.ok("scan"), "a\tpiped\nb\t-\n");
    shell.ok("delete --all");
    assert_eq!(shell.ok("scan"), "");
}

#[test]
fn mistyped_directory_is_not_created() {
    let shell = Shell::new("file:typo");
    for line in ["get k", "scan", "delete k", "export out", "backup create out", "bench run"] {
        shell.fails(line, 2, "typo is no database");
    }
    shell.fails("get k --connect file:.", 2, "is no database");
    for line in ["status", "watch", "node drain n2"] {
        shell.fails(line, 2, "needs a cluster");
    }
    assert_eq!(fs::read_dir(&shell.dir).unwrap().count(), 0);
    // Without the flag, `doctor` examines only the machine.
    let doctor = text(&shell.command("doctor --json").output().unwrap());
    assert!(doctor.contains("\"kernel\"") && !doctor.contains("needs a cluster"), "{doctor}");
}

#[test]
fn operators_use_printed_ids_and_get_json() {
    run(async {
        let (cluster, _, shell) = start(options()).await;
        let status = async || shell.command("status").output().unwrap();
        let status = text(&repeat_until(status, |done| done.status.success()).await);
        assert!(status.starts_with("cluster  healthy\nnodes    3 of 3 answer\n"), "{status}");
        assert_eq!(status.lines().position(str::is_empty), Some(5));
        assert_eq!(shell.json("node zone n2 east"), json!({ "node": 2, "zone": "east" }));
        assert_eq!(shell.json("range set-mode r1 Raft")["mode"], "raft");
        let at = cluster.addresses();
        let nodes =
            shell.json(&format!("node list --connect {},{} --connect {}", at[0], at[1], at[2]));
        assert_eq!(nodes[2]["node"], 2);
        let keyed = shell.command("get k").env("PALISADE_KEY_FILE", "missing").output().unwrap();
        assert!(text(&keyed).contains("cannot use the key file missing"), "{}", text(&keyed));
    });
}

#[test]
fn history_with_a_byte_order_mark_is_checked() {
    let line = r#"{"process":3,"start_ns":10,"end_ns":25,"type":"ok","ops":[["w","k1",6]]}"#;
    let history = format!("\u{feff}{line}\r\n");
    let utf_16 = history.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in [history.into_bytes(), utf_16] {
        let output = Shell::new("mem:").feed("check - --json", &bytes, 0);
        assert_eq!(serde_json::from_slice::<Value>(&output.stdout).unwrap()["operations"], 1);
    }
}

#[test]
fn program_describes_itself() {
    let shell = Shell::new("mem:");
    assert!(shell.ok("--help").starts_with("Palisade: a sharded"));
    let version = shell.ok("--version");
    assert!(version.contains("\ncommit: ") && version.contains("\ndata format: "), "{version}");
    assert!(shell.ok("completion Bash").contains("--keys-only"));
}
