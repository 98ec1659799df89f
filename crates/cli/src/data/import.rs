//! `palisade import`.
//!
//! One commit runs at a time, in the order of the input. So the last row of a key wins, and after a
//! failure the imported rows are exactly those up to some line.

use std::{io::IsTerminal, path::PathBuf, time::Duration};

use clap::Args;
use palisade::{Client, ClientError, Commit, Rejection};

use super::{
    formats::{options::InputOptions, reader::Reader, record::Record},
    progress::Progress,
    read_ahead::{Batch, ReadAhead},
};
use crate::{
    Failure,
    database::{Access, Database},
    failed,
    file_argument::{self, input_name},
    interruptible,
    output::{Output, print_error},
};

/// Time limit of a commit. It outlasts a failover or a write stall.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// The file, or - for standard input
    #[arg(default_value = "-")]
    file: PathBuf,
    #[command(flatten)]
    options: InputOptions,
    /// Check the whole input, and open no database
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    database: Database,
    #[command(flatten)]
    output: Output,
}

pub(crate) fn run(arguments: Arguments) -> Result<(), Failure> {
    let Arguments { file, options, dry_run, database, output } = arguments;
    let (input, name) = (file_argument::open(&file)?, input_name(&file));
    if input.is_terminal() {
        return Err(Failure::Usage(format!("{name} is a terminal: name a file, or use a pipe")));
    }
    let input_bytes = input.metadata().ok().filter(|it| it.is_file()).map(|it| it.len());
    let progress = Progress::new(input_bytes);
    let bar = progress.bar().clone();
    let warn = move |text: &str| bar.suspend(|| print_error(format_args!("warning: {text}")));
    let input = Box::new(progress.bar().wrap_read(input));
    let reader = Reader::open(input, &file, &options, Box::new(warn));
    let mut import = Import { name, progress, last_line: 0, unknown_line: None };
    let result = match reader {
        Err(error) => Err(failed(format!("{}, {error}", import.name))),
        Ok(reader) if dry_run => import.check(reader),
        Ok(reader) => interruptible(database.with(Access::Write, async |client| {
            import.write(&client.with_timeout(COMMIT_TIMEOUT), reader).await
        })),
    };
    import.report(result, if dry_run { "checked" } else { "imported" }, output)
}

struct Import {
    /// The input, as messages name it.
    name: String,
    progress: Progress,
    /// The line of the last row that is imported.
    last_line: u64,
    /// The line of the last row of a commit whose outcome is unknown.
    unknown_line: Option<u64>,
}

impl Import {
    fn check(&mut self, mut reader: Reader) -> Result<(), Failure> {
        let invalid = |error| failed(format!("{}, {error}", self.name));
        while let Some(record) = reader.next().map_err(invalid)? {
            self.last_line = record.line;
            self.progress.add(1, record.bytes());
        }
        Ok(())
    }

    async fn write(&mut self, client: &Client, reader: Reader) -> Result<(), Failure> {
        let mut input = ReadAhead::start(reader).map_err(failed)?;
        loop {
            let Batch { records, end } = input.next().await;
            self.commit(client, &records).await.map_err(failed)?;
            if let Some(end) = end {
                return end.map_err(|error| failed(format!("{}, {error}", self.name)));
            }
        }
    }

    async fn commit(&mut self, client: &Client, mut left: &[Record]) -> Result<(), ClientError> {
        let mut max_rows = left.len();
        while let (rows @ [.., last], rest) = left.split_at(max_rows.min(left.len())) {
            let put = |commit: Commit, row: &Record| commit.put(row.key.clone(), row.value.clone());
            // Ctrl-C drops this future while the commit is in flight.
            self.unknown_line = Some(last.line);
            let result = client.commit(rows.iter().fold(Commit::new(), put)).await;
            if !result.as_ref().is_err_and(ClientError::is_outcome_unknown) {
                self.unknown_line = None;
            }
            match result {
                Ok(_) => {
                    (self.last_line, left) = (last.line, rest);
                    self.progress.add(rows.len(), rows.iter().map(Record::bytes).sum());
                }
                // The rows lie in too many ranges.
                Err(ClientError::Rejected(Rejection::CommitSize { .. })) if rows.len() > 1 => {
                    max_rows = rows.len() / 2;
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Prints how far the import came, and passes its result on.
    fn report(
        self,
        result: Result<(), Failure>,
        verb: &str,
        output: Output,
    ) -> Result<(), Failure> {
        let Self { progress, last_line, unknown_line, .. } = self;
        progress.bar().finish_and_clear();
        let mut json = progress.to_json();
        json["complete"] = result.is_ok().into();
        json["last_line"] = last_line.into();
        json["unknown_up_to_line"] = unknown_line.into();
        if result.is_ok() {
            return output.result(format_args!("{verb} {progress}"), &json);
        }
        match progress.rows() {
            0 => print_error(format_args!("{verb} no rows")),
            _ => print_error(format_args!("{verb} {progress}, up to line {last_line}")),
        }
        if let Some(line) = unknown_line {
            print_error(format_args!("the next rows, up to line {line}, may have been imported"));
        }
        result.and(output.json_result(&json))
    }
}
