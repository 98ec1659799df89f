//! The distributions of keys.

use serde::{Deserialize, Serialize};

/// How the key of an operation is chosen. Successive keys lie in successive ranges, so the popular
/// ones are spread over all.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Distribution {
    /// All keys are equally likely.
    Uniform,
    /// The key of rank `n` has the weight `n^-0.99`.
    Zipfian,
    /// Zipfian, and the newest key has the first rank.
    Latest,
    /// A fifth of the keys receives four fifths of the operations.
    Hotspot,
    /// All clients together take the keys in the order of their numbers.
    Sequential,
}
