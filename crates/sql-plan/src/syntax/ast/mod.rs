//! The syntax tree. Names are in lower case unless they were quoted.

mod ddl;
mod names;
mod statements;

pub use ddl::*;
pub use names::*;
pub use statements::*;
