//! A request at the HTTP port, with its bearer token.

#[path = "../../../crates/server/src/http/exchange.rs"]
mod exchange;

use std::cell::Cell;

use exchange::{Answer, Question};
use futures_lite::future::block_on;

/// Checks that at most one request is answered, and that a token comes from the input. Returns true
/// if a request reaches the routes.
pub fn check(data: &[u8]) -> bool {
    let (asked, mut output) = (Cell::new(0), Vec::new());
    let answer = async |Question { path, token }| {
        asked.set(asked.get() + 1);
        assert!(token.is_none() || String::from_utf8_lossy(data).contains("palisade-token-"));
        Answer::ok("text/plain", path)
    };
    block_on(exchange::serve(tokio::io::join(data, &mut output), answer));
    assert!(asked.get() <= 1 && (output.is_empty() || output.starts_with(b"HTTP/1.")));
    asked.get() == 1
}
