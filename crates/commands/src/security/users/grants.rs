//! Grants as arguments, as text and as JSON.

use std::{collections::BTreeSet, ffi::OsString};

use clap::{ArgGroup, Args};
use palisade::{Bytes, Client, table_prefixes};
use palisade_access::{Grant, SqlDatabases};
use palisade_backup::read_databases;
use palisade_sql::Store;
use serde::{Deserialize, Serialize};

use crate::{
    Failure,
    escape::{escape, unescape},
    failed,
    key_arguments::Spelling,
};

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("rights").multiple(true).required(true)))]
#[command(group(ArgGroup::new("access").multiple(true).requires("keys")))]
#[command(group(ArgGroup::new("keys").multiple(true).requires("access")))]
pub(super) struct GrantArguments {
    /// Reading and watching the keys
    #[arg(long, groups = ["rights", "access"])]
    read: bool,
    /// Writing and deleting the keys. It does not include reading
    #[arg(long, groups = ["rights", "access"])]
    write: bool,
    /// The keys that begin with this; may be repeated
    #[arg(long, group = "keys")]
    prefix: Vec<OsString>,
    /// The rows, indexes and schema of a typed table; may be repeated
    #[arg(long, value_name = "NAME", group = "keys")]
    table: Vec<String>,
    /// All that a database of SQL contains; may be repeated
    #[arg(long, value_name = "NAME", group = "keys")]
    database: Vec<String>,
    /// All keys
    #[arg(long, group = "keys", conflicts_with_all = ["prefix", "table", "database"])]
    all_keys: bool,
    /// Changing nodes, ranges, users and roles
    #[arg(long, group = "rights")]
    administer: bool,
    #[command(flatten)]
    spelling: Spelling,
}

impl GrantArguments {
    /// Returns each of the grants once. A login needs to read the list of databases, so that comes
    /// with each database.
    pub(super) async fn to_give(&self, client: &Client) -> Result<BTreeSet<Grant>, Failure> {
        let mut grants = self.without_databases()?;
        for name in &self.database {
            grants.extend(self.rights_to(prefix_of(client, name).await?));
            grants.insert(Grant::Read(SqlDatabases::key()));
        }
        Ok(grants)
    }

    /// Returns the grants that a role is to lose. It may hold one of a database that is absent.
    pub(super) async fn to_revoke(
        &self,
        client: &Client,
        held: &BTreeSet<Grant>,
    ) -> Result<BTreeSet<Grant>, Failure> {
        let mut grants = self.without_databases()?;
        for name in &self.database {
            let detached = self.rights_to(SqlDatabases::detached_prefix_of(name));
            let detached = Vec::from_iter(detached.filter(|grant| held.contains(grant)));
            match existing_prefix_of(client, name).await? {
                Some(prefix) => {
                    let is_wanted = |grant: &Grant| detached.is_empty() || held.contains(grant);
                    grants.extend(self.rights_to(prefix).filter(is_wanted));
                }
                None if detached.is_empty() => {
                    return Err(failed(format!("database \"{name}\" does not exist")));
                }
                None => {}
            }
            grants.extend(detached);
        }
        Ok(grants)
    }

    fn without_databases(&self) -> Result<BTreeSet<Grant>, Failure> {
        let of_keys = self.prefixes()?.into_iter().flat_map(|prefix| self.rights_to(prefix));
        Ok(of_keys.chain(self.administer.then_some(Grant::Administer)).collect())
    }

    fn rights_to(&self, prefix: Bytes) -> impl Iterator<Item = Grant> + use<> {
        let read = self.read.then(|| Grant::Read(prefix.clone()));
        read.into_iter().chain(self.write.then_some(Grant::Write(prefix)))
    }

    fn prefixes(&self) -> Result<Vec<Bytes>, Failure> {
        // An unset variable in a script would select all keys.
        if self.prefix.iter().any(|prefix| prefix.is_empty()) {
            return Err(Failure::Usage(
                "--prefix is empty: give it a value, or use --all-keys".into(),
            ));
        }
        if self.table.iter().any(String::is_empty) {
            return Err(Failure::Usage("--table is empty: give it the name of a table".into()));
        }
        let typed = self.prefix.iter().map(|prefix| self.spelling.bytes("the prefix", prefix));
        let of_tables = self.table.iter().flat_map(|name| table_prefixes(name));
        typed.chain(of_tables.chain(self.all_keys.then(Bytes::new)).map(Ok)).collect()
    }
}

/// Like a login, it creates the database `postgres` at the first use of SQL. The user who gets the
/// grant may lack the right to do that.
async fn prefix_of(client: &Client, database: &str) -> Result<Bytes, Failure> {
    let store = Store::connect(client, Default::default(), Default::default()).await;
    store.map_err(failed)?.prefix(database).await.map_err(failed)
}

/// Returns `None` if the database does not exist.
async fn existing_prefix_of(client: &Client, database: &str) -> Result<Option<Bytes>, Failure> {
    let databases = read_databases(client).await.map_err(failed)?;
    let databases = databases.unwrap_or_else(SqlDatabases::initial);
    Ok(databases.ids().get(database).copied().map(SqlDatabases::prefix_of))
}

/// Returns true if two grants give the same right, and share a key if they have any.
pub(super) fn overlap(one: &Grant, other: &Grant) -> bool {
    match (one, other) {
        (Grant::Read(one), Grant::Read(other)) | (Grant::Write(one), Grant::Write(other)) => {
            one.starts_with(other) || other.starts_with(one)
        }
        _ => one == other,
    }
}

/// Describes grants in order. Those that together cover a typed table become one line.
pub(super) fn describe<'a>(grants: impl IntoIterator<Item = &'a Grant>) -> Vec<String> {
    let grants: BTreeSet<_> = grants.into_iter().collect();
    let lines = grants.iter().map(|it| {
        describe_table(it, &grants)
            .or_else(|| describe_detached(it))
            .unwrap_or_else(|| it.to_string())
    });
    let mut lines: Vec<_> = lines.collect();
    lines.dedup();
    lines
}

fn describe_detached(grant: &Grant) -> Option<String> {
    let verb = if matches!(grant, Grant::Read(_)) { "read" } else { "write" };
    Some(format!("{verb} database {:?} once a restore brings it", grant.detached_name()?))
}

/// Describes the table of which `grant` covers a part, if `all` covers its other parts.
fn describe_table(grant: &Grant, all: &BTreeSet<&Grant>) -> Option<String> {
    let (verb, prefix, same_right): (_, _, fn(Bytes) -> Grant) = match grant {
        Grant::Read(prefix) => ("read", prefix, Grant::Read),
        Grant::Write(prefix) => ("write", prefix, Grant::Write),
        Grant::Administer => return None,
    };
    let name = str::from_utf8(prefix.split(|byte| *byte == 0).next()?).ok()?;
    let parts: Vec<_> = table_prefixes(name).into_iter().map(same_right).collect();
    let is_whole = parts.contains(grant) && parts.iter().all(|part| all.contains(part));
    is_whole.then(|| format!("{verb} table {name:?}"))
}

/// Grants in JSON. The prefixes are escaped, and the empty one covers all keys.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct JsonGrants {
    read: Vec<String>,
    write: Vec<String>,
    administer: bool,
}

impl JsonGrants {
    pub(super) fn of<'a>(grants: impl IntoIterator<Item = &'a Grant>) -> Self {
        let mut json = Self::default();
        for grant in grants {
            match grant {
                Grant::Read(prefix) => json.read.push(escape(prefix)),
                Grant::Write(prefix) => json.write.push(escape(prefix)),
                Grant::Administer => json.administer = true,
            }
        }
        json
    }

    pub(super) fn parse(&self) -> Result<BTreeSet<Grant>, String> {
        let prefix = |text: &String| match unescape(text.as_bytes()) {
            Ok(bytes) => Ok(Bytes::from(bytes)),
            Err(cause) => Err(format!("the prefix {text:?}: {cause}")),
        };
        let read = self.read.iter().map(|text| prefix(text).map(Grant::Read));
        let write = self.write.iter().map(|text| prefix(text).map(Grant::Write));
        read.chain(write).chain(self.administer.then_some(Ok(Grant::Administer))).collect()
    }
}
