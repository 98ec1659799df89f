//! The log in real files.
#![allow(clippy::disallowed_methods, reason = "tests touch real files")]

mod encrypted;
mod fixtures;
mod full_disk;
mod plans;
mod recovery;
mod shrinking;
