//! Stands for `icu.rs` in a build without the feature `icu`. Such a program can still read and
//! write a column with a linguistic collation, and compare its values for equality.

use std::cmp::Ordering;

use crate::{collation::Collation, error::Result};

fn missing<T>(collation: Collation) -> Result<T> {
    let name = collation.name();
    fail!(NotSupported, "the collation \"{name}\" needs a program with the feature icu")
}

pub(super) fn compare(collation: Collation, _: &str, _: &str) -> Result<Ordering> {
    missing(collation)
}

pub(super) fn sort_key(collation: Collation, _: &str, _: &mut usize) -> Result<Vec<u8>> {
    missing(collation)
}

pub(crate) fn lower(collation: Collation, _: &str) -> Result<String> {
    missing(collation)
}

pub(crate) fn upper(collation: Collation, _: &str) -> Result<String> {
    missing(collation)
}

pub(crate) fn capitalized(collation: Collation, _: &str) -> Result<String> {
    missing(collation)
}
