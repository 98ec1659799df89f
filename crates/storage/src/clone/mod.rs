//! Clones: the data that an engine passes on to its children in a split, a move or a merge.
//!
//! A parent *cuts* its writes at the beginning of a flush. A clone has the earlier ones within
//! the bounds of one child. The owner passes on the later ones.
//!
//! ```text
//!           readable flush       GC watermark          cut
//! time  ──────────┼─────────────────────┼──────────────────┼──────────────────▶
//!        SSTables   each changed key,     all writes         streamed writes
//!                   at the watermark      in their order
//!        ╰─────────────────── the history ─────────────────╯
//! ```
//!
//! Invariants:
//! - A write above the GC watermark is either in the clone or streamed. A streamed write below the
//!   GC watermark may be in the clone too, and is then applied again without effect.
//! - Neither the GC watermark nor the readable manifest changes while a clone reads the memtable.
//! - No read of a child returns a row or a write outside its bounds.
//!
//! See `docs/design/clones.md`.

mod assembly;
mod catch_up;
mod cloning;
mod error;
mod incoming;
mod key_sample;
mod memtable_reader;
mod outgoing;
mod part;
mod rewrite;

pub(crate) use catch_up::CatchUp;
pub(crate) use cloning::Cloning;
pub use error::CloneError;
pub(crate) use key_sample::KeySample;
pub use outgoing::CloneTarget;
pub(crate) use outgoing::{CloneSource, OutgoingClone};
pub use part::ClonePart;
