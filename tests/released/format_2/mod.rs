//! Data that the release `0650e8c` wrote: see `fixtures/0650e8c/README.md`.

mod cluster;
mod embedded;
mod expected;
