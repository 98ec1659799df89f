//! The grammar of PostgreSQL, as far as it is supported. The tree has no field that is ignored.

mod alterations;
pub mod ast;
mod copy;
mod cursors;
mod databases;
mod ddl;
mod explain;
mod expressions;
mod lexer;
mod parser;
mod queries;
mod settings;
mod shape;
mod statements;
mod storage;
mod tables;
mod type_names;
mod user_types;
mod windows;

pub use lexer::normalized;
pub(crate) use lexer::unescape;
pub use parser::{Parser, parse};
pub use shape::Shape;
pub(crate) use shape::type_of_number;
