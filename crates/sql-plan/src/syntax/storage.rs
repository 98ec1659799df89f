//! The clauses that tune PostgreSQL's storage and statistics. They are accepted, and change
//! nothing. Only the parameter `hash_buckets`, which is Palisade's own, has an effect.

use palisade_sql_values::error::{Result, unsupported};

use super::{
    Parser,
    ast::{Alteration, Ddl, HASH_BUCKETS},
};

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
    pub(super) fn storage_hints(&mut self) -> Result<Vec<String>> {
        Ok(self.after("with", Self::storage_parameters)?.unwrap_or_default())
    }

    /// Returns each as `name=value`, except for those of TOAST, whose tables Palisade lacks.
    fn storage_parameters(&mut self) -> Result<Vec<String>> {
        let mut parameters = Vec::new();
        for (name, value) in self.tuple(Self::option)? {
            let of_toast = name.strip_prefix("toast.");
            let is_known = PARAMETERS.contains(&of_toast.unwrap_or(&name))
                || name.contains("autovacuum_")
                || name == HASH_BUCKETS;
            if !is_known {
                return unsupported(format_args!("the storage parameter {name}"));
            }
            if of_toast.is_none() {
                parameters.push(format!("{name}={}", value.as_deref().unwrap_or("true")));
            }
        }
        Ok(parameters)
    }

    /// Parses `SET (…)` or `RESET (…)`, if one comes next.
    fn change_of_parameters(&mut self) -> Result<Option<Alteration>> {
        if self.ahead(1) != "(" {
            return Ok(None);
        }
        match self.after("set", Self::storage_parameters)? {
            Some(parameters) => Ok(Some(Alteration::SetStorage(parameters))),
            None => {
                Ok(self.after("reset", Self::storage_parameters)?.map(Alteration::ResetStorage))
            }
        }
    }

    /// Parses such an action of `ALTER TABLE` or `ALTER INDEX`, if one comes next.
    pub(super) fn relation_hint(&mut self) -> Result<Option<Alteration>> {
        const FIXED: [&str; 7] = [
            "set logged",
            "set unlogged",
            "set without cluster",
            "set without oids",
            "set tablespace pg_default",
            "set access method heap",
            "replica identity default",
        ];
        if FIXED.iter().any(|words| self.eat(words))
            || self.after("cluster on", Self::identifier)?.is_some()
        {
            return Ok(Some(Alteration::Hint(None)));
        }
        self.change_of_parameters()
    }

    /// Parses the rest of `ALL IN TABLESPACE`. There is only one, so nothing moves.
    pub(super) fn all_in_tablespace(&mut self) -> Result<Ddl> {
        let from = self.identifier()?;
        self.list_after("owned by", Self::label)?;
        self.expect("set tablespace")?;
        if let Some(other) = [from, self.identifier()?].iter().find(|name| *name != "pg_default") {
            return unsupported(format_args!("the tablespace {other}"));
        }
        self.eat("nowait");
        Ok(Ddl::Hint(Vec::new()))
    }

    pub(super) fn compression(&mut self) -> Result<()> {
        match &*self.label()? {
            "default" | "lz4" | "pglz" => Ok(()),
            other => fail!(InvalidParameter, "invalid compression method \"{other}\""),
        }
    }

    /// Parses such an action of `ALTER COLUMN`. Returns false if none comes next.
    pub(super) fn column_hint(&mut self) -> Result<bool> {
        Ok(self.after("set statistics", Self::number::<i32>)?.is_some()
            || self.after("set storage", Self::label)?.is_some()
            || self.after("set compression", Self::compression)?.is_some()
            || self.column_parameters()?)
    }

    /// Parses `SET (…)` or `RESET (…)` of a column. Returns false if neither comes next.
    fn column_parameters(&mut self) -> Result<bool> {
        let change = self.change_of_parameters()?;
        if let Some(Alteration::SetStorage(added)) = &change
            && added.iter().any(|parameter| parameter.starts_with(HASH_BUCKETS))
        {
            fail!(InvalidParameter, "{HASH_BUCKETS} is a parameter of a table or an index");
        }
        Ok(change.is_some())
    }
}
