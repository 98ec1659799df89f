//! Faults of the router that tests plant to prove that their checks can fail.

/// A rule that the router breaks on purpose. Planted only in builds with the feature
/// `planted-faults` of `palisade-base`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RouterFault {
    /// A commit that may have run in a retired range is renamed, and cut by the new map.
    CutRetriesAgain,
    /// Later commits settle the outcome that a child has inherited for a pending one.
    SettleInherited,
    /// A transaction commits without its locks in retired ranges.
    DropRetiredTokens,
    /// The outcome of a commit is requested from the range that a view returns for a foreign key.
    TrustMaskedBounds,
    /// A large commit keeps its chunks although another view divides their keys differently.
    KeepMisplacedChunks,
    /// A watch over several ranges does not wait for changes in the last one.
    SkipLastWait,
}
