//! Seeds: the data that an engine passes on to its successors in a split, a move or a merge.
//!
//! A predecessor *cuts* its writes at the beginning of a flush. A seed has the earlier ones within
//! the bounds of one successor. The owner passes on the later ones.
//!
//! ```text
//!           readable flush           horizon              cut
//! time  ──────────┼─────────────────────┼──────────────────┼──────────────────▶
//!        SSTables   each changed key,     all writes         fed writes
//!                   as of the horizon     in their order
//!        ╰─────────────────── the history ─────────────────╯
//! ```
//!
//! Invariants:
//! - A write above the horizon is either in the seed or fed. A fed write below the horizon may be
//!   in the seed too, and is then applied again without effect.
//! - Neither the horizon nor the readable manifest changes while a seed reads the memtable.
//! - No read of a successor returns a row or a write outside its bounds.
//!
//! See `docs/design/seeds.md`.

mod assembly;
mod error;
mod feed;
mod incoming;
mod key_sample;
mod memtable_reader;
mod outgoing;
mod part;
mod rewrite;
mod seeding;

pub use error::SeedError;
pub(crate) use feed::Feed;
pub(crate) use key_sample::KeySample;
pub use outgoing::SeedTarget;
pub(crate) use outgoing::{OutgoingSeed, SeedSource};
pub use part::SeedPart;
pub(crate) use seeding::Seeding;
