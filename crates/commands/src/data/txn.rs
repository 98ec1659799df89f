//! `palisade txn`. It reads all of its input first, so that it holds no lock while a person types.

use std::io::{self, IsTerminal, Read};

use clap::Args;
use palisade::{Bytes, Client, Expected, MAX_TRANSACTION_BYTES, Transaction};
use serde_json::json;

use super::{
    condition::unmet,
    formats::{json::JsonRow, text},
    increment::counter,
};
use crate::{
    Failure,
    database::{Access, Database},
    decoding::Utf8Reader,
    escape::{escape, unescape},
    failed, interruptible,
    key_arguments::{Spelling, check_key, check_value},
    output::{Output, print_error},
    usage,
};

const STEPS: &str = "Each line is one of these, with the quotes and comments of a shell:
  if-absent KEY
  if-value KEY VALUE
  get KEY
  put KEY VALUE
  delete KEY
  increment KEY [NUMBER [MIN]]";

#[derive(Debug, Args)]
#[command(after_help = STEPS)]
pub(crate) struct Arguments {
    #[command(flatten)]
    spelling: Spelling,
    #[command(flatten)]
    database: Database,
    #[command(flatten)]
    output: Output,
}

/// What a line does with its key.
enum Step {
    Expect(Option<Bytes>),
    Get,
    Put(Bytes),
    Delete,
    Increment { number: i64, min: i64 },
}

/// The keys and values that are printed.
type Results = Vec<(Bytes, Option<Bytes>)>;

pub(crate) fn run(Arguments { spelling, database, output }: &Arguments) -> Result<(), Failure> {
    let steps = read_steps(*spelling)?;
    let adds_rows = steps.iter().any(|it| matches!(it.1, Step::Put(_) | Step::Increment { .. }));
    let transact = async |client: &Client| {
        let (results, committed) =
            client.transact_committed(async |tx| execute(tx, &steps).await).await?;
        let (mut lines, mut rows) = (String::new(), Vec::new());
        for (key, value) in &results {
            lines += &(value.as_ref().map_or_else(|| escape(key), |it| text::line(key, it)) + "\n");
            rows.push(
                value
                    .as_ref()
                    .map_or_else(|| JsonRow::of_key(key), |it| JsonRow::new(key, it, None)),
            );
        }
        let commit_ts = committed.map(|it| it.commit_ts.to_string());
        output.result(lines + "OK", &json!({ "results": rows, "commit_ts": commit_ts }))
    };
    interruptible(database.with(if adds_rows { Access::Write } else { Access::Delete }, transact))
}

fn read_steps(spelling: Spelling) -> Result<Vec<(Bytes, Step)>, Failure> {
    if io::stdin().is_terminal() {
        print_error(format_args!("{STEPS}\nCommit with Ctrl-D:"));
    }
    let read = |input: Utf8Reader<_>| io::read_to_string(input.take(MAX_TRANSACTION_BYTES as u64));
    let script = Utf8Reader::new(io::stdin(), None).and_then(read);
    let script = script.map_err(|error| usage(format!("cannot read standard input: {error}")))?;
    if script.len() == MAX_TRANSACTION_BYTES {
        return Err(usage(format!("a transaction must be below {} MiB", script.len() >> 20)));
    }
    let mut steps = Vec::new();
    for (line, number) in script.lines().flat_map(|it| it.split('\r')).zip(1..) {
        steps.extend(
            parse(line, spelling).map_err(|cause| usage(format!("line {number}: {cause}")))?,
        );
    }
    if steps.is_empty() {
        Err(usage(format!("standard input is empty. {STEPS}")))
    } else {
        Ok(steps)
    }
}

fn parse(line: &str, spelling: Spelling) -> Result<Option<(Bytes, Step)>, String> {
    let words = shlex::split(line).ok_or("a quote is not closed")?;
    let (verb, key, operands) = match &words[..] {
        [] => return Ok(None),
        [_] => return Err(format!("it has no key. {STEPS}")),
        [verb, key, operands @ ..] => (verb.to_lowercase(), key, operands),
    };
    let bytes = |word: &str| {
        let bytes = if spelling.escaped { unescape(word.as_bytes())? } else { word.into() };
        check_value(&bytes).map(|()| Bytes::from(bytes))
    };
    let integer = |at: usize, default| {
        let parsed = operands.get(at).map_or(Ok(default), |it| it.parse());
        parsed.map_err(|_| format!("{:?} is no integer of 64 bits", operands[at]))
    };
    let step = match (&*verb, operands) {
        ("if-absent", []) => Step::Expect(None),
        ("if-value", [value]) => Step::Expect(Some(bytes(value)?)),
        ("get", []) => Step::Get,
        ("put", [value]) => Step::Put(bytes(value)?),
        ("delete" | "del", []) => Step::Delete,
        ("increment", [] | [_] | [_, _]) => {
            Step::Increment { number: integer(0, 1)?, min: integer(1, i64::MIN)? }
        }
        _ => return Err(format!("{verb:?} with {} operands is unknown. {STEPS}", words.len() - 1)),
    };
    let key = bytes(key)?;
    check_key(&key).map(|()| Some((key, step)))
}

async fn execute(tx: &mut Transaction, steps: &[(Bytes, Step)]) -> Result<Results, Failure> {
    let mut results = Vec::new();
    for (key, step) in steps {
        match step {
            Step::Expect(value) if tx.get(key).await? == *value => {}
            Step::Expect(value) => {
                return Err(unmet(key, &value.clone().map_or(Expected::Absent, Expected::Value)));
            }
            Step::Get => results.push((key.clone(), tx.get(key).await?)),
            Step::Put(value) => tx.put(key, value)?,
            Step::Delete => tx.delete(key)?,
            Step::Increment { number, min } => {
                let before = tx.get_for_update(key).await?.map_or(Ok(0), |it| counter(key, &it))?;
                let would = |effect| format!("the counter \"{}\" would {effect}", escape(key));
                let sum = before.checked_add(*number).ok_or_else(|| failed(would("overflow")))?;
                if sum < *min {
                    return Err(Failure::Unmet(would("fall below its minimum")));
                }
                tx.add(key, *number)?;
                results.push((key.clone(), Some(sum.to_string().into())));
            }
        }
    }
    Ok(results)
}
