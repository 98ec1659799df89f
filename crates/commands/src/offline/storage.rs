//! `palisade storage`: compacts a database, or inspects or repairs the data of a stopped node.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
};

use clap::{Args, Subcommand};
use comfy_table::{Table, presets::UTF8_FULL_CONDENSED};
use palisade_map::RangeDescriptor;
use palisade_salvage::Directory;
use palisade_shard::{StoredRange, StoredTable, stored_ranges};
use palisade_wire::{NodeId, PeerAddress, ShardId};
use serde_json::{Value, json};

use crate::{
    Failure,
    database::Database,
    escape::escape,
    failed, interruptible,
    offline::{compact, repair},
    output::{Output, print_line},
    security::key::EncryptionKeys,
};

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    command: Command,
    #[command(flatten)]
    output: Output,
    #[command(flatten)]
    keys: EncryptionKeys,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Return the disk space of deleted rows now, in a running cluster or in file:DIRECTORY; exit
    /// status 1 if a node was left out
    Compact(Database),
    /// Print the ranges and tables of a stopped node, without changing them
    Inspect {
        /// The node's data directory
        dir: PathBuf,
        /// Read all tables and compare them with their checksums
        #[arg(long)]
        verify: bool,
        /// Print each table with its keys
        #[arg(long)]
        tables: bool,
    },
    /// Make a stopped, damaged single copy readable. Prints what is lost, and asks first
    Repair(repair::Arguments),
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let keys = arguments.keys.read()?;
    match &arguments.command {
        Command::Compact(_) if !keys.is_empty() => Err(Failure::Usage(
            "this command takes the key of file:DIRECTORY from --storage-key-file".to_owned(),
        )),
        Command::Compact(database) => interruptible(compact::run(database, arguments.output)),
        Command::Inspect { dir, verify, tables } => inspect(
            &Directory::read(dir, &keys).map_err(failed)?,
            *verify,
            *tables,
            arguments.output,
        ),
        Command::Repair(repair) => repair::run(repair, &keys, arguments.output),
    }
}

fn inspect(
    directory: &Directory,
    verify: bool,
    tables: bool,
    output: Output,
) -> Result<(), Failure> {
    let (owner, mut damaged, mut json) = (directory.owner, BTreeSet::new(), Vec::new());
    for (stopped, shard) in directory.shards.iter().zip(0..) {
        let (path, ranges) = (directory.lock.tables_path(shard), read_ranges(directory, shard)?);
        if !output.json {
            print_line(format_args!("node {}, shard {shard}: {}", owner.node, path.display()))?;
            print_line(format_args!("{}", overview(&ranges)))?;
        }
        for range in &ranges {
            let mut listed = Vec::new();
            for table in range.all_tables() {
                let damage = if verify { table.verify(&*stopped.tables).err() } else { None };
                // The halves of a split share tables.
                damaged.extend(damage.map(|_| (shard, table.slot())));
                if tables || damage.is_some() {
                    listed.push((table, damage));
                }
            }
            if output.json {
                json.push(to_json(shard, range, &listed));
            } else {
                listed.iter().try_for_each(|(table, damage)| print_table(range, table, *damage))?;
            }
        }
    }
    let damaged = damaged.len();
    output
        .json_result(&json!({ "node": owner.node, "ranges": json, "damaged_tables": damaged }))?;
    match damaged {
        0 => Ok(()),
        _ => Err(Failure::Failed(format!(
            "{damaged} tables are damaged: the node replaces their rows if other nodes have them. \
             For a single copy, run `palisade storage repair`"
        ))),
    }
}

/// Returns the ranges of a shard. Their sizes include the entries after the checkpoints.
fn read_ranges(directory: &Directory, number: u16) -> Result<Vec<StoredRange>, Failure> {
    let shard = &directory.shards[usize::from(number)];
    if let Some(flaw) = &shard.flaw {
        return Err(failed(flaw));
    }
    let mut ranges = stored_ranges(shard.log.recovered()).map_err(failed)?;
    let Some(first) = directory.first_map().map_err(failed)? else { return Ok(ranges) };
    let at = PeerAddress { node: NodeId(directory.owner.node), shard: ShardId(number) };
    let describe = |(range, bounds)| (range, RangeDescriptor::of_pending_child(range, bounds, at));
    let children: BTreeMap<_, _> = shard.log.children().map(describe).collect();
    for stored in &mut ranges {
        if let Some(descriptor) = first.get(stored.range).or(children.get(&stored.range)) {
            let range = directory.range(descriptor, &first).map_err(failed)?;
            (stored.data_bytes, stored.changed_bytes) = range.sizes();
        }
    }
    Ok(ranges)
}

/// Describes a range, and some of its tables with their damage.
fn to_json(shard: u16, range: &StoredRange, listed: &[(&StoredTable, Option<&str>)]) -> Value {
    let bytes = |tables: &[StoredTable]| tables.iter().map(StoredTable::bytes).sum::<u64>();
    let listed = listed.iter().map(|(table, damage)| {
        let [first, last] = table.keys();
        json!({
            "slot": table.slot(),
            "bytes": table.bytes(),
            "index_bytes": table.index_bytes(),
            "first_key": escape(first),
            "last_key": escape(last),
            "damage": damage,
        })
    });
    json!({
        "shard": shard,
        "range": range.range,
        "data_bytes": range.data_bytes,
        "tables": range.tables.len(),
        "runs": range.runs,
        "table_bytes": bytes(&range.tables),
        "changed_bytes": range.changed_bytes,
        "history_bytes": bytes(&range.history_tables),
        "checkpoint_bytes": range.record_bytes,
        "checkpoint_index": range.checkpoint_index,
        "entries": range.entries,
        "listed_tables": listed.collect::<Value>(),
    })
}

fn overview(ranges: &[StoredRange]) -> Table {
    let mut printed = Table::new();
    printed.load_style(UTF8_FULL_CONDENSED);
    printed.set_header([
        "range",
        "data",
        "tables",
        "runs",
        "in tables",
        "not in tables",
        "history",
        "checkpoint",
        "at entry",
        "entries after",
    ]);
    for stored in ranges {
        printed.add_row([
            stored.range.to_string(),
            size(stored.data_bytes),
            stored.tables.len().to_string(),
            stored.runs.to_string(),
            size(stored.tables.iter().map(StoredTable::bytes).sum()),
            size(stored.changed_bytes),
            size(stored.history_tables.iter().map(StoredTable::bytes).sum()),
            size(stored.record_bytes),
            stored.checkpoint_index.to_string(),
            stored.entries.to_string(),
        ]);
    }
    printed
}

fn print_table(
    range: &StoredRange,
    table: &StoredTable,
    damage: Option<&str>,
) -> Result<(), Failure> {
    let [first, last] = table.keys().map(|key| key.escape_ascii().to_string());
    let damage = damage.map(|what| format!(", damaged: {what}")).unwrap_or_default();
    print_line(format_args!(
        "{}  slot {}  {} bytes  {} of them index  \"{first}\" to \"{last}\"{damage}",
        range.range,
        table.slot(),
        table.bytes(),
        table.index_bytes()
    ))
}

fn size(bytes: u64) -> String {
    format!("{} KiB", bytes.div_ceil(1024))
}
