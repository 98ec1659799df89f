//! The texts of the queries.

use std::ops::RangeInclusive;

/// The numbers of the queries.
pub const QUERIES: RangeInclusive<usize> = 1..=PARAMETERS.len();

/// The values of each query's parameters. They are those with which the specification validates it,
/// except where that would leave no row at a small scale.
const PARAMETERS: [&str; 22] = [
    "90",
    "15;BRASS;EUROPE",
    "BUILDING;1995-03-15",
    "1993-07-01",
    "ASIA;1994-01-01",
    "1994-01-01;0.06;24",
    "FRANCE;GERMANY",
    "BRAZIL;AMERICA;ECONOMY ANODIZED STEEL",
    "green",
    "1993-10-01",
    "GERMANY;0.001",
    "MAIL;SHIP;1994-01-01",
    "special;requests",
    "1995-09-01",
    "1996-01-01",
    "Brand#45;MEDIUM POLISHED;49;14;23;45;19;3;36;9",
    "Brand#23;MED BAG",
    "280",
    "Brand#12;Brand#23;Brand#34;1;10;20",
    "forest;1994-01-01;CANADA",
    "SAUDI ARABIA",
    "13;31;23;29;30;18;17",
];

/// Returns the text of a query with its parameters. That of query 15 has three statements.
///
/// # Panics
///
/// If the number is not among [`QUERIES`].
pub fn query(number: usize) -> String {
    let parameters = Vec::from_iter(PARAMETERS[number - 1].split(';'));
    let template = tpchgen::q_and_a::queries::query(number as i32).expect("it has parameters");
    let mut text = template.replace(":s", "0").replace("day (3)", "day");
    // `:10` begins like `:1`.
    for (position, value) in parameters.iter().enumerate().rev() {
        text = text.replace(&format!(":{}", position + 1), value);
    }
    text
}
