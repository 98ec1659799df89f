//! The result of one check.

use serde::Serialize;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Verdict {
    Ok,
    /// A node works if an assumption holds that this program cannot check.
    Assumed,
    /// A node works, but slowly.
    Slow,
    /// A certificate expires soon or is refused by this client, or a key is exposed.
    Warning,
    /// A node does not start or can lose acknowledged data, or the cluster is not healthy.
    Unsafe,
}

/// A check and its result.
#[derive(Debug, Serialize)]
pub(super) struct Finding {
    pub(super) check: &'static str,
    pub(super) verdict: Verdict,
    pub(super) found: String,
    /// Advice for the operator; empty if all is well.
    pub(super) advice: &'static str,
}

impl Finding {
    pub(super) fn new(check: &'static str, found: impl Into<String>) -> Self {
        Self { check, verdict: Verdict::Ok, found: found.into(), advice: "" }
    }

    pub(super) fn unless(mut self, holds: bool, verdict: Verdict, advice: &'static str) -> Self {
        if !holds {
            (self.verdict, self.advice) = (verdict, advice);
        }
        self
    }
}
