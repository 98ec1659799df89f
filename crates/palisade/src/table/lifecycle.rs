//! The calls that open a table, and that drop its indexes, its schema or all of it.

use std::sync::Arc;

use palisade_client::{Commit, Prefix};

use super::{
    AnyIndex, Key, StableName, Table, TableClient, Value, layout::Layout, schema::Schema,
    schema_change, writer::Writer,
};

impl<K, V, D: TableClient> Table<K, V, D>
where
    K: Key + StableName + 'static,
    V: Value + StableName + 'static,
{
    /// Opens a table. Records the [names](StableName) of its types the first time, and checks them
    /// later. With an asynchronous client, await the result.
    ///
    /// If the table has rows but no recorded types, its first 64 rows must decode. Each write, and
    /// each read in a transaction, checks the record again. That costs a transaction one read for
    /// each table that it uses.
    ///
    /// # Errors
    ///
    /// - [`SchemaMismatch`](crate::ClientError::SchemaMismatch): the table has other types, or an
    ///   index. Not retryable.
    /// - [`NotPermitted`](crate::Rejection::NotPermitted): the user may not read the table's
    ///   [keys](crate::table_prefixes), or may only read them and no writer has opened the table
    ///   yet. Not retryable.
    /// - As for [`Table::row`] and [`Client::commit`](crate::Client::commit). It is safe to open
    ///   the table again after an unknown outcome.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let db = open_blocking("mem:")?;
    /// let stock: Table<String, u64, _> = Table::open(&db, "stock")?;
    /// assert!(Table::<String, f64, _>::open(&db, "stock").is_err());
    /// # Ok::<(), Error>(())
    /// ```
    pub fn open(database: &D, name: &str) -> D::Output<Self> {
        Self::open_with(database, name, &[])
    }

    /// Opens a table as [`Table::open`] does, with all of its [indexes](crate::Index): at most
    /// [`MAX_INDEXES`](crate::MAX_INDEXES), in any order.
    ///
    /// Builds new indexes over the existing rows before it returns, in commits of about 1,000
    /// entries that each have three tries with the client's time limit. Other programs read and
    /// write the table meanwhile. From the last commit on, tables that were opened without the new
    /// indexes can only read. If the build is interrupted, the next call completes it.
    ///
    /// # Errors
    ///
    /// - [`SchemaMismatch`](crate::ClientError::SchemaMismatch): a recorded index is missing or
    ///   differs, two indexes have one name, there are too many, or a drop or a build of other
    ///   indexes has ended the build. Not retryable.
    /// - [`DuplicateKey`](crate::ClientError::DuplicateKey), or an error of [`Table::row`]: a row
    ///   can't be indexed. The new indexes are removed. Not retryable.
    /// - As for [`Table::open`].
    ///
    /// # Panics
    ///
    /// If the function of a new index panics on a row. The new indexes are removed first.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; futures_lite::future::block_on(async { let db = open("mem:").await?;
    /// const AMOUNT: Index<u32, String, u32> = Index::new("amount", |_, amount| *amount);
    ///
    /// let stock = Table::open_with(&db, "stock", &[&AMOUNT]).await?;
    /// let scarce = stock.rows(AMOUNT.range(..10)).all().await?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub fn open_with(database: &D, name: &str, indexes: &[&dyn AnyIndex<K, V>]) -> D::Output<Self> {
        Self::establish(database, name, indexes, false)
    }

    /// Opens a table as [`Table::open_with`] does, and records that its rows may expire with their
    /// index entries. Each write of a row then writes all of its entries. From then on, every
    /// program must open the table with this call.
    ///
    /// # Errors
    ///
    /// As for [`Table::open_with`].
    ///
    /// # Panics
    ///
    /// As for [`Table::open_with`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let db = open_blocking("mem:")?;
    /// const USER: Index<u64, String, u64> = Index::new("user", |_, user| *user);
    ///
    /// let sessions = Table::open_expiring(&db, "sessions", &[&USER])?;
    /// sessions.put_expiring("f3a9", &42, std::time::Duration::from_secs(1_800))?;
    /// # Ok::<(), Error>(())
    /// ```
    pub fn open_expiring(
        database: &D,
        name: &str,
        indexes: &[&dyn AnyIndex<K, V>],
    ) -> D::Output<Self> {
        Self::establish(database, name, indexes, true)
    }

    fn establish(
        database: &D,
        name: &str,
        indexes: &[&dyn AnyIndex<K, V>],
        may_expire: bool,
    ) -> D::Output<Self> {
        let (database, layout) = (database.clone(), Arc::new(Layout::new(name)));
        let indexes: Vec<_> = indexes.iter().map(|index| index.indexer()).collect();
        let kinds = indexes.iter().map(|index| (index.name, index.kind.clone()));
        let schema = Schema::new(K::stable_name(), V::stable_name(), kinds);
        let schema = if may_expire { schema.expiring() } else { schema };
        D::output(async move {
            schema_change::establish(database.async_client(), &layout, &schema, &indexes).await?;
            let writer = Arc::new(Writer::new(layout.clone(), &schema, indexes));
            Ok(Self { database, layout, writer })
        })
    }
}

impl<K, V, D: TableClient> Table<K, V, D> {
    /// Removes an index and its entries in one commit. Returns true if it existed, or was being
    /// built. That also ends a build of other indexes. Tables that were opened with the index can't
    /// write any more. A program that still declares the index builds it again when it next opens
    /// the table.
    ///
    /// It also works on a table from [`Table::unchecked`], so it needs no declaration of the index.
    ///
    /// # Errors
    ///
    /// As for [`Client::commit`](crate::Client::commit), and
    /// [`SchemaMismatch`](crate::ClientError::SchemaMismatch) if the schema can't be read.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let db = open_blocking("mem:")?;
    /// Table::<String, u32, _>::unchecked(&db, "stock").drop_index("amount")?;
    /// # Ok::<(), Error>(())
    /// ```
    pub fn drop_index(self, name: &str) -> D::Output<bool> {
        let (database, layout, name) = (self.database, self.layout, name.to_owned());
        D::output(async move {
            schema_change::drop_index(database.async_client(), &layout, &name).await
        })
    }

    /// Removes the recorded types and all indexes in one commit, and keeps the rows. The next
    /// [`Table::open`] records its own types. Until then, opened tables can't write.
    ///
    /// # Errors
    ///
    /// As for [`Client::commit`](crate::Client::commit).
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let db = open_blocking("mem:")?;
    /// # let stock: Table<String, u32, _> = Table::open(&db, "stock")?;
    /// stock.drop_schema()?;
    /// let stock: Table<String, i32, _> = Table::open(&db, "stock")?;
    /// # Ok::<(), Error>(())
    /// ```
    pub fn drop_schema(self) -> D::Output<()> {
        self.drop_schema_with(Commit::new())
    }

    /// Deletes all rows, the indexes and the recorded types in one commit, for a table of any size.
    ///
    /// # Errors
    ///
    /// As for [`Client::commit`](crate::Client::commit).
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; let db = open_blocking("mem:")?;
    /// # let stock: Table<String, u32, _> = Table::open(&db, "stock")?;
    /// stock.put("nails", &100)?;
    /// stock.drop_table()?;
    /// assert!(db.scan(..).all()?.is_empty());
    /// # Ok::<(), Error>(())
    /// ```
    pub fn drop_table(self) -> D::Output<()> {
        let rows = Commit::new().clear_span(Prefix(self.layout.row_prefix()));
        self.drop_schema_with(rows)
    }

    fn drop_schema_with(self, writes: Commit) -> D::Output<()> {
        let Self { database, layout, .. } = self;
        let commit = writes.delete(layout.schema_key()).delete(layout.build_key());
        let commit = commit.clear_span(Prefix(layout.indexes_prefix()));
        D::output(async move { database.async_client().commit(commit).await.map(drop) })
    }
}
