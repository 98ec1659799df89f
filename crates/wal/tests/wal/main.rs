//! The log in real files.
#![allow(clippy::disallowed_methods, reason = "tests touch real files")]
#![allow(clippy::duplicate_mod, reason = "most tests run with each backend")]

mod mapping;
mod plans;

#[path = "."]
mod direct {
    const BACKEND: palisade_wal::Backend = palisade_wal::Backend::Direct;

    mod encrypted;
    mod fixtures;
    mod full_disk;
    mod recovery;
    mod shrinking;
}

#[path = "."]
mod mapped {
    const BACKEND: palisade_wal::Backend = palisade_wal::Backend::Mapped;

    mod encrypted;
    mod fixtures;
    mod full_disk;
    mod recovery;
    mod shrinking;
}
