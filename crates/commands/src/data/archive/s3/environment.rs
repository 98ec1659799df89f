//! The variables that the tools of AWS read. Each may have several names.

/// Returns the first of some variables that is set and not blank.
pub(super) fn variable(names: &[&str]) -> Option<String> {
    names.iter().flat_map(std::env::var).find(|value| !value.trim().is_empty())
}
