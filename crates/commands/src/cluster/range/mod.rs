//! `palisade range`.

pub(crate) mod changes;
pub(crate) mod list;
pub(crate) mod mode_switch;
pub(crate) mod replicas;
pub(crate) mod transfer;

use std::ffi::OsString;

use clap::{Args, Subcommand, ValueEnum};
use palisade_client::{NodeId, RangeId, ShardId};

use crate::{
    Failure,
    cluster::moves::move_replica,
    connection::Connection,
    ids,
    key_arguments::{Selection, Spelling},
    modes::ModeArgument,
    output::Output,
};
use changes::{merge, set_automatic, set_head, set_shard, set_span_mode, split};
use list::list;
use mode_switch::set_mode;
use transfer::transfer;

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    command: Command,
    #[command(flatten)]
    output: Output,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List the ranges with their keys, sizes, load and replicas, and the latest changes
    List {
        #[command(flatten)]
        connection: Connection,
    },
    /// Split a range, while it serves. No automatic merge undoes that
    Split {
        /// The first key of the upper part
        key: OsString,
        #[command(flatten)]
        spelling: Spelling,
        #[command(flatten)]
        connection: Connection,
    },
    /// Merge the range that begins at a key with the one before it, on the nodes of that one
    Merge {
        /// The first key of the upper range
        key: OsString,
        #[command(flatten)]
        spelling: Spelling,
        #[command(flatten)]
        connection: Connection,
    },
    /// Switch automatic splits, merges and moves by load on or off
    Auto {
        /// Without it, print the present state
        state: Option<Switch>,
        #[command(flatten)]
        connection: Connection,
    },
    /// Set the replicas per range of the cluster or of a span of keys, while they serve
    Replicas(replicas::Arguments),
    /// Move a replica to another node, while the range serves
    Move {
        /// Number of the range
        #[arg(value_parser = ids::range)]
        range: u32,
        /// Node that holds the replica
        #[arg(long, value_name = "NODE", value_parser = ids::node_of_replica)]
        from: u16,
        /// Node that shall hold it
        #[arg(long, value_name = "NODE", value_parser = ids::node_of_replica)]
        to: u16,
        #[command(flatten)]
        connection: Connection,
    },
    /// Change the replication mode of a range. It stops for some milliseconds
    SetMode {
        /// Number of the range
        #[arg(value_parser = ids::range)]
        range: u32,
        /// The new mode
        mode: ModeArgument,
        #[command(flatten)]
        connection: Connection,
    },
    /// Set the replication mode of a span of keys. Ranges are split at its bounds
    #[command(mut_group("selection", |group| group.required(true)))]
    SetSpanMode {
        /// The new mode
        mode: ModeArgument,
        #[command(flatten)]
        selection: Selection,
        #[command(flatten)]
        spelling: Spelling,
        #[command(flatten)]
        connection: Connection,
    },
    /// Move a range to another shard of its nodes, while it serves. It gets a new number
    SetShard {
        /// Number of the range
        #[arg(value_parser = ids::range)]
        range: u32,
        /// Number of the shard, from 0
        shard: u16,
        #[command(flatten)]
        connection: Connection,
    },
    /// Make another member of a chain its head (uneven heads spread again, even with `auto off`)
    SetHead {
        /// Number of the range
        #[arg(value_parser = ids::range)]
        range: u32,
        /// Node of the next head
        #[arg(value_parser = ids::node_of_replica)]
        node: u16,
        #[command(flatten)]
        connection: Connection,
    },
    /// Make another replica of a Raft range its leader
    Transfer {
        /// Number of the range
        #[arg(value_parser = ids::range)]
        range: u32,
        /// Node of the next leader
        #[arg(long, value_name = "NODE", value_parser = ids::node_of_replica)]
        to: u16,
        #[command(flatten)]
        connection: Connection,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Switch {
    On,
    Off,
}

pub(crate) async fn run(arguments: Arguments) -> Result<(), Failure> {
    let output = arguments.output;
    match arguments.command {
        Command::List { connection } => list(&connection.open().await?, output).await,
        Command::Split { key, spelling, connection } => {
            let key = spelling.key(&key)?;
            split(&connection.open().await?, key, output).await
        }
        Command::Merge { key, spelling, connection } => {
            let key = spelling.key(&key)?;
            merge(&connection.open().await?, key, output).await
        }
        Command::Auto { state, connection } => {
            let is_on = state.map(|state| state == Switch::On);
            set_automatic(&connection.open().await?, is_on, output).await
        }
        Command::Replicas(arguments) => replicas::run(arguments, output).await,
        Command::Move { range, from, to, connection } => {
            let client = connection.open().await?;
            move_replica(&client, RangeId(range), NodeId(from), NodeId(to), output).await
        }
        Command::SetMode { range, mode, connection } => {
            set_mode(&connection.open().await?, RangeId(range), mode.into(), output).await
        }
        Command::SetSpanMode { mode, selection, spelling, connection } => {
            let span = selection.span(spelling)?;
            set_span_mode(&connection.open().await?, span, mode.into(), output).await
        }
        Command::SetShard { range, shard, connection } => {
            set_shard(&connection.open().await?, RangeId(range), ShardId(shard), output).await
        }
        Command::SetHead { range, node, connection } => {
            set_head(&connection.open().await?, RangeId(range), NodeId(node), output).await
        }
        Command::Transfer { range, to, connection } => {
            transfer(&connection.open().await?, RangeId(range), NodeId(to), output).await
        }
    }
}
