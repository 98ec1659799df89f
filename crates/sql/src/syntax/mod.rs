//! The grammar of PostgreSQL, as far as it is supported. The tree has no field that is ignored.

mod alterations;
pub(crate) mod ast;
mod cursors;
mod ddl;
mod expressions;
mod keywords;
mod lexer;
mod parser;
mod queries;
mod statements;
mod tables;
mod type_names;
mod windows;

pub(crate) use keywords::{category, needs_as, quote_identifier, quote_literal};
pub(crate) use lexer::normalized;
pub(crate) use lexer::unescape;
pub(crate) use parser::{Parser, parse};
