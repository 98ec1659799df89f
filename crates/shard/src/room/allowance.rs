//! The bytes that one kind of writes may take in an interval.

/// Bytes that may still be written; below zero if the last write was larger than what was left.
/// `None` if there is no limit.
#[derive(Debug, Default)]
pub(crate) struct Allowance(Option<i64>);

impl Allowance {
    /// Begins an interval. The debt of the last one remains, unless there is no limit any more.
    pub(crate) fn grant(&mut self, bytes: Option<u64>) {
        let debt_bytes = self.0.unwrap_or(0).min(0);
        self.0 = bytes.map(|bytes| i64::try_from(bytes).unwrap_or(i64::MAX) + debt_bytes);
    }

    pub(crate) fn is_limited(&self) -> bool {
        self.0.is_some()
    }

    pub(crate) fn is_left(&self) -> bool {
        self.0.is_none_or(|left_bytes| left_bytes > 0)
    }

    /// Takes some bytes. Returns false if none is left.
    pub(crate) fn take(&mut self, bytes: i64) -> bool {
        let is_left = self.is_left();
        if is_left {
            self.0 = self.0.map(|left_bytes| left_bytes - bytes);
        }
        is_left
    }
}
