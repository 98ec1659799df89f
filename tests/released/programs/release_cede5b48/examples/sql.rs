//! Moves money between two rows with SQL. The argument is the database: `mem:` by default,
//! `file:DIRECTORY` or `palisade://HOST:PORT`.
//!
//! ```sh
//! cargo run -p palisade --features sql --example sql
//! ```
#![allow(clippy::print_stdout, reason = "an example shows its result")]

use palisade::sql::{Connection, Error};

const SCHEMA: &str = "
    CREATE TABLE IF NOT EXISTS accounts (name text PRIMARY KEY, cents bigint CHECK (cents >= 0));
    INSERT INTO accounts VALUES ('ann', 10000), ('bob', 0) ON CONFLICT DO NOTHING";

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let db = palisade::open(std::env::args().nth(1).as_deref().unwrap_or("mem:")).await?;
    let mut sql = Connection::open(&db, "postgres").await?;
    sql.execute(SCHEMA, &[]).await?;

    while let Err(error) = transfer(&mut sql, "ann", "bob", 70).await {
        sql.execute("ROLLBACK", &[]).await?;
        if error.sqlstate() != "40001" {
            return Err(error.into());
        }
    }
    for row in sql.query("SELECT * FROM accounts ORDER BY name", &[]).await? {
        println!("{}: {}", row.get::<String>("name")?, row.get::<i64>("cents")?);
    }
    Ok(())
}

async fn transfer(sql: &mut Connection, from: &str, to: &str, cents: i64) -> Result<(), Error> {
    let add = sql.prepare("UPDATE accounts SET cents = cents + $1 WHERE name = $2").await?;
    sql.execute("BEGIN", &[]).await?;
    sql.execute(&add, &[&-cents, &from]).await?;
    sql.execute(&add, &[&cents, &to]).await?;
    sql.execute("COMMIT", &[]).await.map(drop)
}
