//! `palisade node`.

use clap::{Args, Subcommand, value_parser};
use palisade_client::{Client, NodeId};
use palisade_map::{Host, MAX_SHARDS, NodeLocation};
use serde_json::json;

use crate::{
    Failure,
    cluster::{
        join::invite,
        membership::{drain, mark, record_location, remove, set_zone, wait_until_admitted},
        node_list,
        upgrade::Versions,
    },
    connection::Connection,
    ids,
    output::Output,
};

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    command: Command,
    #[command(flatten)]
    output: Output,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List the nodes, with their addresses and the number of their replicas
    List {
        #[command(flatten)]
        connection: Connection,
    },
    /// Print a token with which one new node runs `palisade join`. Needs the admin key
    Token(invite::Arguments),
    /// Make the token of a node that has not joined useless
    RevokeToken {
        /// Number of the node
        #[arg(value_parser = ids::node)]
        node: u16,
        #[command(flatten)]
        connection: Connection,
    },
    /// Add a node whose configuration you have written, or change its addresses
    Add {
        /// Number of the node. No node may have had it before
        #[arg(value_parser = ids::node)]
        node: u16,
        /// Host name or IP address of the node
        #[arg(long)]
        host: Host,
        /// Its `client_port`
        #[arg(long)]
        client_port: u16,
        /// Its `peer_port`
        #[arg(long)]
        peer_port: u16,
        /// Its `shards`, if they differ from those of the cluster's first nodes
        #[arg(long, value_parser = value_parser!(u16).range(1..=i64::from(MAX_SHARDS)))]
        shards: Option<u16>,
        /// Name of its zone: see `palisade node zone`
        #[arg(long)]
        zone: Option<String>,
        #[command(flatten)]
        connection: Connection,
    },
    /// Move all replicas of a node to the others, and keep it free of them
    Drain {
        /// Number of the node
        #[arg(value_parser = ids::node)]
        node: u16,
        #[command(flatten)]
        connection: Connection,
    },
    /// Remove a drained node from the cluster permanently
    Remove {
        /// Number of the node
        #[arg(value_parser = ids::node)]
        node: u16,
        #[command(flatten)]
        connection: Connection,
    },
    /// Name the zone of a node; the replicas of each range spread over the zones
    Zone {
        /// Number of the node
        #[arg(value_parser = ids::node)]
        node: u16,
        /// Name of the zone, at most 64 bytes. Nodes without a name count as one zone
        #[arg(default_value = "")]
        zone: String,
        #[command(flatten)]
        connection: Connection,
    },
    /// Let a drained node hold replicas again
    Undrain {
        /// Number of the node
        #[arg(value_parser = ids::node)]
        node: u16,
        #[command(flatten)]
        connection: Connection,
    },
}

pub(crate) async fn run(arguments: Arguments) -> Result<(), Failure> {
    let output = arguments.output;
    match arguments.command {
        Command::List { connection } => list(&connection.open().await?, output).await,
        Command::Token(arguments) => invite::run(&arguments, output).await,
        Command::RevokeToken { node, connection } => {
            invite::revoke(&connection.open().await?, NodeId(node), output).await
        }
        Command::Add { node, host, client_port, peer_port, shards, zone, connection } => {
            let (node, client) = (NodeId(node), connection.open().await?);
            let location = NodeLocation { host, client_port, peer_port, size: None };
            record_location(&client, node, location, shards).await?;
            if let Some(zone) = zone {
                set_zone(&client, node, zone).await?;
            }
            wait_until_admitted(&client, node, output).await
        }
        Command::Drain { node, connection } => {
            drain(&connection.open().await?, NodeId(node), output).await
        }
        Command::Remove { node, connection } => {
            remove(&connection.open().await?, NodeId(node), output).await
        }
        Command::Zone { node, zone, connection } => {
            set_zone(&connection.open().await?, NodeId(node), zone.clone()).await?;
            output.json_result(&json!({ "node": node, "zone": zone }))
        }
        Command::Undrain { node, connection } => {
            mark(&connection.open().await?, NodeId(node), false).await?;
            output.json_result(&json!({ "node": node, "drained": false }))
        }
    }
}

async fn list(client: &Client, output: Output) -> Result<(), Failure> {
    let (topology, nodes) = client.internal().cluster_status().await?;
    let nodes = node_list::list(&topology, &nodes, &Versions::ask(&topology, client).await);
    output.result(node_list::table(&nodes), &nodes)
}
