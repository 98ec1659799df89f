//! The place of a recipe in the key space: `NAME 00 KIND REST`.
//!
//! A name has no zero byte, so the keys of `jobs` and `jobs/urgent` differ at the end of the
//! shorter name. The kind is a letter. A table continues with `01`, `02`, `03` or `ff` there.

use palisade_client::{Bytes, Prefix};

use super::error::RecipeError;

/// Longest name of a recipe, and longest id or key within one, in bytes.
pub const MAX_NAME_BYTES: usize = 1024;

/// The kinds of recipe. The values are stored.
#[derive(Clone, Copy, Debug)]
#[repr(u8)]
pub(super) enum Kind {
    Election = b'e',
    Inbox = b'i',
    Lock = b'l',
    Membership = b'm',
    Outbox = b'o',
    Queue = b'q',
    Saga = b's',
}

/// The keys of one instance of a recipe.
#[derive(Clone, Debug)]
pub(super) struct Namespace {
    prefix: Bytes,
}

impl Namespace {
    pub(super) fn new(kind: Kind, name: &str) -> Result<Self, RecipeError> {
        check_length("the name", name.as_bytes())?;
        if name.contains('\0') {
            return Err(RecipeError::invalid_argument("the name", "it has a zero byte"));
        }
        Ok(Self { prefix: [name.as_bytes(), &[0, kind as u8]].concat().into() })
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
        let prefix = |kind, name| Namespace::new(kind, name).unwrap().key(&[]);
        assert_eq!(prefix(Kind::Queue, "jobs"), "jobs\0q");
        let mut prefixes = crate::table_prefixes("jobs");
        prefixes.extend(crate::table_prefixes("jobs\0q"));
        prefixes.extend(["job", "jobs", "jobsq", "jobs/a"].map(|name| prefix(Kind::Queue, name)));
        prefixes.push(prefix(Kind::Saga, "jobs"));
        for prefix in &prefixes {
            assert_eq!(prefixes.iter().filter(|other| other.starts_with(prefix)).count(), 1);
        }
    }

    #[test]
    fn invalid_names_are_refused_with_their_cause() {
        let error = |name: &str| Namespace::new(Kind::Queue, name).unwrap_err().to_string();
        assert_eq!(error(""), "the name is invalid: it has 0 bytes, and needs 1 to 1024");
        assert!(error(&"x".repeat(MAX_NAME_BYTES + 1)).contains("1025 bytes"));
        assert_eq!(error("a\0q"), "the name is invalid: it has a zero byte");
    }
}
