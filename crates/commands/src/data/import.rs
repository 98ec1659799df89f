//! `palisade import`.
//!
//! A file is checked as a whole before its first row is written. One commit runs at a time, in the
//! order of the input. So the last row of a key wins, and after a failure the imported rows are
//! exactly those up to some line.

use std::{
    fs::File,
    io::{IsTerminal, Seek, SeekFrom},
    path::PathBuf,
    time::Duration,
};

use clap::Args;
use palisade::{Client, ClientError, Commit, Rejection};

use super::{
    formats::{options::InputOptions, reader::Reader, record::Record},
    progress::Progress,
    read_ahead::{Batch, ReadAhead},
    sql_table::{DateOrder, Reading, SqlDatabase, SqlTable},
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
    #[command(flatten)]
    sql: SqlDatabase,
    /// How --table reads a date such as 01.12.2024 [default: refuse it if it is ambiguous]
    #[arg(long, value_name = "ORDER", requires = "table")]
    date_order: Option<DateOrder>,
    /// Check the whole input, and open no database
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    database: Database,
    #[command(flatten)]
    output: Output,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let (input, name) = (file_argument::open(&arguments.file)?, input_name(&arguments.file));
    if input.is_terminal() {
        return Err(Failure::Usage(format!("{name} is a terminal: name a file, or use a pipe")));
    }
    let file_bytes = input.metadata().ok().filter(|it| it.is_file()).map(|it| it.len());
    let mut import = Import {
        arguments,
        name,
        progress: Progress::new(file_bytes),
        last_line: 0,
        unknown_line: None,
    };
    let result = import.run(input, file_bytes.is_some());
    import.report(result, if arguments.dry_run { "checked" } else { "imported" }, arguments.output)
}

struct Import<'a> {
    arguments: &'a Arguments,
    /// The input, as messages name it.
    name: String,
    progress: Progress,
    /// The line of the last row that is imported.
    last_line: u64,
    /// The line of the last row of a commit whose outcome is unknown.
    unknown_line: Option<u64>,
}

impl Import<'_> {
    fn run(&mut self, mut input: File, is_file: bool) -> Result<(), Failure> {
        let Arguments { options, dry_run, database, .. } = self.arguments;
        if *dry_run {
            let mut reader = self.open(&input, true)?;
            while let Some(record) = reader.next().map_err(|it| self.invalid(it))? {
                self.count(&[record]);
            }
            return Ok(());
        }
        if is_file {
            let (start, mut reader) =
                (input.stream_position().map_err(failed)?, self.open(&input, true)?);
            while reader.next().map_err(|it| self.invalid(it))?.is_some() {}
            input.seek(SeekFrom::Start(start)).map_err(failed)?;
            self.progress.bar().set_position(0);
        }
        let reader = self.open(&input, !is_file)?;
        interruptible(database.with(Access::Write, async |client| {
            let client = client.with_timeout(database.connection.timeout.unwrap_or(COMMIT_TIMEOUT));
            match &options.table {
                Some(name) => self.insert(&client, name, reader).await,
                None => self.write(&client, reader).await,
            }
        }))
    }

    fn open(&self, input: &File, warns: bool) -> Result<Reader, Failure> {
        let (Arguments { file, options, .. }, bar) = (self.arguments, self.progress.bar().clone());
        let input = Box::new(bar.wrap_read(input.try_clone().map_err(failed)?));
        let warn = move |text: &str| {
            if warns {
                bar.suspend(|| print_error(format_args!("warning: {text}")));
            }
        };
        Reader::open(input, file, options, Box::new(warn)).map_err(|it| self.invalid(it))
    }

    fn invalid(&self, cause: impl std::fmt::Display) -> Failure {
        failed(format!("{}, {cause}", self.name))
    }

    fn count(&mut self, rows: &[Record]) {
        self.last_line = rows.last().map_or(self.last_line, |it| it.line);
        self.progress.add(rows.len(), rows.iter().map(Record::bytes).sum());
    }

    /// No row counts before the commit of all.
    async fn insert(&mut self, client: &Client, name: &str, reader: Reader) -> Result<(), Failure> {
        let mut table = SqlTable::open(client, &self.arguments.sql, name).await?;
        let reading =
            Reading { has_types: reader.is_json(), date_order: self.arguments.date_order };
        let mut input = ReadAhead::start(reader).map_err(failed)?;
        let (mut rows, mut bytes, mut last_line) = (0, 0, 0);
        loop {
            let Batch { records, end } = input.next().await;
            table.insert(&records, reading).await.map_err(|it| self.invalid(it))?;
            for record in records {
                (rows, bytes, last_line) = (rows + 1, bytes + record.bytes(), record.line);
            }
            if let Some(end) = end {
                break end.map_err(|it| self.invalid(it))?;
            }
        }
        self.unknown_line = Some(last_line);
        let committed = table.commit().await;
        self.unknown_line
            .take_if(|_| !committed.as_ref().is_err_and(|it| it.sqlstate() == "40003"));
        committed?;
        self.last_line = last_line;
        self.progress.add(rows, bytes);
        Ok(())
    }

    async fn write(&mut self, client: &Client, reader: Reader) -> Result<(), Failure> {
        let mut input = ReadAhead::start(reader).map_err(failed)?;
        loop {
            let Batch { records, end } = input.next().await;
            self.commit(client, &records).await.map_err(failed)?;
            if let Some(end) = end {
                return end.map_err(|it| self.invalid(it));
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
                    self.count(rows);
                    left = rest;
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
