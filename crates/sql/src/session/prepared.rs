//! `PREPARE` and `EXECUTE`.

use std::rc::Rc;

use palisade_sql_plan::{
    binder::Prepared, catalog::Namespace, syntax::ast::TypeName, system::EntryKind,
};
use palisade_sql_values::{error::Result, limits::MAX_SESSION_BYTES, memory::check_growth};

use super::{
    state::{Completion, Session},
    statement::{Portal, Statement},
};

impl Session {
    pub(super) async fn add_prepared(
        &mut self,
        name: &str,
        types: &[TypeName],
        mut statement: Statement,
    ) -> Result<Completion> {
        if self.prepared.contains_key(name) {
            fail!(DuplicateStatement, "prepared statement \"{name}\" already exists");
        }
        let bytes = statement.bytes();
        let all_bytes = self.prepared.values().map(|(it, _)| it.bytes).sum::<usize>() + bytes;
        if all_bytes > MAX_SESSION_BYTES {
            fail!(LimitExceeded, "the session has too many prepared statements");
        }
        check_growth(all_bytes, bytes)?;
        let catalog = match self.block.as_ref().filter(|it| it.transaction.has_own_catalog()) {
            Some(block) => block.transaction.current_catalog().await?,
            None => self.store.current(&self.catalog).await?,
        };
        let namespace = Namespace::new(catalog, self.settings.present.clone(), 0);
        let oids = types.iter().map(|it| Ok(namespace.data_type(it)?.oid()));
        self.prepare(&mut statement, &oids.collect::<Result<Vec<_>>>()?).await?;
        let oids = statement.parameter_types().collect();
        let listed =
            self.list(name, &statement, EntryKind::Statement { types: oids, is_from_sql: true });
        let types = statement.prepared.expect("it was prepared").parameters.clone();
        let prepared = Rc::new(Prepared { syntax: statement.syntax, types, bytes });
        self.prepared.insert(name.to_owned(), (prepared, listed));
        Ok(Completion::of("PREPARE"))
    }

    /// Returns the statement that an `EXECUTE` names at present.
    pub(super) fn executed(&self, statement: &Statement) -> Result<Option<Rc<Prepared>>> {
        let Some(name) = statement.syntax.executed_name() else { return Ok(None) };
        let Some((prepared, _)) = self.prepared.get(name) else {
            fail!(UndefinedStatement, "prepared statement \"{name}\" does not exist")
        };
        Ok(Some(prepared.clone()))
    }

    /// Returns a portal that keeps its meaning in a replay, also after `DEALLOCATE`.
    pub(super) fn resolved(&self, portal: &Portal) -> Result<Portal> {
        let (written, mut resolved) = (&portal.statement, portal.clone());
        if let Some(executed) = self.executed(written)? {
            let mut statement = Statement::new(written.syntax.clone(), written.text().to_owned());
            (statement.executed, statement.prepared) = (Some(executed), written.prepared.clone());
            resolved.statement = Rc::new(statement);
        }
        Ok(resolved)
    }
}
