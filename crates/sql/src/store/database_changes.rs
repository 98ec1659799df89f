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

use super::{
    databases::{decode_databases, keys_of, lock_databases},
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
        let tx = self.locking().await?;
        let databases = lock_databases(tx).await?.unwrap_or_default();
        store.add_database(tx, databases, name, rules).await
    }

    /// The sessions that begin after the commit get the new settings.
    pub(crate) async fn alter_database(
        &mut self,
        name: &str,
        change: &DatabaseChange,
    ) -> Result<()> {
        self.store.check_finalized("a change of a database").await?;
        let tx = self.locking().await?;
        // This lock keeps the database from being dropped.
        let databases = tx.get(SqlDatabases::key()).await.map_err(of_client)?;
        let databases = databases.map(|bytes| decode_databases(&bytes)).transpose()?;
        let key = keys_of(&databases.unwrap_or_default(), name)?.properties();
        let stored = tx.get_for_update(key.clone()).await.map_err(of_client)?;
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
        tx.put(key, properties.encode()).map_err(of_client)
    }

    /// Returns false if it does not exist.
    pub(crate) async fn drop_database(&mut self, name: &str) -> Result<bool> {
        if name == self.catalog.database {
            fail!(ObjectInUse, "cannot drop the currently open database");
        }
        let tx = self.locking().await?;
        let mut databases = lock_databases(tx).await?.unwrap_or_default();
        let Some(id) = databases.remove(name) else { return Ok(false) };
        tx.put(SqlDatabases::key(), databases.to_bytes()).map_err(of_client)?;
        tx.clear_span(Prefix(Keys(id).prefix(&[]))).map(|()| true).map_err(of_client)
    }
}
