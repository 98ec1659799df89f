//! `palisade init`.

use std::{
    fs,
    path::{Path, PathBuf},
};

use clap::{Args, value_parser};
use palisade_control::{Host, ReplicaCount};
use palisade_server::{DEFAULT_CLIENT_PORT, MAX_SHARDS, new_cluster_id};
use palisade_wire::AccessRole;
use serde_json::json;

use crate::{
    Failure,
    bench::ModeArgument,
    failed,
    key::new_secret,
    new_files::{NewFile, create_all},
    node_file::{NodeFile, cluster_address, shards_by_cores},
    output::{Output, print_line},
    range_changes::AUTOMATIC_IS_OFF,
    range_replicas::warn_of_single_replicas,
};

const SECRET: &str = "cluster.secret";
const ADMIN_KEY: &str = "admin.key";
const CLIENT_KEY: &str = "client.key";

/// Each shard takes about 100 MB of disk, and a connection of each client.
const MAX_DEFAULT_SHARDS: u16 = 32;

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Host name or IP address of each node, comma-separated
    #[arg(long, value_delimiter = ',', default_value = "localhost,localhost,localhost")]
    hosts: Vec<Host>,
    /// Directory for the files
    #[arg(long, value_name = "DIR", default_value = ".")]
    out: PathBuf,
    /// Shards of each node, which can't be changed later [default: the cores here, up to 32]
    #[arg(long, value_parser = value_parser!(u16).range(1..=i64::from(MAX_SHARDS)))]
    shards: Option<u16>,
    /// Replication mode of the ranges
    #[arg(long, value_enum, default_value = "raft")]
    mode: ModeArgument,
    /// Replicas per range: 1, 3, 5 or 7 [default: 3]
    #[arg(long)]
    replicas: Option<ReplicaCount>,
    /// Keys between the first ranges, comma-separated and ascending [default: one range]
    #[arg(long, value_delimiter = ',', value_name = "KEYS")]
    split_keys: Option<Vec<String>>,
    /// Data directory on each host [default: data-N beside the config file]
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Interface on which each node listens, such as 0.0.0.0 [default: that of its host]
    #[arg(long, value_name = "HOST")]
    listen: Option<Host>,
    /// First port for clients. Those for peers are 300 above, and the web page is 600 above
    #[arg(long, default_value_t = DEFAULT_CLIENT_PORT, value_parser = value_parser!(u16).range(1..))]
    port: u16,
    /// Succeed without a change if all files exist
    #[arg(long)]
    if_missing: bool,
    #[command(flatten)]
    output: Output,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let nodes = arguments.nodes()?;
    let files = files(&arguments.out, &nodes)?;
    let paths: Vec<_> = files.iter().map(|file| file.path.display().to_string()).collect();
    let existing: Vec<_> = files.iter().filter(|it| it.path.symlink_metadata().is_ok()).collect();
    if arguments.if_missing && existing.len() == files.len() {
        let unchanged = json!({ "created": false, "files": paths });
        return arguments.output.result("all files exist, and nothing was changed", &unchanged);
    }
    if let Some(file) = existing.first() {
        return Err(failed(format!(
            "{} exists, and a cluster may need it: nothing was changed. Choose another directory \
             with --out",
            file.path.display()
        )));
    }
    fs::create_dir_all(&arguments.out)
        .map_err(|error| failed(format!("cannot create {}: {error}", arguments.out.display())))?;
    create_all(&files)?;
    warn_of_single_replicas(arguments.replicas);
    let address = cluster_address(&nodes);
    if arguments.output.json {
        let created = json!({ "created": true, "files": paths, "address": address });
        return arguments.output.json_result(&created);
    }
    print_line(format_args!("Created {}.\n", paths.join(", ")))?;
    print_line(format_args!("Each node needs its file, and {SECRET} beside it. Start them:"))?;
    for (path, host) in paths.iter().zip(&arguments.hosts) {
        print_line(format_args!("  palisade start --config {path}   # on {host}"))?;
    }
    let key = arguments.out.join(ADMIN_KEY);
    print_line(format_args!(
        "\nThen look at the cluster, also at {}:\n  palisade status --connect {address} --key-file {}",
        nodes[0].web_page(),
        key.display()
    ))?;
    if matches!(arguments.mode, ModeArgument::Mixed) && arguments.split_keys.is_none() {
        print_line(format_args!("\n{AUTOMATIC_IS_OFF}"))?;
    }
    Ok(())
}

impl Arguments {
    fn nodes(&self) -> Result<Vec<NodeFile>, Failure> {
        let hosts = &self.hosts;
        if hosts.iter().any(Host::is_loopback) && !hosts.iter().all(Host::is_loopback) {
            let message =
                "other machines can't reach a loopback address: name each host as they do";
            return Err(Failure::Usage(message.to_owned()));
        }
        let nodes_on = |host| hosts.iter().filter(|other| *other == host).count();
        let most_nodes = hosts.iter().map(nodes_on).max().unwrap_or(1);
        let shards = self.shards.unwrap_or(shards_by_cores(most_nodes, MAX_DEFAULT_SHARDS));
        let (cluster_id, listen) = (new_cluster_id().map_err(failed)?, self.listen.as_ref());
        let mut nodes = NodeFile::of_cluster(cluster_id, hosts, shards, (listen, self.port))?;
        for node in &mut nodes {
            (node.mode, node.secret_file) = (Some(self.mode.into()), Some(SECRET));
            node.replicas = self.replicas.map(u8::from);
            node.split_keys.clone_from(&self.split_keys);
            if let Some(dir) = &self.data_dir {
                let own = dir.join(format!("data-{}", node.node.0));
                node.data_dir = Some(if most_nodes > 1 { own } else { dir.clone() });
            }
        }
        Ok(nodes)
    }
}

/// Returns the files of the nodes, and then a new secret and its keys.
fn files(dir: &Path, nodes: &[NodeFile]) -> Result<Vec<NewFile>, Failure> {
    let mut files = Vec::new();
    for node in nodes {
        let text = node.to_text("The manual lists all keys in docs/reference/configuration.md.")?;
        let path = dir.join(format!("node-{}.toml", node.node.0));
        files.push(NewFile::public(path, text));
    }
    let secret = new_secret()?;
    let [admin, client] = [AccessRole::Admin, AccessRole::Client].map(|it| secret.key(it).expose());
    for (name, key) in [(SECRET, secret.expose()), (ADMIN_KEY, admin), (CLIENT_KEY, client)] {
        files.push(NewFile::with_key(dir.join(name), &key));
    }
    Ok(files)
}
