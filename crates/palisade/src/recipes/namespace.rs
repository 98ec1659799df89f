//! The place of a recipe in the key space: its name and a [tag](crate::names).

use palisade_client::{Bytes, Prefix};

use super::error::RecipeError;
use crate::names::Tag;

/// Longest name of a recipe, and longest id or key within one, in bytes.
pub const MAX_NAME_BYTES: usize = 1024;

/// The keys of one instance of a recipe.
#[derive(Clone, Debug)]
pub(super) struct Namespace {
    prefix: Bytes,
}

impl Namespace {
    pub(super) fn new(tag: Tag, name: &str) -> Result<Self, RecipeError> {
        check_length("the name", name.as_bytes())?;
        if name.contains('\0') {
            return Err(RecipeError::invalid_argument("the name", "it has a zero byte"));
        }
        Ok(Self { prefix: tag.prefix(name.as_bytes()).into() })
    }

    /// Returns the key that consists of the prefix and `parts`.
    pub(super) fn key(&self, parts: &[&[u8]]) -> Bytes {
        let mut key = self.prefix.to_vec();
        parts.iter().for_each(|part| key.extend_from_slice(part));
        key.into()
    }

    /// Returns the span of the keys that continue with `parts`.
    pub(super) fn span(&self, parts: &[&[u8]]) -> Prefix<Bytes> {
        Prefix(self.key(parts))
    }

    /// Returns the bytes after the prefix, of a key in this namespace.
    pub(super) fn rest<'a>(&self, key: &'a [u8]) -> &'a [u8] {
        key.get(self.prefix.len()..).unwrap_or_default()
    }
}

/// Checks that a name, an id or a key has 1 to [`MAX_NAME_BYTES`] bytes.
pub(super) fn check_length(argument: &'static str, name: &[u8]) -> Result<(), RecipeError> {
    if (1..=MAX_NAME_BYTES).contains(&name.len()) {
        return Ok(());
    }
    let reason = format!("it has {} bytes, and needs 1 to {MAX_NAME_BYTES}", name.len());
    Err(RecipeError::invalid_argument(argument, reason))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_that_extend_each_other_share_no_key() {
        let prefix = |tag, name| Namespace::new(tag, name).unwrap().key(&[]);
        assert_eq!(prefix(Tag::Queue, "jobs"), "jobs\0q");
        let mut prefixes = crate::table_prefixes("jobs");
        prefixes.extend(crate::table_prefixes("jobs\0q"));
        prefixes.extend(["job", "jobs", "jobsq", "jobs/a"].map(|name| prefix(Tag::Queue, name)));
        prefixes.push(prefix(Tag::Sagas, "jobs"));
        for prefix in &prefixes {
            assert_eq!(prefixes.iter().filter(|other| other.starts_with(prefix)).count(), 1);
        }
    }

    #[test]
    fn invalid_names_are_refused_with_their_cause() {
        let error = |name: &str| Namespace::new(Tag::Queue, name).unwrap_err().to_string();
        assert_eq!(error(""), "the name is invalid: it has 0 bytes, and needs 1 to 1024");
        assert!(error(&"x".repeat(MAX_NAME_BYTES + 1)).contains("1025 bytes"));
        assert_eq!(error("a\0q"), "the name is invalid: it has a zero byte");
    }
}
