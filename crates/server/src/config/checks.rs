//! Checks the settings against each other and their limits.

use std::ops::Range;

use palisade_map::{Host, InvalidReplicas, MAX_RANGES, ReplicaCount, Shape};
use palisade_wire::ShardId;

use super::{
    clock::{ClockConfig, ClockSourceConfig, least_cluster_offset_us},
    settings::{Config, MAX_SHARDS},
};

/// Limit on `peer_round_trip_ms`.
const MAX_ROUND_TRIP_MS: u16 = 500;

/// A lower limit on memory or disk space is a number that lacks its unit.
const MIN_LIMIT_BYTES: u64 = 1 << 20;
const MIN_CHECKPOINT_BYTES: u64 = 4 << 10;
const MIN_ACCESS_BYTES: u64 = 64 << 10;

/// Limit on `audit.kept_files`. A rotation renames them all.
const MAX_KEPT_FILES: u16 = 1000;

/// What is wrong with the value of a key, such as `nodes.2.host`.
#[derive(Debug)]
pub(super) struct Problem {
    pub(super) key: String,
    pub(super) message: String,
}

impl Problem {
    pub(super) fn new(key: impl Into<String>, message: impl Into<String>) -> Self {
        Self { key: key.into(), message: message.into() }
    }
}

/// Fails for settings with which no node can start.
pub(super) fn check(config: &Config) -> Result<(), Problem> {
    check_nodes(config)?;
    let limits = [
        ("shards", Some(config.shards), 1..=usize::from(MAX_SHARDS)),
        ("ranges_per_mode", config.ranges_per_mode, 1..=MAX_RANGES / 2),
        ("peer_round_trip_ms", Some(config.peer_round_trip_ms), 0..=MAX_ROUND_TRIP_MS.into()),
    ];
    for (key, value, allowed) in limits {
        if value.is_some_and(|value| !allowed.contains(&value.into())) {
            let (least, most) = allowed.into_inner();
            return Err(Problem::new(key, format!("{key} must be between {least} and {most}")));
        }
    }
    for Ports { key, name, ports, .. } in advertised_ports(config).chain(own_ports(config)) {
        if ports.start == 0 || ports.end > 1 << u16::BITS {
            let (first, shards) = (ports.start, config.shards);
            let message = format!("{name} is {first}, which leaves no ports for {shards} shards");
            return Err(Problem::new(key, message));
        }
    }
    check_replicas(config).map_err(|error| Problem::new("replicas", error.to_string()))?;
    check_split_keys(config).map_err(|message| Problem::new("split_keys", message))?;
    if let Some(bytes) = config.split_bytes.filter(|bytes| *bytes < MIN_LIMIT_BYTES) {
        return Err(too_low("split_bytes", bytes, MIN_LIMIT_BYTES, "1GiB"));
    }
    check_secret(config)?;
    check_sql(config)?;
    check_http(config)?;
    check_limits_and_audit(config)?;
    check_clock(config)?;
    let log = config.log_options(ShardId(0));
    let is_segment_usable =
        palisade_wal::LogOptions { limit_bytes: u64::MAX, ..log }.check().is_ok();
    let key = if is_segment_usable { "log.limit_bytes" } else { "log.segment_bytes" };
    log.check().map_err(|message| Problem::new(key, message))
}

fn check_nodes(Config { node: own, nodes, .. }: &Config) -> Result<(), Problem> {
    for (at, node) in nodes.iter().enumerate() {
        if nodes[..at].iter().any(|earlier| earlier.node == node.node) {
            let message = format!("nodes must have different numbers: two have {}", node.node.0);
            return Err(Problem::new(format!("nodes.{at}.node"), message));
        }
    }
    if nodes.iter().all(|node| node.node != *own) {
        return Err(Problem::new("node", format!("nodes must list node {} exactly once", own.0)));
    }
    if nodes.iter().all(|node| node.joined) {
        let message =
            "nodes must list those with which the cluster was created, which are not `joined`";
        return Err(Problem::new("nodes.0.joined", message));
    }
    Ok(())
}

fn check_replicas(config: &Config) -> Result<(), InvalidReplicas> {
    let founders = config.nodes.iter().filter(|node| !node.joined).count();
    let Some(count) = config.replicas.map(ReplicaCount::try_from).transpose()? else {
        return Ok(());
    };
    // A node that joins compares the number with that of its peers.
    let joins = config.nodes.iter().any(|it| it.node == config.node && it.joined);
    if joins { Ok(()) } else { count.check_nodes(founders) }
}

fn check_split_keys(config: &Config) -> Result<(), &'static str> {
    match &config.split_keys {
        None => Ok(()),
        Some(_) if config.ranges_per_mode.is_some() => {
            Err("split_keys and ranges_per_mode both choose the first ranges: remove one")
        }
        Some(keys) => Shape::check_split_keys(keys),
    }
}

fn check_secret(config: &Config) -> Result<(), Problem> {
    if config.secret_file.is_some() || config.allow_unauthenticated {
        return Ok(());
    }
    if config.tls.is_some() {
        let message = "[tls] needs secret_file, or clients would not have to log in: make one with \
                       `palisade key create FILE` and copy it to all nodes, or set \
                       allow_unauthenticated = true";
        return Err(Problem::new("tls", message));
    }
    let listening = config.listen.host.iter().map(|host| ("listen.host".to_owned(), host));
    match advertised_hosts(config).chain(listening).find(|(_, host)| !host.is_loopback()) {
        None => Ok(()),
        Some((key, host)) => {
            let message = format!(
                "{host} is not a loopback address, so secret_file is needed: make one with \
                 `palisade key create FILE` and copy it to all nodes, or set \
                 allow_unauthenticated = true"
            );
            Err(Problem::new(key, message))
        }
    }
}

fn check_limits_and_audit(Config { limits, audit, .. }: &Config) -> Result<(), Problem> {
    let nonzero = |limit: Option<u64>| limit.filter(|bytes| *bytes > 0);
    let sizes = [
        ("limits.in_flight_bytes_per_user", nonzero(limits.in_flight_bytes_per_user)),
        ("limits.in_flight_bytes_per_address", nonzero(limits.in_flight_bytes_per_address)),
        ("audit.file_bytes", Some(audit.file_bytes)),
    ];
    for (key, bytes) in sizes {
        if let Some(bytes @ ..MIN_ACCESS_BYTES) = bytes {
            return Err(too_low(key, bytes, MIN_ACCESS_BYTES, "32MiB"));
        }
    }
    if !(1..=MAX_KEPT_FILES).contains(&audit.kept_files) {
        let key = "audit.kept_files";
        return Err(Problem::new(key, format!("{key} must be between 1 and {MAX_KEPT_FILES}")));
    }
    Ok(())
}

fn check_sql(config: &Config) -> Result<(), Problem> {
    let Some(sql) = &config.sql else { return Ok(()) };
    let message = match (&config.secret_file, &config.tls) {
        (Some(_), None) => "SQL needs a [tls] section, because its users log in with tokens",
        (None, _) if !sql.address.host.is_loopback() && !config.allow_unauthenticated => {
            "without a secret_file, SQL asks for no password: use a sql.address on loopback"
        }
        _ => return Ok(()),
    };
    Err(Problem::new("sql.address", message))
}

fn check_http(config: &Config) -> Result<(), Problem> {
    if config.http.tls == Some(true) && config.tls.is_none() {
        return Err(Problem::new("http.tls", "http.tls needs the certificate of a [tls] section"));
    }
    let is_exposed = config.metrics_address.as_ref().is_some_and(|it| !it.host.is_loopback());
    if config.http.require_token && is_exposed && config.http_tls().is_none() {
        let message = "http.require_token needs TLS, or tokens would cross the network \
                       unencrypted: use TLS for HTTP, or a metrics_address on loopback";
        return Err(Problem::new("http.require_token", message));
    }
    Ok(())
}

fn check_clock(config: &Config) -> Result<(), Problem> {
    let ClockConfig { source, bound_us, max_offset_us } = config.clock;
    if bound_us > max_offset_us {
        let message = format!(
            "clock.bound_us ({bound_us}) must not be above clock.max_offset_us ({max_offset_us})"
        );
        return Err(Problem::new("clock.bound_us", message));
    }
    let least_us = least_cluster_offset_us(config.peer_round_trip_ms);
    if source == Some(ClockSourceConfig::Cluster) && max_offset_us < least_us {
        let message = format!(
            "clock.max_offset_us ({max_offset_us}) must be at least {least_us} with \
             clock.source = \"cluster\""
        );
        return Err(Problem::new("clock.max_offset_us", message));
    }
    Ok(())
}

fn too_low(key: &str, value: u64, least: u64, example: &str) -> Problem {
    let advice = format!("write it with a unit, such as \"{example}\"");
    Problem::new(key, format!("{key} is {value}, and must be at least {least}: {advice}"))
}

/// Returns the values that pass [`check`] and can't be meant. Release 2 started with
/// them, so a node that has data still does.
pub(super) fn nonsense(config: &Config) -> Vec<Problem> {
    let spill_limit_bytes = config.sql.as_ref().and_then(|sql| sql.spill_limit_bytes);
    let floors = [
        ("memory_limit_bytes", config.memory_limit_bytes, MIN_LIMIT_BYTES, "8GiB"),
        ("log.data_limit_bytes", config.log.data_limit_bytes, MIN_LIMIT_BYTES, "64GiB"),
        ("log.history_limit_bytes", config.log.history_limit_bytes, MIN_LIMIT_BYTES, "1GiB"),
        ("log.checkpoint_bytes", Some(config.log.checkpoint_bytes), MIN_CHECKPOINT_BYTES, "8MiB"),
        ("sql.spill_limit_bytes", spill_limit_bytes, MIN_LIMIT_BYTES, "16GiB"),
        ("max_snapshot_age_s", config.max_snapshot_age_s, 1, "1h"),
        ("clock.max_offset_us", Some(config.clock.max_offset_us), 1, "500ms"),
    ];
    let too_low = floors.into_iter().filter_map(|(key, value, least, example)| {
        Some(too_low(key, value.filter(|value| *value < least)?, least, example))
    });
    let hosts = advertised_hosts(config).filter_map(|(key, host)| {
        let why = match host {
            Host::Ip(ip) if ip.is_unspecified() || ip.is_multicast() => {
                "is no address that others can dial: name the machine here, and set listen.host to \
                 listen on all interfaces"
            }
            Host::Name(name) if name.bytes().all(|byte| byte == b'.' || byte.is_ascii_digit()) => {
                "is neither an IP address nor a host name"
            }
            _ => return None,
        };
        Some(Problem::new(key, format!("{host} {why}")))
    });
    let http = config.metrics_address.iter().map(|address| ("metrics_address", address));
    let sql = config.sql.iter().map(|sql| ("sql.address", &sql.address));
    let listeners = http.chain(sql).map(|(key, address)| Ports {
        key: key.to_owned(),
        name: key.to_owned(),
        host: address.host.clone(),
        ports: u32::from(address.port)..u32::from(address.port) + 1,
        is_of_founder: true,
    });
    // A node that has joined may have the addresses of one that was removed.
    let founders = advertised_ports(config).filter(|ports| ports.is_of_founder);
    let overlap = overlap(founders).or_else(|| overlap(own_ports(config).chain(listeners)));
    too_low.chain(hosts).chain(overlap).collect()
}

fn advertised_hosts(config: &Config) -> impl Iterator<Item = (String, &Host)> {
    config.nodes.iter().enumerate().map(|(at, node)| (format!("nodes.{at}.host"), &node.host))
}

/// The ports that one key takes on a host.
#[derive(Debug)]
struct Ports {
    key: String,
    /// The name of the key in a message.
    name: String,
    host: Host,
    ports: Range<u32>,
    is_of_founder: bool,
}

/// Returns the ports for clients and then those for peers, of each node.
fn advertised_ports(config: &Config) -> impl Iterator<Item = Ports> {
    config.nodes.iter().enumerate().flat_map(|(at, node)| {
        // Only the founders know each other's number of shards.
        let is_known = node.node == config.node || !node.joined && !config.own().joined;
        let shards = if is_known { config.shards } else { 1 };
        [("client_port", node.client_port), ("peer_port", node.peer_port)].map(|(key, first)| {
            Ports {
                key: format!("nodes.{at}.{key}"),
                name: format!("{key} of node {}", node.node.0),
                host: node.host.clone(),
                ports: ports_from(first, shards),
                is_of_founder: !node.joined,
            }
        })
    })
}

/// Returns the ports at which the shards of this node listen.
fn own_ports(config: &Config) -> impl Iterator<Item = Ports> {
    let before = config.nodes.iter().take_while(|node| node.node != config.node).count();
    let listen = &config.listen;
    let set = [("listen.client_port", listen.client_port), ("listen.peer_port", listen.peer_port)];
    advertised_ports(config).skip(2 * before).zip(set).map(|(mut own, (key, first))| {
        if let Some(first) = first {
            (own.key, own.name, own.ports) =
                (key.into(), key.into(), ports_from(first, config.shards));
        }
        Ports { host: config.listen_location().host, ..own }
    })
}

fn ports_from(first: u16, shards: u16) -> Range<u32> {
    u32::from(first)..u32::from(first) + u32::from(shards)
}

/// Returns the first key that takes a port of an earlier one.
fn overlap(all: impl Iterator<Item = Ports>) -> Option<Problem> {
    let all: Vec<_> = all.collect();
    let mut pairs = (0..all.len()).flat_map(|later| (0..later).map(move |at| (at, later)));
    pairs.find_map(|(earlier, later)| {
        let (one, other) = (&all[earlier], &all[later]);
        let port = one.ports.start.max(other.ports.start);
        let is_shared =
            port < one.ports.end.min(other.ports.end) && is_same(&one.host, &other.host);
        is_shared.then(|| {
            let message = format!(
                "{} overlaps {} at port {port}: each shard takes one port from there on, so leave \
                 a distance of {}",
                other.name,
                one.name,
                one.ports.len()
            );
            Problem::new(&other.key, message)
        })
    })
}

/// Returns true if two hosts are known to share their ports.
fn is_same(one: &Host, other: &Host) -> bool {
    let is_localhost = |host: &Host| *host == Host::LOOPBACK || host.to_string() == "localhost";
    one == other
        || one.is_unspecified()
        || other.is_unspecified()
        || (is_localhost(one) && is_localhost(other))
}
