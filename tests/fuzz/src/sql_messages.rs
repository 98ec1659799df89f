//! The messages of PostgreSQL's protocol, and the statements in them. The first byte of the input
//! is the tag, or 0 for the first message of a connection.

use palisade_postgres::Request;
use palisade_sql::{STACK_BYTES, Statement};

/// Returns true if a message decodes, and its text parses.
pub fn check(data: &[u8]) -> bool {
    let Some((&tag, body)) = data.split_first() else { return false };
    match Request::decode(Some(tag).filter(|tag| *tag != 0), body) {
        Ok(Request::Query(text) | Request::Parse { text, .. }) => std::thread::scope(|scope| {
            let parse = || {
                Statement::parse(text)
                    .is_ok_and(|all| all.iter().all(|it| text.contains(it.text())))
            };
            std::thread::Builder::new()
                .stack_size(STACK_BYTES)
                .spawn_scoped(scope, parse)
                .unwrap()
                .join()
                .unwrap()
        }),
        other => other.is_ok(),
    }
}
