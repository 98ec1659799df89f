//! Creates, changes and drops databases.

use palisade_access::SqlDatabases;
use palisade_client::Prefix;
use palisade_sql_plan::{
    catalog::{Properties, keys::Keys},
    settings::Settings,
    syntax::ast::DatabaseChange,
};
use palisade_sql_values::{
    characters::{CharacterRules, unicode_version},
    collation::ICU_VERSION,
    error::Result,
};
use palisade_wire::Strength;

use super::{
    databases::{decode_databases, keys_of},
    errors::of_client,
    transaction::Transaction,
};

impl Transaction {
    pub(crate) async fn create_database(
        &mut self,
        name: &str,
        rules: Option<CharacterRules>,
    ) -> Result<()> {
        let store = self.store.clone();
        let databases = self.lock_databases(Strength::Exclusive).await?;
        store.add_database(self.locking().await?, databases, name, rules).await
    }

    async fn lock_databases(&mut self, strength: Strength) -> Result<SqlDatabases> {
        let key = SqlDatabases::key();
        let stored =
            self.wait_for(async |tx| tx.get_locked(&[], &[(&key, strength)]).await).await?;
        stored[0].as_ref().map_or(Ok(SqlDatabases::default()), |bytes| decode_databases(bytes))
    }

    /// The sessions that begin after the commit get the new settings.
    pub(crate) async fn alter_database(
        &mut self,
        name: &str,
        change: &DatabaseChange,
    ) -> Result<()> {
        self.store.check_finalized("a change of a database").await?;
        // This lock keeps the database from being dropped.
        let key = keys_of(&self.lock_databases(Strength::Shared).await?, name)?.properties();
        let stored = self.wait_for(async |tx| tx.get_for_update(key.clone()).await).await?;
        let mut properties = Properties::decode(&stored.unwrap_or_default())?;
        match change {
            DatabaseChange::Set(setting, value) => {
                let setting = Settings::name_in_database(setting, value.as_deref())?;
                match value {
                    Some(value) => properties.settings.insert(setting, value.clone()),
                    None => properties.settings.remove(&setting),
                };
            }
            DatabaseChange::ResetAll => properties.settings.clear(),
            DatabaseChange::RefreshVersion => {
                properties.unicode_version = unicode_version();
                properties.icu_version = ICU_VERSION.to_owned();
            }
        }
        self.locking().await?.put(key, properties.encode()).map_err(of_client)
    }

    /// Returns false if it does not exist.
    pub(crate) async fn drop_database(&mut self, name: &str) -> Result<bool> {
        if name == self.catalog.database {
            fail!(ObjectInUse, "cannot drop the currently open database");
        }
        let mut databases = self.lock_databases(Strength::Exclusive).await?;
        let Some(id) = databases.remove(name) else { return Ok(false) };
        let tx = self.locking().await?;
        tx.put(SqlDatabases::key(), databases.to_bytes()).map_err(of_client)?;
        tx.clear_span(Prefix(Keys(id).prefix(&[]))).map(|()| true).map_err(of_client)
    }
}
