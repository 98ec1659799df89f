//! The manual against the program: the tutorial, the sample configurations, and the references.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use palisade::{DatabaseBuilder, TlsOptions};
use palisade_server::{Config, ConfigError, ConfigFile, read_secrets};
use palisade_wire::{AccessRole, ClusterSecret};
use rustix::process::Signal;

use crate::support::{job::Job, preload::with_own_names, shell::Shell};

fn path(name: impl AsRef<Path>) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(name)
}

pub(crate) fn read(name: impl AsRef<Path>) -> String {
    fs::read_to_string(path(name)).unwrap()
}

pub(crate) fn blocks(page: &str, language: &str) -> Vec<String> {
    let fenced = page.split("```").skip(1).step_by(2);
    fenced.filter_map(|block| Some(block.strip_prefix(language)?.to_owned())).collect()
}

/// Returns the name in the first cell of each row that has one, and the second cell.
fn rows(page: &str) -> impl Iterator<Item = (&str, &str)> {
    let named = page.lines().filter_map(|line| line.strip_prefix("| `")?.split_once("` | "));
    named.map(|(name, rest)| (name, rest.split(" |").next().unwrap()))
}

#[test]
fn commands_of_the_tutorial_print_what_it_shows() {
    let (shell, mut dev, mut pid) = (Shell::new(), None, String::new());
    let transcript = shell.adapt(&blocks(&read("docs/start.md"), "console").concat());
    for step in transcript.split("\n$ ").skip(1) {
        let lines: Vec<_> = step.trim_end().lines().collect();
        let (command, shown) = (lines[0], &lines[1..]);
        let printed = if command == "palisade dev" {
            let job =
                Job::start(&mut shell.command(&format!("exec {command} --port {}", shell.port)));
            let banner: Vec<_> = dev.insert(job).lines().take(shown.len()).collect();
            banner.concat().split_once("n2 is process ").unwrap().1.clone_into(&mut pid);
            banner
        } else {
            shell.run(&command.replace("PID", &pid))
        };
        assert!(are_alike(shown, &printed), "{command}: {printed:#?}");
    }
    dev.expect("the tutorial starts a cluster").stop(Signal::INT);
}

#[test]
fn commands_of_the_page_on_users_succeed() {
    let (shell, _node) = Shell::with_secure_node();
    let script = shell.adapt(&blocks(&read("docs/operating/users.md"), "sh").concat());
    let printed = shell.run(&script.replace("db0.example.com", "127.0.0.1"));
    assert_eq!(printed.last().unwrap(), "added 0 users and 0 roles");
}

#[test]
fn commands_of_the_pages_on_data_and_on_sizing_print_what_they_show() {
    let (shell, _node) = Shell::with_secure_node();
    for page in ["data", "sizing"].map(|it| read(format!("docs/operating/{it}.md"))) {
        let (mut script, mut shown) = (String::new(), Vec::new());
        for line in blocks(&page, "console\n").concat().lines() {
            match line.strip_prefix("$ ").or(line.strip_prefix("> ")) {
                Some(command) => script.extend([command, "\n"]),
                None => shown.push(line.to_owned()),
            }
        }
        let printed = shell.run(&script);
        assert!(!shown.is_empty() && are_alike(&shown, &printed), "{printed:#?}");
    }
}

#[test]
fn commands_of_the_page_on_backups_restore_a_key() {
    let (shell, _node) = Shell::with_secure_node();
    shell.run("palisade put user/42 Ada");
    let mut restores = 0;
    for line in blocks(&read("docs/operating/backups.md"), "sh").concat().lines() {
        let line = [
            ("s3://backups/shop", "place"),
            ("--keep 14d", "--keep 14d --once"),
            ("changes-1.jsonl", "changes-1.jsonl --until-now"),
            ("--at '2031-05-17 09:30'", ""),
            ("--at 2031-05-17T09:30:00Z", ""),
            ("--key-file admin.key", ""),
            ("new0:7000", "file:new"),
        ]
        .iter()
        .fold(line.to_owned(), |line, (shown, here)| line.replace(shown, here));
        if line.contains("feed create") {
            shell.run("rm monday");
        }
        shell.run(&line);
        if line.contains("backup restore") {
            assert_eq!(shell.run("palisade get user/42 --connect file:new; rm -r new"), ["Ada"]);
            restores += 1;
        }
    }
    assert_eq!(restores, 3);
}

/// A shown line that ends with three dots is only the beginning.
fn are_alike(shown: &[impl AsRef<str>], printed: &[String]) -> bool {
    shown.len() == printed.len()
        && shown.iter().map(AsRef::as_ref).zip(printed).all(|(shown, printed)| {
            shown.strip_suffix("...").map_or(printed == shown, |start| printed.starts_with(start))
        })
}

#[test]
fn each_sample_configuration_starts_a_node_that_stores_a_key() {
    with_own_names(|hosts| {
        fs::write(hosts.join("localhost"), "127.0.0.1").unwrap();
        let folders = ["docs", "docs/operating", "docs/reference", "docs/design"];
        let files = folders.iter().flat_map(|it| path(it).read_dir().unwrap());
        let pages = files.map(|it| it.unwrap().path()).filter(|it| it.is_file()).map(read);
        let samples: Vec<_> = pages.flat_map(|page| blocks(&page, "toml")).collect();
        assert!(samples.len() >= 2);
        for sample in samples {
            let shell = Shell::new();
            shell.run(
                "palisade key create cluster.secret && palisade key create --encryption data.key",
            );
            let mut adapted = shell.adapt(&sample);
            if !sample.contains("[[nodes]]") {
                adapted += &format!("[[nodes]]\nclient_port = {}", shell.port);
            }
            let config = parse(shell.dir.path(), &adapted).expect(&sample);
            let mut builder = DatabaseBuilder::new().timeout(Duration::from_secs(60));
            if let Some(tls) = &config.tls {
                shell.run("palisade cert authority");
                shell.run(&format!(
                    "palisade cert node 0 --hosts {},127.0.0.1",
                    config.nodes[0].host
                ));
                let created = ["authority/ca.crt", "node-0.crt", "node-0.key"];
                for (from, to) in created.iter().zip([&tls.ca_file, &tls.cert_file, &tls.key_file])
                {
                    fs::rename(shell.file(from), to).unwrap();
                }
                builder = builder.tls(TlsOptions::ca_file(&tls.ca_file));
            }
            let _node = Job::start(&mut shell.command("exec palisade start --config node.toml"));
            if let Some(file) = config.secret_file {
                builder = builder
                    .key(read_secrets::<ClusterSecret>(&file).unwrap()[0].key(AccessRole::Client));
            }
            let client = builder.open_blocking(&format!("palisade://127.0.0.1:{}", shell.port));
            client.expect(&sample).put("user/42", "Ada").expect(&sample);
        }
    });
}

fn parse(dir: &Path, text: &str) -> Result<Config, ConfigError> {
    fs::write(dir.join("node.toml"), text).unwrap();
    Ok(ConfigFile::read(&dir.join("node.toml"))?.config)
}

#[test]
fn reference_has_each_key_of_the_configuration_with_its_default() {
    let (dir, page) = (tempfile::tempdir().unwrap(), read("docs/reference/configuration.md"));
    let parse = |line: &str| {
        parse(dir.path(), &format!("cluster_id = 1\n{}", line.replace("nodes.", "[[nodes]]\n")))
    };
    let (mut keys, mut open) = (BTreeSet::new(), vec![String::new()]);
    while let Some(prefix) = open.pop() {
        // The error for an unknown key lists the known ones of its table.
        let error = parse(&format!("{prefix}'?' = 0")).unwrap_err().to_string();
        match error.split_once("unknown field `?`") {
            Some((_, known)) => {
                open.extend(known.split('`').skip(1).step_by(2).map(|it| format!("{prefix}{it}.")));
            }
            None => drop(keys.insert(prefix.trim_end_matches('.').to_owned())),
        }
    }
    keys.remove("planted_fault");
    assert_eq!(rows(&page).map(|(key, _)| key.to_owned()).collect::<BTreeSet<_>>(), keys);
    for (key, default) in rows(&page).filter(|(_, default)| default.starts_with('`')) {
        let stated = parse(&format!("{key} = {}", default.trim_matches('`')));
        assert_eq!(stated.unwrap(), parse("").unwrap(), "{key}");
    }
}

#[test]
fn reference_has_the_values_of_the_limits() {
    macro_rules! values {
        ($($name:ident),*) => {
            BTreeSet::from([$((stringify!($name), palisade::$name.to_string())),*])
        };
    }
    let limits = values!(
        MAX_CHANGE_FEEDS,
        MAX_COMMIT_BYTES,
        MAX_COMMIT_PARTS,
        MAX_EXPIRING_KEY_BYTES,
        MAX_INDEXES,
        MAX_KEY_BYTES,
        MAX_PAGE_BYTES,
        MAX_PAGE_ROWS,
        MAX_SNAPSHOT_AGE_US,
        MAX_TRANSACTION_BYTES,
        MAX_TRANSACTION_PARTS,
        MAX_VALUE_BYTES
    );
    let page = read("docs/reference/limits.md");
    let stated = rows(&page).filter(|(name, _)| name.starts_with("MAX_"));
    let stated = stated.map(|(name, value)| (name, value.replace(',', "")));
    assert_eq!(stated.collect::<BTreeSet<_>>(), limits);
}

#[test]
fn reference_has_each_error() {
    let page = read("docs/reference/errors.md");
    for (file, name) in [
        ("client/src/error.rs", "ClientError"),
        ("client/src/frozen/rejection.rs", "Rejection"),
        ("client/src/error_kind.rs", "ErrorKind"),
        ("palisade/src/error.rs", "Error"),
    ] {
        let code = read(format!("crates/{file}"));
        let body = code.split_once(&format!("pub enum {name} {{")).unwrap().1.lines();
        let items = body.take_while(|line| *line != "}").filter_map(|it| it.strip_prefix("    "));
        for item in items.filter(|item| item.starts_with(char::is_uppercase)) {
            let variant = item.split([' ', '(', ',']).next().unwrap();
            assert!(rows(&page).any(|(stated, _)| stated == variant), "{name}::{variant}");
        }
    }
}
