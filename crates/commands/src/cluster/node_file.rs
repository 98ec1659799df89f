//! The config files that `palisade init` and `palisade dev` write.

use std::path::PathBuf;

use palisade_map::{Endpoint, Host};
use palisade_server::{
    ConfigFile, HttpConfig, ListenConfig, ModeConfig, NodeConfig, PORT_DISTANCE, SqlConfig,
    TlsConfig,
};
use palisade_wire::NodeId;
use serde::Serialize;

use crate::Failure;

/// The keys of a generated file. All others keep their defaults.
#[derive(Debug, Serialize)]
pub(crate) struct NodeFile {
    pub(crate) cluster_id: u64,
    pub(crate) node: NodeId,
    pub(crate) data_dir: Option<PathBuf>,
    pub(crate) shards: u16,
    pub(crate) split_keys: Option<Vec<String>>,
    pub(crate) mode: Option<ModeConfig>,
    pub(crate) replicas: Option<u8>,
    pub(crate) memory_limit_bytes: Option<u64>,
    pub(crate) secret_file: Option<&'static str>,
    pub(crate) allow_unauthenticated: Option<bool>,
    pub(crate) metrics_address: Endpoint,
    pub(crate) tls: Option<TlsConfig>,
    pub(crate) http: Option<HttpConfig>,
    pub(crate) sql: Option<SqlConfig>,
    pub(crate) limits: Option<AddressLimits>,
    listen: Option<ListenConfig>,
    nodes: Vec<NodeConfig>,
}

/// The limits of each source address, which are off in a file without them.
#[derive(Debug, Serialize)]
pub(crate) struct AddressLimits {
    pub(crate) connections_per_address: u64,
    pub(crate) in_flight_bytes_per_address: u64,
}

impl NodeFile {
    /// Returns a file for each of the `hosts`. Nodes on one host take consecutive ports: from
    /// `port` on for clients, 300 above for peers, and 600 above for the web page.
    pub(crate) fn of_cluster(
        cluster_id: u64,
        hosts: &[Host],
        shards: u16,
        (listen, port): (Option<&Host>, u16),
    ) -> Result<Vec<Self>, Failure> {
        let mut nodes = Vec::<NodeConfig>::new();
        for (host, number) in hosts.iter().zip(0..=u16::MAX) {
            let neighbour = nodes.iter().rfind(|node| node.host == *host);
            let client_port = neighbour.map_or(port, |node| node.client_port + shards);
            if client_port - port + shards > PORT_DISTANCE {
                let message = format!("the nodes on {host} may have {PORT_DISTANCE} shards in all");
                return Err(Failure::Usage(message));
            }
            if client_port.checked_add(2 * PORT_DISTANCE).is_none() {
                let message = format!("--port {port} leaves no ports for peers and the web page");
                return Err(Failure::Usage(message));
            }
            let (node, peer_port) = (NodeId(number), client_port + PORT_DISTANCE);
            nodes.push(NodeConfig {
                node,
                host: host.clone(),
                client_port,
                peer_port,
                joined: false,
            });
        }
        let file = |own: &NodeConfig| Self {
            cluster_id,
            node: own.node,
            data_dir: None,
            shards,
            split_keys: None,
            mode: None,
            replicas: None,
            memory_limit_bytes: None,
            secret_file: None,
            allow_unauthenticated: None,
            metrics_address: listen.unwrap_or(&own.host).with_port(own.peer_port + PORT_DISTANCE),
            tls: None,
            http: None,
            sql: None,
            limits: None,
            listen: listen.map(|it| ListenConfig { host: Some(it.clone()), ..Default::default() }),
            nodes: nodes.clone(),
        };
        Ok(nodes.iter().map(file).collect())
    }

    /// Returns the address at which clients reach the node.
    pub(crate) fn client_address(&self) -> Endpoint {
        let own = &self.nodes[usize::from(self.node.0)];
        own.host.with_port(own.client_port)
    }

    /// Makes the node serve SQL, 300 above its web page, if there is such a port.
    pub(crate) fn add_sql(&mut self) {
        let Endpoint { host, port } = &self.metrics_address;
        let address = port.checked_add(PORT_DISTANCE).map(|port| host.with_port(port));
        // One user leaves a fifth of the node's sessions to the others.
        let connections_per_user = Some(800);
        self.sql =
            address.map(|address| SqlConfig { connections_per_user, ..SqlConfig::new(address) });
    }

    /// Returns the address at which clients reach its SQL.
    pub(crate) fn sql_address(&self) -> Option<Endpoint> {
        Some(self.client_address().host.with_port(self.sql.as_ref()?.address.port))
    }

    /// Returns the URL of the node's web page.
    pub(crate) fn web_page(&self) -> String {
        let scheme = if self.tls.is_some() { "https" } else { "http" };
        format!("{scheme}://{}/", self.client_address().host.with_port(self.metrics_address.port))
    }

    /// Returns the text of the file below a line of comment, if a node would start with it.
    pub(crate) fn to_text(&self, comment: &str) -> Result<String, Failure> {
        let keys = toml::to_string(self).map_err(|error| Failure::Usage(error.to_string()))?;
        ConfigFile::check_new(&keys).map_err(Failure::Usage)?;
        Ok(format!("# {comment}\n{keys}"))
    }
}

/// Returns the cores of this machine that each of `nodes` nodes can have, from 1 to `most`.
pub(crate) fn shards_by_cores(nodes: usize, most: u16) -> u16 {
    let cores = std::thread::available_parallelism().map_or(1, usize::from) / nodes;
    u16::try_from(cores).unwrap_or(most).clamp(1, most)
}

/// Returns the address of a whole cluster, for `--connect` and for the library.
pub(crate) fn cluster_address(files: &[NodeFile]) -> String {
    let nodes: Vec<_> = files.iter().map(|file| file.client_address().to_string()).collect();
    format!("palisade://{}", nodes.join(","))
}
