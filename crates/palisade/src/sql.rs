//! SQL within a Rust program, over any client: `mem:`, `file:` or a cluster.
//!
//! The dialect is that of PostgreSQL 15, and the tables are those that the listeners serve. The
//! futures run on any executor.
//!
//! ```
//! # palisade_client::block_on(async {
//! use palisade::sql::Connection;
//!
//! let db = palisade::open("mem:").await?;
//! let mut sql = Connection::open(&db, "postgres").await?;
//! sql.execute("CREATE TABLE users (id int PRIMARY KEY, name text)", &[]).await?;
//!
//! let insert = sql.prepare("INSERT INTO users VALUES ($1, $2)").await?;
//! assert_eq!(sql.execute(&insert, &[&42, &"Ann"]).await?, 1);
//! let taken = sql.execute(&insert, &[&42, &"Bob"]).await.unwrap_err();
//! assert_eq!(taken.sqlstate(), "23505");
//!
//! let rows = sql.query("SELECT name FROM users WHERE id = $1", &[&42]).await?;
//! assert_eq!(rows[0].get::<String>("name")?, "Ann");
//! # Ok::<(), Box<dyn std::error::Error>>(()) }).unwrap();
//! ```

use std::{io, sync::LazyLock};

use palisade_client::Client;
use palisade_encryption::{Cipher, EncryptionKey, Encryptor};
pub use palisade_sql::api::{Error, FromSql, Row, Statement, ToSql};
use palisade_sql::{SpillCipher, SpillDisk, api};

/// All connections of the process share its limit.
static SPILL_DISK: LazyLock<SpillDisk> = LazyLock::new(|| SpillDisk::temporary(new_cipher));

/// A session, with a thread of its own. The [module](self) has an example.
///
/// Each call is one transaction, unless it lies between `BEGIN` and `COMMIT`. Dropping the future
/// of a call cancels the statement, which may have ended already. Dropping the connection rolls
/// back its transaction.
///
/// A large statement spills rows to encrypted files without names in [`std::env::temp_dir`].
#[derive(Debug)]
pub struct Connection(api::Connection);

impl Connection {
    /// Opens a database with the rights of a client. The database `postgres` exists from the first
    /// use, and the name of the user is `postgres` too.
    ///
    /// # Errors
    ///
    /// `3D000` if the database does not exist, and `42501` without the right to read it.
    pub async fn open(client: &Client, database: &str) -> Result<Self, Error> {
        api::Connection::open_with_disk(client, database, SPILL_DISK.clone()).await.map(Self)
    }

    /// Checks and plans one statement.
    ///
    /// # Errors
    ///
    /// Its syntax, a name or a type is wrong.
    pub async fn prepare(&mut self, text: &str) -> Result<Statement, Error> {
        self.0.prepare(text).await
    }

    /// Runs a text or a [`Statement`], with values for `$1`, `$2` and so on. Returns the number of
    /// rows that it has changed or selected.
    ///
    /// A text without parameters may have several statements. The last one gives the result.
    ///
    /// # Errors
    ///
    /// Any: see [`Error::sqlstate`]. `42804` if a value does not fit the type of its parameter,
    /// `53200` if the result exceeds 256 MiB, and `0A000` for `COPY`.
    pub async fn execute(
        &mut self,
        statement: impl Into<Statement>,
        parameters: &[&dyn ToSql],
    ) -> Result<u64, Error> {
        self.0.execute(statement, parameters).await
    }

    /// Like [`Connection::execute`], but returns the rows.
    ///
    /// # Errors
    ///
    /// As for [`Connection::execute`].
    pub async fn query(
        &mut self,
        statement: impl Into<Statement>,
        parameters: &[&dyn ToSql],
    ) -> Result<Vec<Row>, Error> {
        self.0.query(statement, parameters).await
    }

    /// Drops the connection, and waits until it has no advisory lock and no clone of its client.
    pub async fn close(self) {
        self.0.close().await;
    }
}

/// A key that encrypts one file of spilled rows, and lives only in memory.
struct RandomCipher {
    cipher: Cipher,
    encryptor: Encryptor,
}

impl SpillCipher for RandomCipher {
    fn encrypt(&mut self, context: &[u8], message: &mut [u8]) {
        self.encryptor.encrypt(context, message);
    }

    fn decrypt(&self, context: &[u8], message: &mut [u8]) -> bool {
        self.cipher.decrypt(context, message).is_some()
    }
}

fn new_cipher() -> io::Result<Box<dyn SpillCipher>> {
    let cipher = Cipher::new(&EncryptionKey::random().map_err(io::Error::other)?);
    let encryptor = cipher.encryptor().map_err(io::Error::other)?;
    Ok(Box::new(RandomCipher { cipher, encryptor }))
}
