//! Derives the configuration of a new node from that of a member.

use palisade_map::{Endpoint, Host, Topology};
use palisade_server::{Config, ConfigFile, ListenConfig, NodeConfig, PORT_DISTANCE};
use palisade_wire::NodeId;
use toml::{Table, Value};

use crate::{Failure, failed, usage};

/// The highest port for clients that leaves those for peers, the web page and SQL.
pub(super) const MAX_PORT: i64 = (u16::MAX - 3 * PORT_DISTANCE) as i64;

/// Returns the nodes that have an address for clients: several after an unfinished replacement.
pub(super) fn members_at(topology: &Topology, address: &Endpoint) -> Vec<NodeId> {
    topology.members().filter(|it| it.client.contains(address)).map(|it| it.node).collect()
}

/// Gives a member's configuration the number and the addresses of the new node.
pub(super) fn relocate(
    config: &mut Config,
    node: NodeId,
    address: &Endpoint,
    listen: Option<&Host>,
    topology: &Topology,
) {
    let (old, port) = (config.own().clone(), address.port);
    let listen = listen.cloned().or(config.listen.host.take().filter(Host::is_unspecified));
    let listeners =
        [config.metrics_address.as_mut(), config.sql.as_mut().map(|it| &mut it.address)];
    for listener in listeners.into_iter().flatten() {
        listener.port = listener.port.wrapping_sub(old.client_port).wrapping_add(port);
        if listener.host == old.host {
            listener.host = listen.as_ref().unwrap_or(&address.host).clone();
        } else if !listener.host.is_unspecified() {
            // It is on a private interface, whose address here is unknown.
            listener.host = Host::LOOPBACK;
        }
    }
    config.listen = ListenConfig { host: listen, ..ListenConfig::default() };
    config.nodes.retain(|it| !it.joined);
    // All founders may have been replaced.
    for known in topology.ranges.nodes().iter().filter(|it| !it.is_removed) {
        config.nodes.extend(known.location.iter().map(|at| NodeConfig {
            node: known.node,
            host: at.host.clone(),
            client_port: at.client_port,
            peer_port: at.peer_port,
            joined: true,
        }));
    }
    let host = address.host.clone();
    config.nodes.push(NodeConfig {
        node,
        host,
        client_port: port,
        peer_port: port.saturating_add(PORT_DISTANCE),
        joined: true,
    });
    config.node = node;
}

/// Returns the text of a file without the defaults, if a node would start with it.
pub(super) fn to_text(config: &Config) -> Result<String, Failure> {
    let mut keys = Table::try_from(config).map_err(failed)?;
    let mut defaults = Table::try_from(Config::default()).map_err(failed)?;
    defaults.retain(|key, _| !["cluster_id", "node", "shards"].contains(&key));
    remove_defaults(&mut keys, &defaults);
    let text = format!("# The manual lists all keys in docs/reference/configuration.md.\n{keys}");
    ConfigFile::check_new(&text).map_err(usage).map(|()| text)
}

fn remove_defaults(keys: &mut Table, defaults: &Table) {
    keys.retain(|key, value| match (value, defaults.get(key)) {
        (Value::Table(inner), Some(Value::Table(defaults))) => {
            remove_defaults(inner, defaults);
            !inner.is_empty()
        }
        (value, default) => Some(&*value) != default,
    });
}
