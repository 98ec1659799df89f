//! SQL within a Rust program, over any client: `mem:`, `file:` or a cluster.
//!
//! The dialect is that of PostgreSQL 15, and the tables are those that the listeners serve. The
//! futures run on any executor. A program without one has [`BlockingConnection`].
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

mod blocking;
mod connection;
mod error;
mod pool;
mod row;
mod statement;
mod values;
mod worker;

pub use blocking::BlockingConnection;
pub use connection::Connection;
pub use error::Error;
pub use row::Row;
pub use statement::Statement;
pub use values::{FromSql, ToSql};
