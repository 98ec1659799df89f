//! Answers against those of PostgreSQL: rows, columns, command tags and SQLSTATE codes.

use std::{
    collections::BTreeSet,
    env, fs,
    ops::Range,
    path::{Path, PathBuf},
};

use crate::{
    generator::statements,
    query_generator,
    support::{ANY_ORDER, Wire, server},
    type_generator,
};

const SAMPLE_SEEDS: Range<u64> = 0..12;
const NOT_SUPPORTED: &str = "0A000";
const MAX_COMPARED_BYTES: usize = 1 << 20;

const CANCELED: &str = "57014";

pub(crate) fn data(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/sql/answers").join(name)
}

pub(crate) fn postgres() -> u16 {
    env::var("PALISADE_POSTGRES").expect("the port of PostgreSQL").parse().unwrap()
}

/// In a transcript, each statement has one line, and its answer is the indented line below it.
fn transcript(port: u16, name: &str) -> String {
    let mut wire = Wire::fresh(port, name);
    let answered = |line: &str| {
        if line.is_empty() || line.starts_with("--") {
            format!("{line}\n")
        } else {
            format!("{line}\n    {}\n", wire.answer(line))
        }
    };
    fs::read_to_string(data(name).with_extension("txt"))
        .unwrap()
        .lines()
        .filter(|line| !line.starts_with("    "))
        .map(answered)
        .collect()
}

/// Returns the statements of all generators.
pub(crate) fn generated(seed: u64) -> Vec<String> {
    let (tables, queries) = (query_generator::tables(seed, true), query_generator::queries(seed));
    [statements(seed), type_generator::statements(seed), tables, queries].concat()
}

/// Returns a line with the checksums of the answers for each seed.
fn sample(port: u16) -> String {
    let line = |seed| {
        let mut wire = Wire::fresh(port, "sample");
        String::from_iter(generated(seed).iter().map(|it| {
            format!("{:04x}", crc32fast::hash(without_modifiers(&wire.answer(it)).as_bytes()) >> 16)
        })) + "\n"
    };
    SAMPLE_SEEDS.map(line).collect()
}

const TRANSCRIPTS: &[&str] = &[
    "sessions",
    "values",
    "arguments",
    "queries",
    "writes",
    "objects",
    "json",
    "windows",
    "foreign_keys",
    "alterations",
    "records",
    "indexes",
    "catalogs",
    "settings",
    "copy",
    "extensions",
    "json_rows",
    "patterns",
    "functions",
    "dates",
    "templates",
    "syntax",
    "statements",
    "arrays",
    "numbers",
    "networks",
    "bits",
    "zoned_times",
    "unicode",
    "domains",
    "collations",
    "composites",
    "deferrable_keys",
    "storage",
    "refusals",
    "percentiles",
    "increments",
];

#[test]
fn transcripts_have_the_recorded_answers() {
    let (port, mut differences) = (server(), Vec::new());
    for name in TRANSCRIPTS {
        let (own, recorded) =
            (transcript(port, name), fs::read_to_string(data(name).with_extension("txt")).unwrap());
        let pairs = own.lines().zip(own.lines().zip(recorded.lines()).skip(1));
        differences.extend(
            pairs
                .filter(|(_, (a, b))| a != b)
                .map(|(query, (own, recorded))| format!("{query}\n  is{own}\n  not{recorded}")),
        );
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

#[test]
fn generated_statements_have_the_recorded_answers() {
    assert!(
        sample(server()) == fs::read_to_string(data("sample.txt")).unwrap(),
        "compare them with PostgreSQL"
    );
}

/// Returns what a server states about each type, cast, function and operator that Palisade has.
fn signatures(port: u16) -> String {
    const CATALOGS: [(&str, &str, &str); 4] = [
        ("pg_type", "oid", "typname, typlen, typtype, typcategory, typelem, typinput, typsend"),
        ("pg_cast", "castsource::int8 << 32 | casttarget::int8", "castfunc, castcontext"),
        ("pg_operator", "oid", "oprname, oprleft, oprright, oprresult, oprcode::oid"),
        (
            "pg_proc",
            "oid",
            "proname, proargtypes, prorettype, prokind, proretset, provariadic, pronargdefaults, \
             proargnames",
        ),
    ];
    let (mut own, mut asked) = (Wire::fresh(server(), "own"), Wire::fresh(port, "signatures"));
    let rows = CATALOGS.map(|(table, key, columns)| {
        let keys = own.ask(&format!(
            "SELECT string_agg(({key})::text, ',') FROM {table} WHERE oid < 10000 OR {}",
            table == "pg_cast"
        ));
        let query = format!("SELECT {key}, {columns} FROM {table} WHERE {key} IN ({keys})");
        asked.answer(&format!("{query} ORDER BY 1")).replace(" ; ", "\n") + "\n"
    });
    rows.concat()
}

#[test]
fn catalogs_have_the_oids_and_signatures_of_postgresql() {
    let (own, recorded) =
        (signatures(server()), fs::read_to_string(data("signatures.txt")).unwrap());
    let (own, recorded) = (BTreeSet::from_iter(own.lines()), BTreeSet::from_iter(recorded.lines()));
    let differences = Vec::from_iter(own.symmetric_difference(&recorded));
    assert!(differences.is_empty() && own.len() > 1000, "{differences:#?}");
}

#[test]
fn each_table_and_view_of_the_system_can_be_read() {
    let mut wire = Wire::fresh(server(), "system");
    wire.ask(
        "CREATE TABLE t (a serial PRIMARY KEY, b int CHECK (b > 0)); CREATE VIEW v AS TABLE t",
    );
    let names =
        wire.ask("SELECT string_agg(oid::regclass::text, ' ') FROM pg_class WHERE oid < 16384");
    let fails = |name: &&str| wire.ask(&format!("SELECT count(*) >= 0 FROM {name}")) != "t";
    assert_eq!(Vec::from_iter(names.split(' ').filter(fails)), [""; 0]);
}

#[test]
fn what_is_not_supported_is_refused() {
    let mut wire = Wire::connect(server(), "postgres");
    wire.ask("CREATE TABLE t (a int PRIMARY KEY, b text); CREATE VIEW v AS TABLE t");
    let statements = fs::read_to_string(data("unsupported.txt")).unwrap();
    assert_eq!(
        Vec::from_iter(statements.lines().filter(|it| wire.ask(it) != NOT_SUPPORTED)),
        [""; 0]
    );
}

#[test]
#[ignore = "needs PostgreSQL"]
fn record() {
    for name in TRANSCRIPTS {
        fs::write(data(name).with_extension("txt"), transcript(postgres(), name)).unwrap();
    }
    fs::write(data("signatures.txt"), signatures(postgres())).unwrap();
    fs::write(data("sample.txt"), sample(postgres())).unwrap();
}

/// PostgreSQL finds further modifiers of types when it folds constants.
fn without_modifiers(answer: &str) -> String {
    let (columns, rest) = answer.split_once(" ; ").unwrap_or((answer, ""));
    String::from_iter(columns.split(['(', ')']).step_by(2)) + rest
}

/// Runs each list in a new database of both servers. Counts the statements that PostgreSQL runs, or
/// refuses if `with_errors` is set. Fails at a different answer, unless that is a refusal.
fn compare(lists: impl Iterator<Item = Vec<String>>, with_errors: bool) {
    let (ports, [mut all, mut refused, mut wrong]) = ([server(), postgres()], [0; 3]);
    for list in lists {
        let mut wires = ports.map(|port| Wire::fresh(port, "compared"));
        // A few queries have millions of intermediate rows. What PostgreSQL does in seconds takes
        // minutes in a build without optimization.
        assert_eq!(wires[1].ask("SET statement_timeout = '1s'"), "SET");
        for statement in list {
            let theirs = wires[1].answer(&statement);
            if theirs == CANCELED {
                println!("{statement}\n  is left out, because PostgreSQL has no answer in time");
                continue;
            }
            // A build without optimization takes minutes for millions of rows.
            if theirs.len() > MAX_COMPARED_BYTES {
                println!("{statement}\n  is left out, because its answer is too large");
                continue;
            }
            if !with_errors && theirs.len() == 5 && theirs.starts_with(char::is_numeric) {
                continue;
            }
            let own = wires[0].answer(&statement);
            all += 1;
            if without_modifiers(&own) != without_modifiers(&theirs) {
                *if own == NOT_SUPPORTED { &mut refused } else { &mut wrong } += 1;
                println!("{statement}\n  is  {own:.300}\n  not {theirs:.300}");
            }
        }
    }
    println!("{all} statements: {refused} are not supported, and {wrong} have another answer");
    assert!(all > 0 && 1000 * (refused + wrong) <= if with_errors { 0 } else { all });
}

#[test]
#[ignore = "needs PostgreSQL"]
fn compare_generated_statements() {
    compare(
        (0..env::var("PALISADE_SEEDS").map_or(200, |it| it.parse().unwrap())).map(generated),
        true,
    );
}

/// `PALISADE_CORPUS` names files of sqllogictest, separated by white space.
#[test]
#[ignore = "needs PostgreSQL and the corpus"]
fn compare_corpus() {
    let statement = |record: &str| {
        let mut lines = record
            .lines()
            .skip_while(|it| !it.starts_with("statement") && !it.starts_with("query"));
        let is_for_others = record.lines().any(|it| {
            it.starts_with("skipif postgresql")
                || it.starts_with("onlyif") && !it.contains("postgresql")
        });
        let head = lines.next().filter(|_| !is_for_others)?;
        let has_ties = head.contains("rowsort") || head.contains("valuesort");
        let text = Vec::from_iter(lines.take_while(|it| *it != "----")).join(" ");
        Some(if has_ties { format!("{ANY_ORDER}{text}") } else { text })
    };
    let file = |path| {
        fs::read_to_string(path)
            .unwrap()
            .replace('\r', "")
            .split("\n\n")
            .filter_map(statement)
            .collect()
    };
    compare(env::var("PALISADE_CORPUS").expect("the files").split_whitespace().map(file), false);
}
