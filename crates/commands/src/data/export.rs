//! `palisade export`. A file gets its name once it is complete, and never replaces another one.

use std::{
    fs::File,
    io::{self, Write},
    ops::ControlFlow,
    path::{Path, PathBuf},
};

use clap::Args;
use palisade::{Client, ClientError, Row, Span, Timestamp};
use palisade_backup::Dated;

use super::{
    formats::{format::Format, writer::Writer},
    progress::Progress,
    read_time::ReadTime,
    sql_table::{SqlDatabase, SqlTable},
};
use crate::{
    Failure,
    database::{Access, Database},
    escape::escape,
    failed,
    file_argument::is_stream,
    key_arguments::{Selection, Spelling},
    output::{Output, print_bytes, print_error},
    usage,
};

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// The file to create, or - for standard output
    #[arg(default_value = "-")]
    file: PathBuf,
    /// Format of the rows [default: by the file's extension, then jsonl]
    #[arg(long)]
    format: Option<Format>,
    /// Write CSV for a program: cells as they are, which a spreadsheet may convert or run
    #[arg(long)]
    plain: bool,
    /// Write only the values, which must be JSON objects. In CSV, each field is a column
    #[arg(long)]
    whole_rows: bool,
    /// Write the rows of this SQL table, up to 256 MiB
    #[arg(long, value_name = "NAME", conflicts_with_all = ["selection", "at"])]
    table: Option<String>,
    #[command(flatten)]
    sql: SqlDatabase,
    #[command(flatten)]
    time: ReadTime,
    #[command(flatten)]
    selection: Selection,
    #[command(flatten)]
    spelling: Spelling,
    #[command(flatten)]
    database: Database,
    #[command(flatten)]
    output: Output,
}

pub(crate) async fn run(arguments: Arguments) -> Result<(), Failure> {
    let Arguments { file, selection, spelling, database, output, .. } = &arguments;
    let mut export = Export {
        arguments: &arguments,
        writer: arguments.writer()?,
        span: selection.span(*spelling)?,
        progress: Progress::new(None),
    };
    let written = database.with(Access::Read, async |client| match is_stream(file) {
        true => export.write(client, print_bytes).await,
        false => export.write_file(client, file).await,
    });
    let ControlFlow::Continue(at_ts) = written.await? else { return Ok(()) };
    export.progress.bar().finish_and_clear();
    if export.writer.has_marked_cells() {
        print_error(format_args!(
            "warning: cells like =1 have got an apostrophe: --plain omits it"
        ));
    }
    let as_of = at_ts.map(|it| format!(", as of {}", Dated(it))).unwrap_or_default();
    let text = format!("exported {}{as_of}", export.progress);
    let mut json = export.progress.to_json();
    json["at_ts"] = at_ts.map(|it| it.to_string()).into();
    if is_stream(file) {
        output.result_beside_data(text, &json);
        return Ok(());
    }
    output.result(text, &json)
}

impl Arguments {
    fn writer(&self) -> Result<Writer, Failure> {
        let format = self.format.or_else(|| Format::of_name(&self.file)).unwrap_or(Format::Jsonl);
        let has_whole_rows = self.whole_rows || self.table.is_some();
        if has_whole_rows && format == Format::Text {
            return Err(usage("the format text has no columns"));
        }
        if self.format.is_none() && self.file.extension().is_some_and(|it| it == "json") {
            print_error(format_args!(
                "note: this writes JSON lines. --format json-array writes one document"
            ));
        }
        Ok(Writer::new(format, self.plain, has_whole_rows))
    }
}

/// `Break` if the reader has left. Otherwise the timestamp of the rows, which SQL does not tell.
type Written = ControlFlow<(), Option<Timestamp>>;

struct Export<'a> {
    arguments: &'a Arguments,
    writer: Writer,
    span: Span,
    progress: Progress,
}

impl Export<'_> {
    async fn write_file(&mut self, client: &Client, path: &Path) -> Result<Written, Failure> {
        let cannot =
            |error: io::Error| failed(format!("cannot create {}: {error}", path.display()));
        if path.symlink_metadata().is_ok() {
            return Err(cannot(io::Error::other("it exists; remove it, or choose another name")));
        }
        let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
        let directory = File::open(dir).map_err(cannot)?;
        let mut file = tempfile::NamedTempFile::with_suffix_in(".partial", dir).map_err(cannot)?;
        if self.writer.needs_byte_order_mark() {
            file.write_all("\u{feff}".as_bytes()).map_err(cannot)?;
        }
        let append =
            |bytes: &[u8]| file.write_all(bytes).map(ControlFlow::Continue).map_err(cannot);
        let at_ts = self.write(client, append).await?;
        file.as_file().sync_all().map_err(cannot)?;
        file.persist_noclobber(path).map_err(|failure| cannot(failure.error))?;
        directory.sync_all().map_err(cannot)?;
        Ok(at_ts)
    }

    /// Writes the rows of one snapshot.
    async fn write(
        &mut self,
        client: &Client,
        mut write: impl FnMut(&[u8]) -> Result<ControlFlow<()>, Failure>,
    ) -> Result<Written, Failure> {
        let snapshot = self.arguments.time.snapshot(client);
        if let Some(name) = &self.arguments.table {
            let table = SqlTable::open(client, &self.arguments.sql, name).await?;
            table.export(&mut self.writer, &mut self.progress).await?;
        } else {
            let mut scan = snapshot.scan(self.span.bounds()).across_ranges();
            while let Some(page) = scan.next_page().await.map_err(|error| self.explain(&error))? {
                page.iter().try_for_each(|row| self.add(row))?;
                let text = self.writer.take(false);
                if self.progress.bar().suspend(|| write(text.as_bytes()))?.is_break() {
                    return Ok(ControlFlow::Break(()));
                }
                let bytes = page.iter().map(|row| row.key.len() + row.value.len()).sum();
                self.progress.add(page.len(), bytes);
            }
        }
        Ok(write(self.writer.take(true).as_bytes())?.map_continue(|()| snapshot.at_ts()))
    }

    fn add(&mut self, Row { key, value, .. }: &Row) -> Result<(), Failure> {
        let added = if self.arguments.whole_rows {
            let object =
                serde_json::from_slice(value).map_err(|_| "it holds no JSON object".to_owned());
            object.and_then(|it| self.writer.add_object(&it))
        } else {
            self.writer.add_pair(key, value)
        };
        added.map_err(|cause| failed(format!("cannot export the key \"{}\": {cause}", escape(key))))
    }

    fn explain(&self, error: &ClientError) -> Failure {
        if self.arguments.time.at.is_some() && self.progress.rows() == 0 {
            return self.arguments.time.explain(error.clone());
        }
        let cause = match error {
            ClientError::SnapshotTooOld { .. } => {
                "its snapshot has expired. Raise `max_snapshot_age_s` on the nodes, or export \
                 fewer keys with --from and --to"
            }
            other => &other.to_string(),
        };
        failed(format!("the export failed after {}: {cause}", self.progress))
    }
}
