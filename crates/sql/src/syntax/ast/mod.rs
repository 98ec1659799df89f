//! The syntax tree. Names are in lower case unless they were quoted.

mod ddl;
mod names;
mod statements;

pub(crate) use ddl::*;
pub(crate) use names::*;
pub(crate) use statements::*;
