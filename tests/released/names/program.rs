//! Asks a program of any release for its names: commands, configuration keys, JSON fields.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    process::{Command, Output},
};

use serde_json::Value;
use tempfile::TempDir;

/// The lines of a list of names.
pub(crate) type Names = BTreeSet<String>;

/// The objects whose keys depend on what has happened.
const DATA_KEYS: [&str; 3] = [".certificate_cutoffs_us", ".rejections", ".sizes.databases"];

/// The field whose values are names.
const NAMED_VALUES: &str = "doctor [].check";

/// A program `palisade`, with a directory in which it runs.
pub(crate) struct Program {
    pub(crate) path: PathBuf,
    pub(crate) dir: TempDir,
}

impl Program {
    pub(crate) fn new(path: impl AsRef<Path>) -> Self {
        Self { path: path.as_ref().canonicalize().unwrap(), dir: tempfile::tempdir().unwrap() }
    }

    /// Runs the program with arguments that are separated by spaces.
    pub(crate) fn run(&self, arguments: &str) -> Output {
        let mut command = Command::new(&self.path);
        command.args(arguments.split_whitespace()).current_dir(&self.dir).output().unwrap()
    }

    fn error_of(&self, arguments: &str) -> String {
        String::from_utf8(self.run(arguments).stderr).unwrap()
    }

    /// Returns all subcommands, arguments, flags and their possible values, from the help texts:
    /// `range set-mode <2>=raft`, `bench --mode=`, `bench --mode=raft`, `status --json`.
    pub(crate) fn commands(&self) -> Names {
        let mut names = Names::new();
        self.add_command("palisade", &mut names);
        // The help text does not list these.
        let loads = expected_names(&self.error_of("compare --only ?"), "variant");
        names.extend(loads.iter().map(|load| format!("palisade compare --only={load}")));
        names
    }

    fn add_command(&self, command: &str, names: &mut Names) {
        names.insert(command.to_owned());
        // The short form has one line for each entry.
        let help = self.run(&format!("{} -h", command.trim_start_matches("palisade"))).stdout;
        let (help, mut section, mut position) = (String::from_utf8(help).unwrap(), "", 0);
        let mut entry = String::new();
        for line in help.lines() {
            let mut words = line.split_whitespace().peekable();
            // The first level has them in groups.
            let lists_commands = section == "Commands:"
                || command == "palisade" && !["Options:", "First steps:"].contains(&section);
            match (section, words.peek().copied()) {
                _ if !line.starts_with(' ') => section = line,
                (_, Some(name)) if lists_commands && name != "help" => {
                    self.add_command(&format!("{command} {name}"), names);
                }
                ("Arguments:", Some(name)) if name.starts_with(['<', '[']) => {
                    position += 1;
                    entry = format!("{command} <{position}>=");
                    names.insert(entry.trim_end_matches('=').to_owned());
                }
                ("Options:", _) => {
                    while let Some(flag) = words.next_if(|word| word.starts_with('-')) {
                        let has_value = words.peek().is_some_and(|word| word.starts_with('<'));
                        let end = if has_value { "=" } else { "" };
                        entry = format!("{command} {}{end}", flag.trim_end_matches(','));
                        names.insert(entry.clone());
                    }
                }
                _ => {}
            }
            if let Some((_, values)) = line.split_once("[possible values: ") {
                let values = values.split(']').next().unwrap().split(", ");
                names.extend(values.map(|value| format!("{entry}{value}")));
            }
        }
    }

    /// Returns all keys of a configuration file and their possible values: `log.backend`,
    /// `log.backend=direct`, `nodes[].host`. The program lists them when it refuses another one.
    pub(crate) fn configuration_keys(&self) -> Names {
        let refusal = |config: String, kind| {
            // No node starts, even if all other keys are valid.
            fs::write(self.dir.path().join("unknown.toml"), format!("shards = 0\n{config}"))
                .unwrap();
            expected_names(&self.error_of("start --config unknown.toml"), kind)
        };
        let mut names = Names::new();
        // The prefix of each table's keys, and its header in a file.
        let mut tables = vec![(String::new(), String::new())];
        while let Some((prefix, header)) = tables.pop() {
            for key in refusal(format!("{header}\n'?' = 0"), "field") {
                let name = format!("{prefix}{key}");
                let values = refusal(format!("{header}\n{key} = '?'"), "variant");
                names.extend(values.iter().map(|value| format!("{name}={value}")));
                tables.push((format!("{name}."), format!("[{name}]")));
                tables.push((format!("{name}[]."), format!("[[{name}]]")));
                names.insert(name);
            }
        }
        names
    }

    /// Returns the fields of `doctor --json`, and the names of its checks.
    pub(crate) fn doctor_fields(&self) -> Names {
        fields("doctor", &self.run("doctor --json").stdout)
    }

    /// Runs a benchmark and a comparison, and returns the fields of their results and of a history.
    pub(crate) fn result_fields(&self) -> Names {
        let size = "--seconds 1 --clients 2 --keys 50";
        // A load with gets and a kill fills all fields of a run.
        let load = "--workload register --ranges 1 --kill 2";
        self.run(&format!("bench {size} {load} --json results.json --history history.jsonl"));
        self.run(&format!("compare {size} --only closed-loop --repeats 1 --json compared.json"));
        let read = |name| fs::read(self.dir.path().join(name)).unwrap_or_default();
        let history = read("history.jsonl");
        let first_line = history.split(|byte| *byte == b'\n').next().unwrap();
        let results = ["results.json", "compared.json"].map(|name| fields("results", &read(name)));
        results.into_iter().flatten().chain(fields("history", first_line)).collect()
    }
}

/// Returns the names in an error of serde: "unknown field `?`, expected one of `a`, `b`".
fn expected_names(error: &str, kind: &str) -> Vec<String> {
    let Some((_, expected)) = error.split_once(&format!("unknown {kind} `?`, expected")) else {
        return Vec::new();
    };
    expected.lines().next().unwrap().split('`').skip(1).step_by(2).map(str::to_owned).collect()
}

/// Returns the path of each field in a JSON document or in JSON lines, such as
/// `status [].shards[].at.node`. Returns none if the text is no JSON.
pub(crate) fn fields(document: &str, json: &[u8]) -> Names {
    let mut names = Names::new();
    for value in serde_json::Deserializer::from_slice(json).into_iter().map_while(Result::ok) {
        add_fields(&format!("{document} "), &value, &mut names);
    }
    names
}

fn add_fields(path: &str, value: &Value, names: &mut Names) {
    match value {
        Value::Object(fields) if !DATA_KEYS.iter().any(|end| path.ends_with(end)) => {
            for (name, value) in fields {
                let path = format!("{path}.{name}");
                add_fields(&path, value, names);
                names.insert(path);
            }
        }
        Value::Array(items) => {
            items.iter().for_each(|item| add_fields(&format!("{path}[]"), item, names));
        }
        Value::String(name) if path == NAMED_VALUES => {
            names.insert(format!("{path}={name}"));
        }
        _ => {}
    }
}
