//! Writes the lists of a release's names, from the program of that release:
//!
//! ```text
//! cargo run --example capture_names -- PROGRAM tests/released/fixtures/RELEASE/names
//! ```
//!
//! The directory must have a `node.toml`: the configuration of the first of three nodes.
#![allow(clippy::disallowed_methods, reason = "runs on the real machine")]

mod cluster;
#[path = "../node_process.rs"]
mod node_process;
mod program;
mod script;
#[path = "../sql"]
mod sql {
    pub(crate) mod login;
}

use std::{env, fs, path::PathBuf, thread, time::Duration};

use cluster::Cluster;
use program::{Names, Program};

/// A cluster shows all of its names within so many seconds. It lists its feeds every 15 s.
const LOOKS: usize = 20;

fn main() {
    let arguments: Vec<_> = env::args_os().skip(1).map(PathBuf::from).collect();
    let [program, dir] = &arguments[..] else { panic!("usage: capture_names PROGRAM DIRECTORY") };
    let program = Program::new(program);
    let save = |list: &str, names: Names| {
        assert!(!names.is_empty(), "the program shows no names for {list}");
        let lines: String = names.into_iter().map(|name| name + "\n").collect();
        fs::write(dir.join(list), lines).unwrap();
    };
    save("commands.txt", program.commands());
    save("configuration.txt", program.configuration_keys());
    save("doctor.txt", program.doctor_fields());
    save("results.txt", program.result_fields());

    let mut cluster = Cluster::start(&program, &fs::read_to_string(dir.join("node.toml")).unwrap());
    let look = |_| {
        thread::sleep(Duration::from_secs(1));
        cluster.names()
    };
    save("cluster.txt", (0..LOOKS).flat_map(look).collect());
}
