//! The division of a load's text keys, at whose bounds a cluster can be split beforehand.

use std::ops::Range;

/// The numbered parts of the keys with one prefix. Bucket 11 of `user/` has the keys that begin
/// with `user/00b/`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Buckets<'a> {
    /// The prefix of all keys, without its slash.
    name: &'a str,
}

impl<'a> Buckets<'a> {
    /// The most buckets. With three hexadecimal digits, the bounds of that many of
    /// [`Buckets::USER`] fit into the `split_keys` of a configuration.
    pub const MAX: u16 = 2_048;

    /// The keys under `user/`, for a cluster that has no other data.
    pub const USER: Self = Self { name: "user" };

    /// The keys under `palisade-bench/`, for a cluster that may have the data of an application.
    pub const BENCH: Self = Self { name: "palisade-bench" };

    /// Returns the buckets of the keys that begin with `name` and a slash.
    pub fn named(name: &'a str) -> Self {
        Self { name }
    }

    /// Returns the key at which a bucket begins.
    pub fn start(self, bucket: u16) -> String {
        format!("{}/{bucket:03x}", self.name)
    }

    /// Returns the span of one of `count` buckets. The last one ends with the prefix.
    pub fn span(self, bucket: u16, count: u16) -> Range<String> {
        // The digit 0 follows the slash.
        let end =
            if bucket + 1 < count { self.start(bucket + 1) } else { format!("{}0", self.name) };
        self.start(bucket)..end
    }

    /// Returns the keys that give each of `count` buckets a range.
    pub fn split_keys(self, count: u16) -> Vec<String> {
        (1..count).map(|bucket| self.start(bucket)).collect()
    }

    pub(crate) fn prefix(self, bucket: u16) -> Vec<u8> {
        (self.start(bucket) + "/").into_bytes()
    }
}

#[cfg(test)]
mod tests {
    use palisade_map::Shape;

    use super::*;

    #[test]
    fn cluster_can_begin_with_a_range_for_each_bucket() {
        assert_eq!(Shape::check_split_keys(&Buckets::USER.split_keys(Buckets::MAX)), Ok(()));
    }
}
