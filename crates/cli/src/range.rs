//! `palisade range`.

use clap::{Args, Subcommand, ValueEnum};
use comfy_table::{Table, presets::UTF8_FULL_CONDENSED};
use palisade_client::{Generation, Mode, NodeId, PeerAddress, RangeId};
use palisade_control::RangeDescriptor;

use crate::{
    Failure,
    connection::Connection,
    failed, ids,
    mode_switch::set_mode,
    moves::move_replica,
    output::{Output, print_line},
    transfer::transfer,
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
    /// List the ranges, and where their replicas are
    List {
        #[command(flatten)]
        connection: Connection,
    },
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

#[derive(Clone, Copy, Debug, ValueEnum)]
enum ModeArgument {
    Raft,
    Chain,
}

pub(crate) async fn run(arguments: Arguments) -> Result<(), Failure> {
    let output = arguments.output;
    match arguments.command {
        Command::List { connection } => list(&connection, output.json).await,
        Command::Move { range, from, to, connection } => {
            let client = connection.open().await?;
            move_replica(&client, RangeId(range), NodeId(from), NodeId(to), output).await
        }
        Command::SetMode { range, mode, connection } => {
            let mode = match mode {
                ModeArgument::Raft => Mode::Raft,
                ModeArgument::Chain => Mode::Chain,
            };
            set_mode(&connection.open().await?, RangeId(range), mode, output).await
        }
        Command::Transfer { range, to, connection } => {
            transfer(&connection.open().await?, RangeId(range), NodeId(to), output).await
        }
    }
}

async fn list(connection: &Connection, json: bool) -> Result<(), Failure> {
    let topology = connection.open().await?.internal().fetch_topology().await.map_err(failed)?;
    if json {
        let json = serde_json::to_string_pretty(topology.ranges.ranges());
        return print_line(format_args!("{}", json.expect("a range always encodes")));
    }
    let mut table = Table::new();
    table.load_style(UTF8_FULL_CONDENSED);
    table.set_header(["range", "from", "mode", "epoch", "replicas", "state"]);
    for range in topology.ranges.ranges() {
        table.add_row([
            range.range.to_string(),
            range.start.escape_ascii().to_string(),
            range.mode.to_string(),
            Generation::number_of(range.epoch).to_string(),
            addresses(&range.members),
            state(range),
        ]);
    }
    print_line(format_args!("{table}"))
}

/// Describes what is still to be done until the replicas are where they should be.
fn state(range: &RangeDescriptor) -> String {
    let wanted = &range.placement.replicas;
    if !range.is_in_place() {
        format!("moving to {}", addresses(wanted))
    } else if range.is_tail_new {
        "the tail is catching up".to_owned()
    } else if wanted.iter().any(|at| !range.members.contains(at)) {
        "a replica is missing".to_owned()
    } else {
        "in place".to_owned()
    }
}

fn addresses(list: &[PeerAddress]) -> String {
    list.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
}
