//! The list of the databases of SQL, and the grants of them.
//!
//! A grant of a database is one of a prefix, which has the database's id. Another cluster or a
//! restored one may have given that id to another database. So a grant that leaves its cluster, or
//! outlasts a restore, is *detached*: its prefix has the name in the place of the id, and covers no
//! key of any database. It is *attached* again where a database has that name. The grant of a
//! dropped database also needs the same id, because a later database may have taken the name.
//!
//! ```text
//! attached                     SQL_PREFIX                  id  rest
//! detached                     SQL_PREFIX  0xff  name  0       rest
//! detached after a drop        SQL_PREFIX  0xfe  name  0   id  rest
//! ```

use std::collections::BTreeMap;

use bytes::Bytes;
use palisade_wire::SQL_PREFIX;
use serde::{Deserialize, Serialize};

use crate::Grant;

/// The first byte of the stored list.
const FORMAT: u8 = 2;

/// The first byte of the id 0. Ids below [`SMALL_IDS`] take one byte, and others begin with a byte
/// above those, which has their length. All integers in the keys of SQL have this form.
const ZERO: u8 = 0x20;
const SMALL_IDS: u8 = 0xc0;

/// No id begins with these bytes.
const DETACHED: u8 = 0xff;
const DROPPED: u8 = 0xfe;

/// The list remembers so many dropped databases.
const MAX_DROPPED: usize = 256;

/// The one record of SQL that lies outside all its databases.
///
/// # Examples
///
/// ```
/// use palisade_access::{Grant, SqlDatabases};
///
/// let [mut here, mut there] = [(); 2].map(|()| SqlDatabases::default());
/// there.add("payroll");
/// let [old, new] = [here.add("shop"), there.add("shop")].map(|id| id.unwrap());
/// let detached = here.detach(&Grant::Read(SqlDatabases::prefix_of(old))).unwrap();
/// assert_eq!(there.attach(&detached), Some(Grant::Read(SqlDatabases::prefix_of(new))));
/// ```
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct SqlDatabases {
    /// Ids are not used again, so the grants of a dropped database cover no other.
    last_id: u32,
    ids: BTreeMap<String, u32>,
    /// The names of the last dropped ones. They follow the record, where release 4 ignores them.
    #[serde(skip)]
    dropped: BTreeMap<u32, String>,
}

impl SqlDatabases {
    /// Returns the list with which each cluster begins.
    pub fn initial() -> Self {
        let mut databases = Self::default();
        databases.add("postgres");
        databases
    }

    /// Returns the id of each name.
    pub fn ids(&self) -> &BTreeMap<String, u32> {
        &self.ids
    }

    /// Returns the name of a database that exists.
    pub fn name_of(&self, id: u32) -> Option<&str> {
        self.ids.iter().find(|(_, known)| **known == id).map(|(name, _)| &**name)
    }

    /// Returns the id of a new database, or `None` if the name is taken.
    pub fn add(&mut self, name: &str) -> Option<u32> {
        if self.ids.contains_key(name) {
            return None;
        }
        self.last_id += 1;
        self.ids.insert(name.to_owned(), self.last_id);
        Some(self.last_id)
    }

    /// Returns the id that the name had, if any.
    pub fn remove(&mut self, name: &str) -> Option<u32> {
        let (name, id) = self.ids.remove_entry(name)?;
        if self.dropped.len() >= MAX_DROPPED {
            self.dropped.pop_first();
        }
        self.dropped.insert(id, name);
        Some(id)
    }

    /// Returns the key of the list.
    pub fn key() -> Bytes {
        Self::prefix_of(0)
    }

    /// Returns the prefix of all keys of a database.
    pub fn prefix_of(id: u32) -> Bytes {
        let digits = &id.to_be_bytes()[id.leading_zeros() as usize / 8..];
        match u8::try_from(id) {
            Ok(small @ ..SMALL_IDS) => [SQL_PREFIX, &[ZERO + small]].concat(),
            _ => [SQL_PREFIX, &[ZERO + SMALL_IDS + digits.len() as u8], digits].concat(),
        }
        .into()
    }

    /// Returns the prefix of the detached grants of a database.
    pub fn detached_prefix_of(name: &str) -> Bytes {
        named_prefix(DETACHED, name)
    }

    /// Returns the stored form.
    pub fn to_bytes(&self) -> Bytes {
        let mut out = vec![FORMAT];
        postcard::to_extend(self, &mut out).expect("a list always encodes");
        if !self.dropped.is_empty() {
            postcard::to_extend(&self.dropped, &mut out).expect("a list always encodes");
        }
        out.into()
    }

    /// Returns `None` for bytes that are no list.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (list, rest) = postcard::take_from_bytes(bytes.strip_prefix(&[FORMAT])?).ok()?;
        let dropped =
            if rest.is_empty() { BTreeMap::new() } else { postcard::from_bytes(rest).ok()? };
        Some(Self { dropped, ..list })
    }

    /// Returns the detached form of a grant, or `None` if the list does not know its id. A grant
    /// without an id stays as it is.
    pub fn detach(&self, grant: &Grant) -> Option<Grant> {
        let bytes = within_sql(grant).unwrap_or_default();
        let Some((id, rest)) = split_id(bytes) else { return Some(grant.clone()) };
        Some(match self.name_of(id) {
            Some(name) => with_prefix(grant, &Self::detached_prefix_of(name), rest),
            None => with_prefix(grant, &named_prefix(DROPPED, self.dropped.get(&id)?), bytes),
        })
    }

    /// Returns the attached form of a grant. It stays detached if no database has its name, and any
    /// other grant stays as it is. Returns `None` for that of a dropped database which the list
    /// does not know.
    pub fn attach(&self, grant: &Grant) -> Option<Grant> {
        if let Some((name, bytes)) = split_name(grant, DROPPED) {
            let (id, _) = split_id(bytes)?;
            let known = self.name_of(id).or(self.dropped.get(&id).map(String::as_str));
            return (known == Some(name)).then(|| with_prefix(grant, SQL_PREFIX, bytes));
        }
        let found =
            split_name(grant, DETACHED).and_then(|(name, rest)| Some((self.ids.get(name)?, rest)));
        Some(match found {
            Some((id, rest)) => with_prefix(grant, &Self::prefix_of(*id), rest),
            None => grant.clone(),
        })
    }
}

impl Grant {
    /// Returns the id of the database of SQL within which the grant lies.
    pub fn database_id(&self) -> Option<u32> {
        split_id(within_sql(self)?).map(|(id, _)| id)
    }

    /// Returns the name in a [detached](SqlDatabases::detach) grant.
    pub fn detached_name(&self) -> Option<&str> {
        split_name(self, DETACHED).map(|(name, _)| name)
    }

    /// Returns true if it is the grant of one database of SQL, in any form.
    pub fn is_of_database(&self) -> bool {
        self.database_id().is_some()
            || [DETACHED, DROPPED].iter().any(|form| split_name(self, *form).is_some())
    }
}

/// Returns the part of a grant's prefix that follows the one of SQL.
fn within_sql(grant: &Grant) -> Option<&[u8]> {
    match grant {
        Grant::Read(prefix) | Grant::Write(prefix) => prefix.strip_prefix(SQL_PREFIX),
        Grant::Administer => None,
    }
}

fn split_id(bytes: &[u8]) -> Option<(u32, &[u8])> {
    let (first, rest) = bytes.split_first()?;
    match first.checked_sub(ZERO)? {
        0 => None,
        small @ ..SMALL_IDS => Some((small.into(), rest)),
        large => {
            let length = Some(usize::from(large - SMALL_IDS)).filter(|it| (1..=4).contains(it))?;
            let (digits, rest) = rest.split_at_checked(length)?;
            Some((digits.iter().fold(0, |id, digit| id << 8 | u32::from(*digit)), rest))
        }
    }
}

fn named_prefix(form: u8, name: &str) -> Bytes {
    [SQL_PREFIX, &[form], name.as_bytes(), &[0]].concat().into()
}

fn split_name(grant: &Grant, form: u8) -> Option<(&str, &[u8])> {
    let bytes = within_sql(grant)?.strip_prefix(&[form])?;
    let end = bytes.iter().position(|byte| *byte == 0)?;
    Some((str::from_utf8(&bytes[..end]).ok()?, &bytes[end + 1..]))
}

fn with_prefix(grant: &Grant, database: &[u8], rest: &[u8]) -> Grant {
    let prefix = [database, rest].concat().into();
    if matches!(grant, Grant::Read(_)) { Grant::Read(prefix) } else { Grant::Write(prefix) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grant_follows_its_name_with_the_rest_of_its_prefix() {
        let list = |id| SqlDatabases {
            last_id: id,
            ids: [("é".to_owned(), id)].into(),
            ..Default::default()
        };
        let grant = |id| Grant::Write([&SqlDatabases::prefix_of(id), &b"\0t"[..]].concat().into());
        for (here, there) in [(1, 191), (192, 255), (256, u32::MAX), (u32::MAX, 1)] {
            let detached = list(here).detach(&grant(here)).unwrap();
            assert_eq!((detached.database_id(), detached.detached_name()), (None, Some("é")));
            assert_eq!(list(there).attach(&detached), Some(grant(there)));
            assert_eq!(SqlDatabases::default().attach(&detached), Some(detached));
            assert_eq!(list(there).detach(&grant(here)), None);
        }
    }

    #[test]
    fn grant_of_a_dropped_database_needs_its_name_and_its_id() {
        let mut list = SqlDatabases::initial();
        let grant = Grant::Read(SqlDatabases::prefix_of(list.add("shop").unwrap()));
        let before = SqlDatabases::from_bytes(&list.to_bytes()).unwrap();
        list.remove("shop");
        list.add("shop");
        let list = SqlDatabases::from_bytes(&list.to_bytes()).unwrap();
        let detached = list.detach(&grant).unwrap();
        for same in [&before, &list] {
            assert_eq!(same.attach(&detached).as_ref(), Some(&grant));
        }
        let mut other = SqlDatabases::initial();
        assert_eq!([other.add("payroll"), other.add("shop")], [Some(2), Some(3)]);
        assert_eq!(other.attach(&detached), None);
        // Release 4 reads the list like this.
        let (last_id, ids): (u32, BTreeMap<String, u32>) =
            postcard::from_bytes(&list.to_bytes()[1..]).unwrap();
        assert_eq!((last_id, &ids), (3, list.ids()));
    }

    #[test]
    fn grant_of_no_single_database_stays() {
        let prefixes = [Bytes::new(), "a".into(), SQL_PREFIX.into(), SqlDatabases::key()];
        for grant in prefixes.map(Grant::Read).into_iter().chain([Grant::Administer]) {
            assert_eq!(SqlDatabases::default().detach(&grant), Some(grant));
        }
    }
}
