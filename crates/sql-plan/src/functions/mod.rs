//! All functions: those of `palisade-sql-values`, and those about the session and the catalog.

mod addresses;
mod enums;
mod information_schema;
mod privileges;
mod procedures;
mod registry;
mod routines;
mod session;
mod system;

use palisade_sql_values::functions::Function;
pub use privileges::has_database_right;
pub use procedures::Procedure;
pub(crate) use procedures::{DOMAIN_IN, DOMAIN_RECV};
pub use registry::{all, named, with_symbol};
pub use routines::defaults;
pub(crate) use session::host;

/// The tables of this crate. Some of their functions describe functions, so the registry that lists
/// them is also below them.
const TABLES: &[&[Function]] = &[
    addresses::FUNCTIONS,
    enums::FUNCTIONS,
    information_schema::FUNCTIONS,
    privileges::FUNCTIONS,
    routines::FUNCTIONS,
    session::FUNCTIONS,
    system::FUNCTIONS,
];
