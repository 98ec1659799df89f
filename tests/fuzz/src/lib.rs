//! The checks that the fuzz targets run. `tests/fuzz_corpus.rs` of the main workspace includes the
//! same files, and runs them on the corpus in `cargo test`.

pub mod certificates;
pub mod client_messages;
pub mod frames;
pub mod handshake;
pub mod http_requests;
mod identity;
pub mod log_payloads;
pub mod peer_messages;
mod round_trip;
pub mod scan_programs;
pub mod sql_messages;
pub mod tls_records;
pub mod wal_recovery;
