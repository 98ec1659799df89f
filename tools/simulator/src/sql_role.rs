//! The roles of the sessions in a run with SQL.

/// What a client of SQL does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SqlRole {
    /// Appends to lists, and reads them.
    Lists,
    /// Races to break a foreign key and a unique column.
    Families,
    /// Writes under an advisory lock.
    Tickets,
    /// Waits for the locks of rows.
    Queues,
    /// Adds to contended rows.
    Counters,
    /// Creates and drops tables.
    Migrations,
    /// Uses `lists` so often that it gets a read lease, which changes of the schema recall.
    Busy,
    /// Changes the schema, and audits the tables.
    Schema,
}
