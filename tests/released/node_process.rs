//! Nodes that run from configuration files as a release has read them.

use std::{
    fs::{self, File},
    net::{Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
};

use palisade_cluster::free_ports;

/// Ports that each address of a configuration gets: the most shards that a node may have here.
const PORTS_PER_ADDRESS: u16 = 2;

/// A node has addresses for clients, peers, HTTP and SQL.
const ADDRESSES: u16 = 4;

/// Free ports for the nodes of one cluster.
#[derive(Clone, Copy)]
pub(crate) struct Ports {
    first: u16,
}

impl Ports {
    pub(crate) fn reserve(nodes: u16) -> Self {
        Self { first: free_ports(ADDRESSES * PORTS_PER_ADDRESS * nodes).expect("free ports") }
    }

    pub(crate) fn client_address(self, node: u16) -> SocketAddr {
        self.address(node, 0)
    }

    pub(crate) fn http_address(self, node: u16) -> SocketAddr {
        self.address(node, 2)
    }

    pub(crate) fn sql_address(self, node: u16) -> SocketAddr {
        self.address(node, 3)
    }

    fn peer_address(self, node: u16) -> SocketAddr {
        self.address(node, 1)
    }

    fn address(self, node: u16, kind: u16) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.first + (ADDRESSES * node + kind) * PORTS_PER_ADDRESS).into()
    }

    /// Returns a configuration with these ports. Its other lines stay as they are. A port belongs
    /// to the node whose number stands last before it.
    fn put_into(self, config: &str) -> String {
        let mut node = 0;
        let lines = config.lines().map(|line| match line.split_once(" = ") {
            Some(("node", number)) => {
                node = number.parse().unwrap();
                format!("{line}\n")
            }
            Some((key @ "client_port", _)) => {
                format!("{key} = {}\n", self.client_address(node).port())
            }
            Some((key @ "peer_port", _)) => format!("{key} = {}\n", self.peer_address(node).port()),
            Some((key @ "metrics_address", _)) => {
                format!("{key} = \"{}\"\n", self.http_address(node))
            }
            Some((key @ "address", _)) => format!("{key} = \"{}\"\n", self.sql_address(node)),
            _ => format!("{line}\n"),
        });
        lines.collect()
    }
}

/// A running node. It is killed when this is dropped.
pub(crate) struct NodeProcess {
    child: Child,
    log: PathBuf,
}

impl NodeProcess {
    /// Writes `ports` into a configuration file, and starts its node in the file's directory.
    pub(crate) fn start(program: &Path, config: &Path, ports: Ports) -> Self {
        fs::write(config, ports.put_into(&fs::read_to_string(config).unwrap())).unwrap();
        let log = config.with_extension("log");
        let child = Command::new(program)
            .args(["start", "--stop-with-parent", "--config"])
            .arg(config)
            .current_dir(config.parent().unwrap())
            .stdin(Stdio::piped())
            .stderr(File::create(&log).unwrap())
            .spawn()
            .unwrap();
        Self { child, log }
    }

    /// Panics with the node's messages if it has ended.
    pub(crate) fn assert_running(&mut self) {
        if let Some(status) = self.child.try_wait().unwrap() {
            panic!("a node has ended ({status}):\n{}", fs::read_to_string(&self.log).unwrap());
        }
    }
}

impl Drop for NodeProcess {
    fn drop(&mut self) {
        // An error means that the process has already ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
