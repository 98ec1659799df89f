//! The keys of a database. Their bytes have the order of their values.
//!
//! ```text
//! 0                                    the format, and the ids of the databases
//! database  0       0      counter     the last number that was reserved
//! database  0       1                  the version of the catalog
//! database  0       1      0           the mark of a catalog in the tagged format
//! database  0       1      object      a descriptor
//! database  0       2      name        an advisory lock
//! database  0       3                  the properties of the database
//! database  0       4      session     the advisory locks of a session that waits
//! database  0       5      name        a name that DDL locks, without a value
//! database  0       6      table       the statistics of a table
//! database  object  0                  the guard: the version of that descriptor
//! database  object  1      row key     the columns that the key does not give
//! database  object  index  columns     the row key, which also ends the key unless that is unique
//! ```
//!
//! If the rows or an index are sharded by hash, a [bucket](super::Buckets) precedes the row key or
//! the columns. It is no part of the row key.

use bytes::{BufMut, Bytes};
use palisade_sql_values::{
    integer_encoding::{read_integer, write_integer},
    types::Oid,
};
use palisade_wire::SQL_PREFIX;

/// The keys of the database with this id.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Keys(pub Oid);

impl Keys {
    /// Returns the beginning of the keys with these numbers behind that of the database.
    pub fn prefix(self, numbers: &[u32]) -> Vec<u8> {
        let mut key = Vec::with_capacity(32);
        key.extend(SQL_PREFIX);
        for number in [self.0].iter().chain(numbers) {
            write_integer((*number).into(), &mut key);
        }
        key
    }

    /// Returns the database, the table and the number of the index of a row or an entry. Returns
    /// `None` for any other key.
    pub fn parse(key: &[u8]) -> Option<(Self, Oid, u32)> {
        let mut rest = key.strip_prefix(SQL_PREFIX)?;
        let mut number = || u32::try_from(read_integer(&mut rest)?).ok().filter(|it| *it > 0);
        Some((Self(number()?), number()?, number()?))
    }

    /// Returns the key of a counter. Counters come first, so that no lock on a span of other keys
    /// covers them.
    pub fn counter(self, id: Oid) -> Bytes {
        self.prefix(&[0, 0, id]).into()
    }

    /// Returns the key of the catalog's version. The keys of all descriptors begin with it.
    pub fn version(self) -> Bytes {
        self.prefix(&[0, 1]).into()
    }

    /// Returns the key that has the format of the descriptors, unless that is the one of release 4.
    /// Release 4 takes it for a descriptor that it can't read, also if all objects are dropped.
    pub fn format(self) -> Bytes {
        self.descriptor(0)
    }

    /// Returns the key of an object's descriptor.
    pub fn descriptor(self, id: Oid) -> Bytes {
        self.prefix(&[0, 1, id]).into()
    }

    /// Returns the key that the holder of an advisory lock has leased.
    pub fn advisory_lock(self, name: i128) -> Bytes {
        let mut key = self.prefix(&[0, 2]);
        key.put_i128(name);
        key.into()
    }

    /// Returns the name in the key of an advisory lock.
    pub fn advisory_name(key: &[u8]) -> i128 {
        i128::from_be_bytes(*key.last_chunk().expect("the key ends with the name"))
    }

    /// Returns the key of the database's [properties](super::Properties).
    pub fn properties(self) -> Bytes {
        self.prefix(&[0, 3]).into()
    }

    /// Returns the beginning of the keys of waiting sessions.
    pub fn wait_records(self) -> Vec<u8> {
        self.prefix(&[0, 4])
    }

    /// Returns the key of a waiting session, which has chosen a random number.
    pub fn wait_record(self, number: u64) -> Bytes {
        [&self.wait_records()[..], &number.to_be_bytes()].concat().into()
    }

    /// Returns the key whose lock reserves a name for an object. It is never written.
    pub fn name_lock(self, name: &str) -> Bytes {
        [&self.prefix(&[0, 5]), name.as_bytes()].concat().into()
    }

    /// Returns the beginning of the keys of all statistics.
    pub fn all_statistics(self) -> Vec<u8> {
        self.prefix(&[0, 6])
    }

    /// Returns the key of the [statistics](crate::statistics::Analysis) of a table. They are no
    /// part of its descriptor, so new ones change no guard.
    pub fn statistics(self, table: Oid) -> Bytes {
        self.prefix(&[0, 6, table]).into()
    }

    /// Returns the key of an object's guard. It lies in the range of the first rows.
    pub fn guard(self, id: Oid) -> Bytes {
        self.prefix(&[id, 0]).into()
    }
}
