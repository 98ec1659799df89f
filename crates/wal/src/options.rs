//! The options of a log, and the progress of its opening.

use crate::{length::LengthRule, record::MAX_PAYLOAD_BYTES};

/// The unit of disk writes, in bytes.
pub(crate) const PAGE_BYTES: u64 = 4096;

/// The owner, the sizes and the backend of a log.
#[derive(Clone, Copy, Debug)]
pub struct LogOptions {
    /// Id of the cluster. Segments of another cluster are refused.
    pub cluster_id: u64,
    /// Id of the node. Segments of another node are refused.
    pub node: u16,
    /// Number of the shard. Segments of another shard are refused.
    pub shard: u16,
    /// Size of a segment in bytes: a multiple of 4 KiB, at least [`LogOptions::MIN_SEGMENT_BYTES`].
    pub segment_bytes: u64,
    /// Limit on the bytes of all segments together: at least three segments plus those kept ready.
    pub limit_bytes: u64,
    /// Bytes kept ready beyond the active segment, rounded up to whole segments, at least one. A
    /// full disk is noticed while this much can still be appended.
    pub ahead_bytes: u64,
    /// True if opening the log waits until `ahead_bytes` are ready, so that a full disk is noticed
    /// then. Otherwise they are prepared with the first call of [`Log::prepare`](crate::Log), and
    /// the first segment of a new log is allocated without being written.
    pub waits_for_ahead: bool,
    /// How appends reach the files. [`Log::backend`](crate::Log::backend) returns the one in use.
    pub backend: Backend,
}

/// How appends reach the files of a log. The files are the same, so each backend opens a log that
/// the other has written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Backend {
    /// Appends are stores into a shared mapping of the file, whose pages a sync makes durable. A
    /// file system that copies on write gets `Direct`, as does one that can't map files for writes.
    #[default]
    Mapped,
    /// Appends go to the log's own memory, whose pages a sync writes with `O_DIRECT`. This takes
    /// less CPU, and no page cache.
    Direct,
}

impl LogOptions {
    /// The smallest segment that can be configured, in bytes: holds three records of the largest
    /// size.
    pub const MIN_SEGMENT_BYTES: u64 = 4 * MAX_PAYLOAD_BYTES as u64;

    /// Checks that the sizes fit together.
    ///
    /// # Errors
    /// A message that names the size that does not fit and its bound.
    pub fn check(&self) -> Result<(), String> {
        if self.segment_bytes < Self::MIN_SEGMENT_BYTES
            || !self.segment_bytes.is_multiple_of(PAGE_BYTES)
        {
            return Err(format!(
                "a log segment of {} bytes is not possible: use a multiple of 4 KiB, at least {}",
                self.segment_bytes,
                Self::MIN_SEGMENT_BYTES
            ));
        }
        let least = (3 + self.segments_ahead() as u64).checked_mul(self.segment_bytes);
        let least = least.ok_or("the log segments are too large for any limit")?;
        if self.limit_bytes < least {
            return Err(format!(
                "a log limit of {} bytes is too low for segments of {} bytes: it must be at least \
                 {least}",
                self.limit_bytes, self.segment_bytes
            ));
        }
        Ok(())
    }

    /// Returns the number of segments to keep ready.
    pub(crate) fn segments_ahead(&self) -> usize {
        let segments = self.ahead_bytes.div_ceil(self.segment_bytes).max(1);
        usize::try_from(segments).expect("so many would not fit memory")
    }

    pub(crate) fn max_segments(&self) -> u64 {
        self.limit_bytes / self.segment_bytes
    }

    pub(crate) fn length_rule(&self, capacity_segments: u64) -> LengthRule {
        LengthRule { segment_bytes: self.segment_bytes, capacity_segments }
    }
}

/// Progress of [`Log::open`](crate::Log::open).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpenProgress {
    /// Bytes of segments that were verified so far.
    pub verified_bytes: u64,
    /// Bytes of all segments.
    pub total_bytes: u64,
}
