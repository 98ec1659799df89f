//! Records: the manifest, the history and the unflushed rows of an engine, as a list of items.
//!
//! A flush ends with a record, which the owner of the engine logs. These modules open a record,
//! and copy it with its SSTables to another disk.

mod bulk;
mod decoder;
mod export;
mod import;
mod stored;

pub use bulk::{BulkRows, BulkWriter};
pub use decoder::{RecordDecoder, RecordError};
pub use export::Export;
pub(crate) use import::has_room_for_tables;
pub use import::{Import, ImportError};
pub use stored::{StoredData, StoredTable};
