//! Roles, and the rights that they grant.

use std::{collections::BTreeSet, fmt};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::{KeySet, Rights};

/// The name of the built-in role that reads and writes all keys.
pub const CLIENT_ROLE: &str = "client";

/// The name of the built-in role that reads and writes all keys, and administers.
pub const ADMIN_ROLE: &str = "admin";

/// One right. None implies another. The empty prefix covers all keys.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Grant {
    /// Reading the keys that begin with this prefix.
    Read(Bytes),
    /// Writing and deleting the keys that begin with this prefix.
    Write(Bytes),
    /// Changing nodes, ranges, users and roles. Its holder can grant itself any other right.
    Administer,
}

impl fmt::Display for Grant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (verb, prefix) = match self {
            Self::Read(prefix) => ("read", prefix),
            Self::Write(prefix) => ("write", prefix),
            Self::Administer => return f.write_str("administer"),
        };
        match &prefix[..] {
            [] => write!(f, "{verb} all keys"),
            prefix => write!(f, "{verb} prefix \"{}\"", prefix.escape_ascii()),
        }
    }
}

/// A set of rights that users can be given.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Role {
    /// The rights. Their prefixes may overlap.
    pub grants: BTreeSet<Grant>,
}

impl Role {
    /// Returns true for [`CLIENT_ROLE`] and [`ADMIN_ROLE`].
    pub fn is_built_in(name: &str) -> bool {
        matches!(name, CLIENT_ROLE | ADMIN_ROLE)
    }

    pub(crate) fn client() -> Self {
        Self { grants: [Grant::Read(Bytes::new()), Grant::Write(Bytes::new())].into() }
    }

    pub(crate) fn admin() -> Self {
        let mut role = Self::client();
        role.grants.insert(Grant::Administer);
        role
    }
}

impl<'a> FromIterator<&'a Grant> for Rights {
    fn from_iter<I: IntoIterator<Item = &'a Grant>>(grants: I) -> Self {
        let (mut read, mut write, mut administers) = (Vec::new(), Vec::new(), false);
        for grant in grants {
            match grant {
                Grant::Read(prefix) => read.push(prefix),
                Grant::Write(prefix) => write.push(prefix),
                Grant::Administer => administers = true,
            }
        }
        Self { read: KeySet::of_prefixes(read), write: KeySet::of_prefixes(write), administers }
    }
}
