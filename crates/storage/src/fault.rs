//! Faults of the engine that tests plant to prove that their checks can fail.

/// A rule that the engine breaks on purpose. Planted only in builds with the feature
/// `planted-faults`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StorageFault {
    /// The log names SSTables that are not durable yet.
    NameUnsyncedTables,
    /// A slot is written again while the last durable flush names the SSTable in it.
    ReuseNamedSlots,
    /// Reads use rows in SSTables that compaction has passed since.
    ReadObsoleteRows,
    /// Reads ignore that rows in SSTables are of deleted keys.
    IgnoreDeletedRows,
    /// Rows count whose spans were deleted after their SSTables were written.
    IgnoreDeletedSpans,
    /// Reads use the SSTables of a flush although some reads are below its timestamp.
    ReadTablesEarly,
    /// Rows are used that were read from SSTables which later ones have replaced meanwhile.
    UseReplacedTables,
    /// The next flush leaves out the keys that are written during a flush.
    ForgetChanges,
    /// Blocks of SSTables are used although their checksums are wrong.
    TrustDamagedTables,
    /// An SSTable whose index is not in memory counts as one without the wanted rows.
    MissingIsAbsent,
    /// A merge of runs drops the rows of deleted keys, although earlier runs have these keys.
    MergeDropsDeletes,
    /// A merge of runs keeps the rows that compaction has passed.
    MergeKeepsObsolete,
    /// A record names the SSTables of the last two runs in the wrong order.
    SwapRuns,
    /// After a restart, reads below the timestamp of the flush are answered from its rows.
    ForgetWatermark,
    /// A flush leaves out the writes of the history that are in no SSTable.
    ForgetOpenSegment,
    /// Reads of the history miss deletes of spans.
    IgnorePastSpans,
    /// A history for old readers lacks the keys that changed between its base and the GC watermark.
    SpillWithoutChanges,
    /// A history for old readers lacks the range tombstones of that time.
    SpillWithoutSpans,
    /// The manifest of a child shows the rows outside its bounds.
    KeepForeignRows,
    /// Reads of an inherited history return the writes outside the bounds.
    ReadForeignHistory,
    /// The history of two merged engines has the writes outside the bounds of each.
    MergeForeignWrites,
    /// After a restart, a slot that several records list is free once one engine drops it.
    CountOneOwner,
    /// The spans of watches miss the writes of prepared transactions that were overtaken.
    WatchNoLateWrites,
    /// The spans of watches miss range tombstones.
    WatchNoDeletedSpans,
    /// A flush begins before the history of a new hold is complete.
    FlushBeforeHold,
    /// The history expires in spite of a hold.
    ExpireHeldVersions,
}
