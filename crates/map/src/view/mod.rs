//! Removes the keys of other users from range maps and statuses. See `docs/design/routing.md`.
//!
//! A user's *view* of the map is the map with each foreign bound moved down, to the end of the
//! user's last span before it. A range that becomes empty is *hidden*: only its id finds it.
//!
//! ```text
//! granted                       [c            d)
//! map       ""  r1  a/1  r2  b/7  r3  c/5  r4  e/2  r5  f/9  r6
//! view      ""                    r3  c/5  r4  d             r6      hidden: r1, r2, r5
//! ```
//!
//! Invariants:
//! - A view has the ids, members and version of its map, and the same range for each granted key.
//! - The view of an update leads from the view of a map to the view of the updated map.
//! - Each type with keys is destructured without `..`, so a new field needs a decision.
//!
//! Left out: the number, sizes and load of other users' ranges stay visible.

mod copies;
mod mask;
mod status;
mod user_view;

pub use copies::ViewCopies;
pub use user_view::UserView;

#[cfg(test)]
mod tests;
