//! The regular expressions of PostgreSQL, over the lazy DFAs of a library.
//!
//! The library follows Perl, which takes the first way that matches. PostgreSQL takes the longest
//! match, or the shortest if the pattern is lazy: `a|ab` finds `a` in the one, and `ab` in the
//! other. So the library only decides which parts of a text a pattern can match, and the choice
//! among them is made here. A search for `a|ab` in `xabc` has three scans:
//!
//! ```text
//! x a b c
//! ───>      to the end of Perl's match
//!   <─      back to its start, which is also the start of PostgreSQL's match
//!   ───>    to the last place at which a match from that start ends
//! ```
//!
//! Groups take further scans, and only if the caller asks for them.
//!
//! Left out: back references and lookaround, which no DFA can match, and the basic and extended
//! syntaxes of POSIX. As in the C locale, only ASCII characters have a case or a class.

mod alphabet;
mod automata;
mod characters;
mod compiled;
mod groups;
mod options;
mod parser;
mod tree;

pub use compiled::forget_patterns;
pub(super) use compiled::{Matches, Regex};
pub(super) use options::Options;
