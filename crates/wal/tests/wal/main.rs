//! The log in real files.
#![allow(clippy::disallowed_methods, reason = "tests touch real files")]

mod direct;
mod encrypted;
mod fixtures;
mod full_disk;
mod recovery;
mod shrinking;
