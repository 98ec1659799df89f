//! The versions of a cluster: the one list of changes to messages and stored data.
//!
//! A program decodes everything of all versions that it knows. It writes and sends only what the
//! version of its cluster has, so that the previous program can run beside it, or replace it.
//!
//! To change a message, a record or a rule of applying:
//! 1. Append a version to [`VERSIONS`], unless the last one is not released yet.
//! 2. Give the new form a tag of its own, and use it only from that version on. A rule of applying
//!    must follow from the tag of the entry: replicas learn of a version at different times.
//! 3. Use the new form in `tests/released/upgrade.rs`.
//!
//! `docs/design/upgrades.md` describes how a cluster changes its version.

use std::fmt;

use bytes::{BufMut, BytesMut};
use serde::{Deserialize, Serialize};

use crate::{Decode, Encode, Reader, WireError};

/// A version of a cluster's protocol and stored data. It may be newer than this build.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ClusterVersion(pub u8);

/// The differences between a version and the one before.
#[derive(Debug)]
pub struct VersionInfo {
    /// The version.
    pub version: ClusterVersion,
    /// The format of the data directories, which earlier programs refuse.
    pub data_format: u32,
    /// The oldest version of a client that can follow such a cluster.
    pub oldest_client: ClusterVersion,
    /// The changes, as `palisade status` prints them.
    pub brings: &'static [&'static str],
}

/// All versions that this build knows, oldest first. Released rows never change.
pub const VERSIONS: &[VersionInfo] = &[
    VersionInfo {
        version: ClusterVersion::OLDEST,
        data_format: 9,
        oldest_client: ClusterVersion::OLDEST,
        brings: &[],
    },
    VersionInfo {
        version: ClusterVersion::RECORDED_VERSIONS,
        data_format: 10,
        oldest_client: ClusterVersion::OLDEST,
        brings: &[
            "the cluster version is recorded in range 0 and in each log",
            "replicas are compared by their content instead of its encoding",
            "`palisade recover` continues a cluster whose majority is lost",
            "`clock.source = \"cluster\"` lets the cluster keep its own time",
            "`palisade node add` takes host names",
            "a commit may cover 1,024 ranges instead of 64",
            "the log removes the files that it no longer needs",
            "ranges split, merge and change their shards",
            "a transaction may write a million keys or 256 MiB",
            "a value may have 16 MiB",
            "watches wait at the nodes instead of polling",
            "conditions and arithmetic over several ranges commit in one round",
            "change feeds",
            "users and roles",
            "keys with a time to live, and leases",
        ],
    },
    VersionInfo {
        version: ClusterVersion::CONFIRMED_TIME,
        data_format: 11,
        oldest_client: ClusterVersion::OLDEST,
        brings: &[
            "a restart without several nodes takes seconds instead of minutes",
            "a range refuses values that its other replicas have no room for",
            "queues, relays and leases work in a full database",
            "the renewals of a lease wait for no commit",
            "a key is absent from its deadline on, and a write can keep its expiry",
            "puts and deletes that arrive together share an entry of the log",
            "transactions over several ranges share entries and messages",
            "scans and locks of spans wait for a large commit only if it writes one of their keys",
            "busy typed tables check their schemas by read leases",
            "SQL, and grants of its databases",
        ],
    },
    VersionInfo {
        version: ClusterVersion::BOUND_REQUESTS,
        data_format: 12,
        oldest_client: ClusterVersion::OLDEST,
        brings: &[
            "a restore ends the sessions of SQL, and the renewals of leases",
            "SQL stores the types and options that release 4 lacks",
            "transactions of SQL queue for their locks, and keep them",
            "sessions of SQL see and end those of other nodes",
            "DDL does not wait for the end of a read lease",
            "reads of many keys and spans share a request",
            "shards filter and aggregate the rows of SQL",
            "commits add to the columns of SQL without locked reads",
            "leaders move to the node whose SQL sends most of their requests",
            "moves keep the changes that a feed has not read",
        ],
    },
];

impl ClusterVersion {
    /// The version of release 2, whose programs state none.
    pub const OLDEST: Self = Self(19);

    /// Nodes state and record versions, and compare replicas by their content.
    pub const RECORDED_VERSIONS: Self = Self(20);

    /// A node serves by the cluster's time only while the timekeeper confirms it.
    pub const CONFIRMED_TIME: Self = Self(21);

    /// Heartbeats state a lack of room, and requests may have hints: that a commit makes room, or
    /// that a read may be speculative.
    pub const STATED_ROOM: Self = Self(21);

    /// The reaper reads the records of renewals.
    pub const RENEWAL_RECORDS: Self = Self(21);

    /// A row may have a deadline.
    pub const DEADLINES: Self = Self(21);

    /// A leader may raise the position of a new change feed. An earlier program would answer a
    /// repeated request with less.
    pub const RAISED_POSITIONS: Self = Self(21);

    /// An entry may hold several commands.
    pub const BATCHES: Self = Self(21);

    /// A message between two shards may hold several messages between ranges.
    pub const BUNDLES: Self = Self(21);

    /// A frame between two programs of this version may hold several messages.
    pub const SHARED_FRAMES: Self = Self(21);

    /// A snapshot may have rows and a history.
    pub const HISTORY_BESIDE_ROWS: Self = Self(21);

    /// A chunk of a large transaction may have an outline of its keys.
    pub const KEY_OUTLINES: Self = Self(21);

    /// A read that waits for a large transaction may learn of its progress.
    pub const INSTALL_PROGRESS: Self = Self(21);

    /// A range grants read leases, and a commit may have a deadline.
    pub const READ_LEASES: Self = Self(21);

    /// SQL may store its rows, and a grant of a prefix among them counts.
    pub const SQL: Self = Self(21);

    /// System keys may hold invitations of nodes, and the progress of scheduled backups.
    pub const OPERATOR_RECORDS: Self = Self(21);

    /// A request may be bound to the data of a timestamp, which a later restore replaces.
    pub const BOUND_REQUESTS: Self = Self(22);

    /// A heartbeat may state that a shard lacks files or memory.
    pub const STATED_RESOURCES: Self = Self(22);

    /// SQL may store descriptors with tagged fields, and values that release 4 can't read.
    pub const TAGGED_DESCRIPTORS: Self = Self(22);

    /// An owner of locks may be [patient](crate::Patience).
    pub const PATIENT_LOCKS: Self = Self(22);

    /// A node lists and signals its sessions of SQL.
    pub const SQL_SESSIONS: Self = Self(22);

    /// The holders of a read lease may give it back, and an entry may end it.
    pub const RECALLED_LEASES: Self = Self(22);

    /// A request may read several keys and spans.
    pub const READ_MANY: Self = Self(22);

    /// A scan may have a [program](crate::program).
    pub const SCAN_PROGRAMS: Self = Self(22);

    /// A write may be an [increment](crate::Increment).
    pub const INCREMENTS: Self = Self(22);

    /// A report of load may have the use of CPU and disk, the borders of a range, and the node that
    /// sends most of its requests. A status may name ascending keys.
    pub const EXTENDED_LOAD: Self = Self(22);

    /// Replicas ask each other for the beginning of their histories, before a move removes one.
    pub const HISTORY_QUERIES: Self = Self(22);

    /// The newest version that this build knows.
    pub const NEWEST: Self = VERSIONS[VERSIONS.len() - 1].version;

    /// Returns the newest version that a data directory of a format may hold.
    pub fn of_data_format(data_format: u32) -> Self {
        let newest = VERSIONS.iter().rfind(|known| known.data_format <= data_format);
        newest.map_or(Self::OLDEST, |known| known.version)
    }

    /// Returns the row of this version in [`VERSIONS`], or the nearest one if it has none.
    pub fn info(self) -> &'static VersionInfo {
        VERSIONS.iter().rfind(|known| known.version <= self).unwrap_or(&VERSIONS[0])
    }

    /// Returns the changes of all later versions that this build knows.
    pub fn later_changes(self) -> impl Iterator<Item = &'static str> {
        let later = VERSIONS.iter().filter(move |known| known.version > self);
        later.flat_map(|known| known.brings).copied()
    }

    /// Appends the version as the last field of a record. The oldest version has no such field.
    pub fn encode_last(self, out: &mut impl BufMut) {
        if self > Self::OLDEST {
            out.put_u8(self.0);
        }
    }

    /// Decodes the rest of a record, as [`ClusterVersion::encode_last`] wrote it.
    ///
    /// # Errors
    ///
    /// [`WireError`] if the bytes are no version that this build knows. Not retryable.
    pub fn decode_last(rest: &[u8]) -> Result<Self, WireError> {
        match *rest {
            [] => Ok(Self::OLDEST),
            [tag] if Self::OLDEST < Self(tag) && Self(tag) <= Self::NEWEST => Ok(Self(tag)),
            [tag] => Err(WireError::UnknownTag { what: "cluster version", tag }),
            _ => Err(WireError::TrailingBytes(rest.len())),
        }
    }
}

impl fmt::Display for ClusterVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// How far a node has come in an upgrade. `cluster <= directory <= program`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodeVersions {
    /// The newest version that its program knows.
    pub program: ClusterVersion,
    /// Its data directory durably refuses programs below this version. Never decreases.
    pub directory: ClusterVersion,
    /// The version that it uses. Never decreases.
    pub cluster: ClusterVersion,
}

impl NodeVersions {
    /// The versions of a node that states none.
    pub const OLDEST: Self = Self {
        program: ClusterVersion::OLDEST,
        directory: ClusterVersion::OLDEST,
        cluster: ClusterVersion::OLDEST,
    };
}

impl Encode for NodeVersions {
    fn encode(&self, out: &mut BytesMut) {
        out.put_slice(&[self.program.0, self.directory.0, self.cluster.0]);
    }
}

impl Decode for NodeVersions {
    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        let [program, directory, cluster] = reader.array()?.map(ClusterVersion);
        if ![ClusterVersion::OLDEST, cluster, directory, program].is_sorted() {
            return Err(WireError::Invalid("the versions of a node contradict each other"));
        }
        Ok(Self { program, directory, cluster })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A directory names only its format, so each version needs a format of its own.
    #[test]
    fn each_version_has_the_next_number_and_format() {
        for pair in VERSIONS.windows(2) {
            assert_eq!(pair[1].version.0, pair[0].version.0 + 1);
            assert_eq!(pair[1].data_format, pair[0].data_format + 1);
            assert!(pair[1].oldest_client >= pair[0].oldest_client && !pair[1].brings.is_empty());
        }
        for known in VERSIONS {
            assert_eq!(ClusterVersion::of_data_format(known.data_format), known.version);
        }
    }

    #[test]
    fn oldest_version_adds_no_byte_to_a_record() {
        for known in VERSIONS {
            let mut out = Vec::new();
            known.version.encode_last(&mut out);
            assert_eq!(out.is_empty(), known.version == ClusterVersion::OLDEST);
            assert_eq!(ClusterVersion::decode_last(&out), Ok(known.version));
        }
        assert!(ClusterVersion::decode_last(&[ClusterVersion::NEWEST.0 + 1]).is_err());
    }
}
