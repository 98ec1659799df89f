//! The clauses that tune PostgreSQL's storage and statistics. They are accepted, and change
//! nothing.

use palisade_sql_values::error::{Result, unsupported};

use super::Parser;

/// The parameters of tables, indexes and columns, except for those of the autovacuum daemon.
const PARAMETERS: [&str; 11] = [
    "deduplicate_items",
    "fillfactor",
    "log_autovacuum_min_duration",
    "n_distinct",
    "n_distinct_inherited",
    "parallel_workers",
    "toast_tuple_target",
    "user_catalog_table",
    "vacuum_cleanup_index_scale_factor",
    "vacuum_index_cleanup",
    "vacuum_truncate",
];

impl Parser<'_> {
    /// Parses an optional `WITH (…)`.
    pub(super) fn storage_hints(&mut self) -> Result<()> {
        self.after("with", Self::storage_parameters).map(drop)
    }

    fn storage_parameters(&mut self) -> Result<()> {
        for (name, _) in self.tuple(Self::option)? {
            let plain_name = name.strip_prefix("toast.").unwrap_or(&name);
            if !PARAMETERS.contains(&plain_name) && !name.contains("autovacuum_") {
                return unsupported(format_args!("the storage parameter {name}"));
            }
        }
        Ok(())
    }

    /// Parses `SET (…)` or `RESET (…)`. Returns false if neither comes next.
    fn change_of_parameters(&mut self) -> Result<bool> {
        let is_next = self.ahead(1) == "(" && (self.eat("set") || self.eat("reset"));
        is_next.then(|| self.storage_parameters()).transpose().map(|_| is_next)
    }

    /// Parses such an action of `ALTER TABLE` or `ALTER INDEX`. Returns false if none comes next.
    pub(super) fn relation_hint(&mut self) -> Result<bool> {
        const FIXED: [&str; 7] = [
            "set logged",
            "set unlogged",
            "set without cluster",
            "set without oids",
            "set tablespace pg_default",
            "set access method heap",
            "replica identity default",
        ];
        Ok(FIXED.iter().any(|words| self.eat(words))
            || self.after("cluster on", Self::identifier)?.is_some()
            || self.change_of_parameters()?)
    }

    /// Parses such an action of `ALTER COLUMN`. Returns false if none comes next.
    pub(super) fn column_hint(&mut self) -> Result<bool> {
        Ok(self.after("set statistics", Self::number::<i32>)?.is_some()
            || self.after("set storage", Self::label)?.is_some()
            || self.after("set compression", Self::label)?.is_some()
            || self.change_of_parameters()?)
    }
}
