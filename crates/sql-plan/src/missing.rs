//! The names that PostgreSQL knows. Where Palisade lacks one, the error is `0A000`, and not that
//! of a misspelled name.

use palisade_sql_values::error::{Result, unsupported};

const NAMES: &str = include_str!("postgres_names.txt");

#[derive(Clone, Copy, Debug)]
pub(crate) enum Missing {
    Function,
    Operator,
    Type,
    Relation,
    Setting,
}

/// Fails if PostgreSQL has an object of this kind and name.
pub(crate) fn check(kind: Missing, name: &str) -> Result<()> {
    let section = NAMES.split("\n\n").nth(kind as usize + 1);
    let mut words = section.expect("each kind has a section").split_ascii_whitespace();
    let title = words.next().expect("a section has a title").trim_end_matches(':');
    if words.any(|word| word == name) {
        unsupported(format_args!("the {title} {name}"))
    } else {
        Ok(())
    }
}

pub(crate) fn keywords() -> impl Iterator<Item = &'static str> {
    NAMES.rsplit_once("keyword:").expect("it is the last section").1.split_ascii_whitespace()
}
