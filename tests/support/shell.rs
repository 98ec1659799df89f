//! Runs lines of a shell script, as an operator types them.

use std::{
    env,
    path::{Path, PathBuf},
    process::Command,
    thread,
    time::{Duration, Instant},
};

use super::{
    job::{Job, first_port},
    text,
};

/// Removes the settings of the developer's shell from the environment of a command.
pub(crate) fn without_settings(command: &mut Command) -> &mut Command {
    let names = ["CA_FILE", "CERT_FILE", "CERT_KEY_FILE", "KEY_FILE", "SERVER_NAME", "TOKEN_FILE"];
    names.iter().fold(command, |command, name| command.env_remove(format!("PALISADE_{name}")))
}

/// A shell in an empty directory, with the program installed and with ports of its own.
pub(crate) struct Shell {
    pub(crate) dir: tempfile::TempDir,
    pub(crate) port: u16,
    variables: Vec<(&'static str, String)>,
}

impl Shell {
    pub(crate) fn new() -> Self {
        Self { dir: tempfile::tempdir().unwrap(), port: first_port(), variables: Vec::new() }
    }

    /// Starts a single node with TLS in a new shell, whose commands have the admin key.
    pub(crate) fn with_secure_node() -> (Self, Job) {
        let (shell, [node]) = Self::with_secure_nodes();
        (shell, node)
    }

    /// Like [`Shell::with_secure_node`]. All nodes append to the file `log`.
    pub(crate) fn with_secure_nodes<const NODES: usize>() -> (Self, [Job; NODES]) {
        let variables =
            vec![("PALISADE_CA_FILE", "ca.crt".into()), ("PALISADE_KEY_FILE", "admin.key".into())];
        let shell = Self { variables, ..Self::new() };
        let (hosts, port) = (["127.0.0.1"; NODES].join(","), shell.port);
        shell.run(&format!("palisade init --tls --hosts {hosts} --shards 1 --port {port}"));
        let nodes = std::array::from_fn(|node| {
            let start = format!("exec palisade start --config node-{node}.toml 2>>log");
            Job::start(&mut shell.command(&start))
        });
        shell.run(
            "for _ in $(seq 20); do palisade user list && exit; sleep 0.1; done; cat log; false",
        );
        (shell, nodes)
    }

    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Replaces the manual's ports and its directory of logs, and listens only on loopback.
    pub(crate) fn adapt(&self, text: &str) -> String {
        let ports = [("7000", 0), ("17000", 3), ("7300", 300), ("7600", 600), ("7900", 900)];
        let words = text.split_inclusive(|it: char| !it.is_ascii_digit()).map(|word| {
            let known = ports
                .iter()
                .find(|it| word.trim_end_matches(|it: char| !it.is_ascii_digit()) == it.0);
            known.map_or(word.to_owned(), |(old, at)| {
                word.replace(old, &(self.port + at).to_string())
            })
        });
        words.collect::<String>().replace("0.0.0.0", "127.0.0.1").replace("/var/log/palisade/", "")
    }

    pub(crate) fn command(&self, line: &str) -> Command {
        let programs = Path::new(env!("CARGO_BIN_EXE_palisade")).parent().unwrap();
        let mut command = Command::new("sh");
        command.args(["-ec", line]).current_dir(&self.dir).env("TMPDIR", self.dir.path());
        command.env("PATH", format!("{}:{}", programs.display(), env::var("PATH").unwrap()));
        command.env("PALISADE_CONNECT", format!("127.0.0.1:{}", self.port));
        without_settings(&mut command).envs(self.variables.clone());
        command
    }

    /// Repeats a line until it succeeds, for two minutes at most.
    pub(crate) fn wait_for(&self, line: &str) {
        let deadline = Instant::now() + Duration::from_mins(2);
        while !self.command(line).output().unwrap().status.success() {
            if Instant::now() > deadline {
                self.run(line);
            }
            thread::sleep(Duration::from_millis(100));
        }
    }

    pub(crate) fn export(&mut self, name: &'static str, value: impl Into<String>) {
        self.variables.push((name, value.into()));
    }

    /// Checks the exit status of a line, and a part of its output.
    pub(crate) fn expect(&self, line: &str, status: i32, part: &str) {
        let output = self.command(line).output().unwrap();
        let is_expected = output.status.code() == Some(status) && text(&output).contains(part);
        assert!(is_expected, "{line}: {}: {}", output.status, text(&output));
    }

    /// Returns the standard output of commands that must all succeed.
    pub(crate) fn run(&self, line: &str) -> Vec<String> {
        let output = self.command(line).output().unwrap();
        assert!(output.status.success(), "{line}: {}", text(&output));
        String::from_utf8(output.stdout).unwrap().lines().map(str::to_owned).collect()
    }
}
