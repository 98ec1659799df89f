//! `palisade export`. A file gets its name once it is complete, and never replaces another one.

use std::{
    fs::File,
    io::{self, Write},
    ops::ControlFlow,
    path::{Path, PathBuf},
};

use clap::Args;
use palisade::{Client, ClientError, Row, Span, Timestamp};

use super::{
    formats::{csv_writer, format::Format, json::JsonRow, text},
    progress::Progress,
};
use crate::{
    Failure,
    database::{Access, Database},
    failed,
    file_argument::is_stream,
    key_arguments::{Selection, Spelling},
    output::{Output, json_line, print_bytes},
};

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// The file to create, or - for standard output
    #[arg(default_value = "-")]
    file: PathBuf,
    /// Format of the rows [default: by the file's extension, then jsonl]
    #[arg(long)]
    format: Option<Format>,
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
    let Arguments { file, format, selection, spelling, database, output } = arguments;
    let format = format.or_else(|| Format::of_name(&file)).unwrap_or(Format::Jsonl);
    let mut export =
        Export { format, span: selection.span(spelling)?, progress: Progress::new(None) };
    let written = database.with(Access::Read, async |client| match is_stream(&file) {
        true => export.write(client, print_bytes).await,
        false => export.write_file(client, &file).await,
    });
    let Some(at_ts) = written.await? else { return Ok(()) };
    export.progress.bar().finish_and_clear();
    let text = format!("exported {}, as of {at_ts}", export.progress);
    let mut json = export.progress.to_json();
    json["at_ts"] = at_ts.to_string().into();
    if is_stream(&file) {
        output.result_beside_data(text, &json);
        return Ok(());
    }
    output.result(text, &json)
}

struct Export {
    format: Format,
    span: Span,
    progress: Progress,
}

impl Export {
    async fn write_file(
        &mut self,
        client: &Client,
        path: &Path,
    ) -> Result<Option<Timestamp>, Failure> {
        let cannot =
            |error: io::Error| failed(format!("cannot create {}: {error}", path.display()));
        if path.symlink_metadata().is_ok() {
            return Err(cannot(io::Error::other("it exists; remove it, or choose another name")));
        }
        let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
        let directory = File::open(dir).map_err(cannot)?;
        let mut file = tempfile::NamedTempFile::with_suffix_in(".partial", dir).map_err(cannot)?;
        if self.format.delimiter().is_some() {
            // Without a byte order mark, Excel reads the file in a legacy encoding.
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

    /// Writes the rows of one snapshot. Returns its timestamp, or `None` if `write` breaks off.
    async fn write(
        &mut self,
        client: &Client,
        mut write: impl FnMut(&[u8]) -> Result<ControlFlow<()>, Failure>,
    ) -> Result<Option<Timestamp>, Failure> {
        let header = self.format.delimiter().map(csv_writer::header).unwrap_or_default();
        if write(header.as_bytes())?.is_break() {
            return Ok(None);
        }
        let snapshot = client.snapshot();
        let mut scan = snapshot.scan(self.span.bounds()).across_ranges();
        while let Some(page) = scan.next_page().await.map_err(|error| self.explain(&error))? {
            let lines: String = page.iter().map(|row| self.line(row) + "\n").collect();
            if self.progress.bar().suspend(|| write(lines.as_bytes()))?.is_break() {
                return Ok(None);
            }
            let bytes = page.iter().map(|row| row.key.len() + row.value.len()).sum();
            self.progress.add(page.len(), bytes);
        }
        Ok(snapshot.at_ts())
    }

    fn line(&self, Row { key, value, .. }: &Row) -> String {
        match (self.format, self.format.delimiter()) {
            (_, Some(delimiter)) => csv_writer::line(key, value, delimiter),
            (Format::Text, _) => text::line(key, value),
            _ => json_line(&JsonRow::new(key, value, None)),
        }
    }

    fn explain(&self, error: &ClientError) -> Failure {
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
