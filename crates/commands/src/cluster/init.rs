//! `palisade init`.

use std::{
    collections::BTreeSet,
    path::{self, Path, PathBuf},
};

use clap::{Args, value_parser};
use palisade_map::{Endpoint, Host, ReplicaCount};
use palisade_server::{
    ConfigFile, DEFAULT_CLIENT_PORT, HttpConfig, MAX_SHARDS, TlsConfig, TlsMode, new_cluster_id,
};
use palisade_wire::{AccessRole, NodeId};
use serde_json::json;

use crate::{
    Failure,
    cluster::{
        node_file::{AddressLimits, NodeFile, cluster_address, shards_by_cores},
        range::{changes::AUTOMATIC_IS_OFF, replicas::warn_of_single_replicas},
    },
    failed,
    modes::ClusterModeArgument,
    new_files::{NewFile, create_all, create_dir, refuse_existing},
    output::{Output, print_error},
    security::{
        cert::issuer::{
            AUTHORITY_DIR, AUTHORITY_LIFETIME, CA_CERT, Issuer, NODE_LIFETIME, files_of,
            key_file_of,
        },
        key::new_secret,
    },
    usage,
};

const SECRET: &str = "cluster.secret";
const ADMIN_KEY: &str = "admin.key";
const CLIENT_KEY: &str = "client.key";

/// Each shard takes about 100 MB of disk, and a connection of each client.
const MAX_DEFAULT_SHARDS: u16 = 32;

/// A quarter of a shard's connections, and half of its room for long frames.
const ADDRESS_LIMITS: AddressLimits =
    AddressLimits { connections_per_address: 1024, in_flight_bytes_per_address: 64 << 20 };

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
    mode: ClusterModeArgument,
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
    /// First port for clients. Those for peers are 300 above, the web page 600, and SQL 900
    #[arg(long, default_value_t = DEFAULT_CLIENT_PORT, value_parser = value_parser!(u16).range(1..))]
    port: u16,
    /// Use TLS also on loopback addresses. Beyond them, it is the default
    #[arg(long)]
    tls: bool,
    /// Use no TLS, for a network that is trusted
    #[arg(long, conflicts_with_all = ["tls", "cert_hosts", "authority"])]
    no_tls: bool,
    /// More hosts for every node's certificate, such as a load balancer; implies --tls
    #[arg(long, value_delimiter = ',', value_name = "HOSTS")]
    cert_hosts: Vec<String>,
    /// Directory for the new authority; implies --tls [default: authority in --out]
    #[arg(long, value_name = "DIR")]
    authority: Option<PathBuf>,
    /// Succeed without a change if all files exist, apart from the authority's directory
    #[arg(long)]
    if_missing: bool,
    #[command(flatten)]
    output: Output,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let nodes = arguments.nodes()?;
    let mut files = files(&arguments.out, &nodes)?;
    let issuer = arguments.has_tls().then(|| arguments.issuer()).transpose()?;
    if let Some(issuer) = issuer.as_ref().filter(|_| !arguments.keeps_plain_cluster(&files)) {
        files.extend(arguments.certificates(issuer, &nodes)?);
    }
    // The operator may have moved the authority to a safer place.
    if arguments.if_missing && files.iter().all(NewFile::exists) {
        let unchanged = json!({ "created": false, "files": paths(&files) });
        return arguments.output.result("all files exist, and nothing was changed", &unchanged);
    }
    refuse_existing(&files, "Choose another directory with --out")?;
    files.extend(issuer.iter().flat_map(Issuer::own_files));
    refuse_existing(&files, "Choose another directory with --authority")?;
    create_dir(&arguments.out)?;
    issuer.iter().try_for_each(Issuer::create_dir)?;
    create_all(&files)?;
    warn_of_single_replicas(arguments.replicas);
    if arguments.no_tls && arguments.is_beyond_loopback() {
        print_error(format_args!(
            "warning: without TLS, the network can read and change all data, and users can't log in"
        ));
    }
    let json =
        json!({ "created": true, "files": paths(&files), "address": cluster_address(&nodes) });
    arguments.output.result(arguments.next_steps(&nodes, issuer.as_ref()), &json)
}

impl Arguments {
    fn is_beyond_loopback(&self) -> bool {
        !self.hosts.iter().chain(&self.listen).all(Host::is_loopback)
    }

    fn has_tls(&self) -> bool {
        let is_requested = self.tls || self.authority.is_some() || !self.cert_hosts.is_empty();
        is_requested || (self.is_beyond_loopback() && !self.no_tls)
    }

    /// Returns true, and warns, if `--if-missing` finds the `files` of a cluster without TLS.
    fn keeps_plain_cluster(&self, files: &[NewFile]) -> bool {
        let is_kept = self.if_missing
            && files.iter().all(NewFile::exists)
            && ConfigFile::read(&files[0].path).is_ok_and(|file| file.config.tls.is_none());
        if is_kept {
            print_error(format_args!(
                "warning: the existing cluster has no TLS: see docs/operating/tls.md"
            ));
        }
        is_kept
    }

    fn issuer(&self) -> Result<Issuer, Failure> {
        let dir = self.authority.clone().unwrap_or_else(|| self.out.join(AUTHORITY_DIR));
        if path::absolute(&dir).map_err(failed)? == path::absolute(&self.out).map_err(failed)? {
            return Err(usage("--authority must differ from --out: no node may have its key"));
        }
        Issuer::new(&dir, AUTHORITY_LIFETIME)
    }

    /// Returns the files that the `[tls]` sections of the nodes name.
    fn certificates(&self, issuer: &Issuer, nodes: &[NodeFile]) -> Result<Vec<NewFile>, Failure> {
        let mut files = vec![issuer.ca_file(&self.out)];
        for (tls, host) in nodes.iter().flat_map(|node| &node.tls).zip(&self.hosts) {
            let mut hosts = BTreeSet::from([host.to_string()]);
            hosts.extend(self.cert_hosts.iter().cloned());
            let interface = self.listen.as_ref().unwrap_or(host);
            if interface.is_loopback() || interface.is_unspecified() {
                hosts.extend(["localhost", "127.0.0.1", "::1"].map(String::from));
            }
            let issued = issuer.node(&Vec::from_iter(hosts), NODE_LIFETIME)?;
            files.extend(files_of(issued, self.out.join(&tls.cert_file)));
        }
        Ok(files)
    }

    fn next_steps(&self, nodes: &[NodeFile], issuer: Option<&Issuer>) -> String {
        let (address, page) = (shell_word(&cluster_address(nodes)), nodes[0].web_page());
        let key = self.shell_path(ADMIN_KEY);
        let mut text = self.first_step();
        text += &match issuer {
            None => format!(
                "\nThen look at the cluster, also at {page}:\n  \
                 palisade status --connect {address} --key-file {key}"
            ),
            Some(issuer) => format!(
                "\nThen look at the cluster, and create a token for its page at {page}:\n  \
                 export PALISADE_CONNECT={address}\n  \
                 export PALISADE_CA_FILE={} PALISADE_KEY_FILE={key}\n  \
                 palisade status\n  \
                 palisade user add operator --role admin\n  \
                 palisade user token operator\n\n\
                 Keep the directory {} safe, and off the nodes: its key signs certificates.",
                self.shell_path(CA_CERT),
                issuer.dir().display()
            ),
        };
        if let Some(Endpoint { host, port }) = nodes[0].sql_address() {
            text += &format!(
                "\n\nFor SQL, the token of a user is its password:\n  \
                 PGSSLMODE=verify-full PGSSLROOTCERT={} psql -h {host} -p {port} postgres operator",
                self.shell_path(CA_CERT)
            );
        }
        if matches!(self.mode, ClusterModeArgument::Mixed) && self.split_keys.is_none() {
            text += &format!("\n\n{AUTOMATIC_IS_OFF}");
        }
        text
    }

    fn first_step(&self) -> String {
        let for_tls = self.has_tls().then(|| format!(", {CA_CERT}, node-N.crt and node-N.key"));
        let mut text = format!(
            "Created the nodes' files, {ADMIN_KEY} for operators and {CLIENT_KEY} for all data.\n\n\
             Node N needs node-N.toml, with {SECRET}{} beside it. Start them:\n",
            for_tls.unwrap_or_default()
        );
        for (number, host) in self.hosts.iter().enumerate() {
            let config = self.shell_path(&format!("node-{number}.toml"));
            text += &format!("  palisade start --config {config}   # on {host}\n");
        }
        text
    }

    fn shell_path(&self, name: &str) -> String {
        shell_word(&self.out.join(name).to_string_lossy())
    }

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
            node.tls = self.has_tls().then(|| tls_section(node.node));
            node.http = self.has_tls().then_some(HttpConfig { require_token: true, tls: None });
            if self.has_tls() {
                node.add_sql();
            }
            node.limits = self.is_beyond_loopback().then_some(ADDRESS_LIMITS);
            if let Some(dir) = &self.data_dir {
                let own = dir.join(format!("data-{}", node.node.0));
                node.data_dir = Some(if most_nodes > 1 { own } else { dir.clone() });
            }
        }
        Ok(nodes)
    }
}

fn tls_section(NodeId(number): NodeId) -> TlsConfig {
    let cert_file = PathBuf::from(format!("node-{number}.crt"));
    let key_file = key_file_of(&cert_file);
    TlsConfig { ca_file: CA_CERT.into(), cert_file, key_file, mode: TlsMode::Required }
}

fn paths(files: &[NewFile]) -> Vec<String> {
    files.iter().map(|file| file.path.display().to_string()).collect()
}

/// Quotes a text unless a shell reads it as it is.
fn shell_word(text: &str) -> String {
    let is_plain = text.chars().all(|it| it.is_alphanumeric() || "/._-:,".contains(it));
    if is_plain { text.to_owned() } else { format!("'{}'", text.replace('\'', r"'\''")) }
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
