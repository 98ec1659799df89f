//! The keys of all that a program names: tables, recipes and mergeable replicas.
//!
//! Each key is `NAME 00 TAG REST`. A table writes a zero byte of its name as `00 ff`, and the
//! others refuse it. No tag begins with another one, so two users of a name share no key.
#![cfg_attr(not(all(feature = "recipes", feature = "mergeable")), allow(dead_code))]

macro_rules! tags {
    ($($(#[$doc:meta])* $tag:ident = $bytes:literal,)*) => {
        /// The use of the keys that follow a name.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum Tag {
            $($(#[$doc])* $tag,)*
        }

        impl Tag {
            #[cfg(test)]
            const ALL: &[Self] = &[$(Self::$tag,)*];

            /// Returns the stored bytes.
            pub(crate) const fn bytes(self) -> &'static [u8] {
                match self {
                    $(Self::$tag => $bytes,)*
                }
            }
        }
    };
}

tags! {
    TableRows = b"\x01",
    TableSchema = b"\x02",
    TableIndexes = b"\x03",
    ReplicaDocuments = b"d",
    Election = b"e",
    ReplicaDigests = b"h",
    /// The one exception: this key has no rest, and each key of an inbox has one.
    ReplicaId = b"i",
    Inbox = b"i",
    Lock = b"l",
    Membership = b"m",
    Outbox = b"o",
    ReplicaStage = b"p",
    Queue = b"q",
    /// The second byte is the first one of the stage's id. In release 3, that byte is random.
    ReplicaStaged = b"s\0",
    Sagas = b"ss",
    SagaSchedule = b"su",
    ReplicaNodes = b"t",
}

impl Tag {
    /// Returns the beginning of the keys of a name that has no zero byte.
    pub(crate) fn prefix(self, name: &[u8]) -> Vec<u8> {
        debug_assert!(!name.contains(&0));
        [name, &[0], self.bytes()].concat()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_tag_begins_with_another_one() {
        let with_rest = || Tag::ALL.iter().filter(|tag| **tag != Tag::ReplicaId);
        for tag in with_rest() {
            let extending = with_rest().filter(|other| other.bytes().starts_with(tag.bytes()));
            assert!(extending.eq([tag]), "{tag:?}");
            assert_ne!(tag.bytes()[0], 0xff, "{tag:?} continues the name of a table");
        }
    }
}
