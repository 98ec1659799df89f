//! The size of files that another thread changes.

/// The size of a log, or of a file of tables.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FileSize {
    /// The length of the files, in bytes.
    pub bytes: u64,
    /// True until a removal or a truncation has ended.
    pub is_shrinking: bool,
}
