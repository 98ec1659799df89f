//! `palisade storage`: inspects the data of a stopped node.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use comfy_table::{Table, presets::UTF8_FULL_CONDENSED};
use palisade_shard::{Replayed, StoredRange, StoredTable, TABLE_BYTES, stored_ranges};
use palisade_wal::{
    DataDir, RecordDecryptor, SlotLayout, TableFile, TableReader, WalError, inspect,
};

use crate::{Failure, failed, key::EncryptionKeys, output::print_line};

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    command: Command,
    #[command(flatten)]
    keys: EncryptionKeys,
}

#[derive(Debug, Subcommand)]
enum Command {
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
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let Command::Inspect { dir, verify, tables } = &arguments.command;
    let (data_dir, owner) = DataDir::existing(dir, &arguments.keys.read()?).map_err(failed)?;
    let mut damaged = 0;
    for shard in 0..owner.shards {
        let path = data_dir.tables_path(shard);
        let layout = SlotLayout::new(TABLE_BYTES, shard, data_dir.cipher());
        let file = TableFile::<()>::open(path.clone(), layout, u64::MAX, || {});
        let reader = file.map_err(failed)?.blocking_reader();
        let ranges = read_ranges(&data_dir, shard)?;
        print_line(format_args!("node {}, shard {shard}: {}", owner.node, path.display()))?;
        print_line(format_args!("{}", overview(&ranges)))?;
        for range in &ranges {
            for table in range.tables.iter().chain(&range.history_tables) {
                let found = if *verify { check(table, &reader) } else { Ok(()) };
                damaged += usize::from(found.is_err());
                if *tables || found.is_err() {
                    print_table(range, table, found.err())?;
                }
            }
        }
    }
    match damaged {
        0 => Ok(()),
        _ => Err(Failure::Failed(format!(
            "{damaged} tables are damaged: the node replaces their rows if other nodes have them"
        ))),
    }
}

fn read_ranges(data_dir: &DataDir, shard: u16) -> Result<Vec<StoredRange>, Failure> {
    let mut decryptor = RecordDecryptor::new(data_dir.cipher(), shard);
    let (mut replayed, mut refused) = (Replayed::default(), None);
    let inspected = inspect(&data_dir.log_dir(shard), |path, found| {
        match decryptor.decrypt(found.record, found.position) {
            Some(record) => replayed.visit(record),
            None => {
                refused = Some(WalError::NotAuthentic { path: path.into(), offset: found.offset });
            }
        }
    });
    inspected.map_err(failed)?.end.and(refused.map_or(Ok(()), Err)).map_err(failed)?;
    stored_ranges(replayed.finish().map_err(failed)?).map_err(failed)
}

fn check(table: &StoredTable, reader: &TableReader) -> Result<(), &'static str> {
    table.verify(|slot, part| reader.read(slot, part).ok())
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
