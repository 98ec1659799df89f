//! Lists of statements, and those that neither are queries nor define objects.

use std::ops::Range;

use palisade_sql_values::error::{Result, unsupported};

use super::{
    Parser,
    ast::{Control, Offset, Statement, TableFromQuery},
};

const OTHER_STATEMENTS: &str = "call checkpoint cluster do grant import listen load merge notify \
    reassign refresh revoke security";

/// Turns `SELECT INTO` into `CREATE TABLE AS`, and leaves any other statement as it is.
fn with_into_as_table(mut statement: Statement) -> Statement {
    if let Statement::Query(query) = &mut statement
        && let Some(name) = query.take_into()
    {
        let (columns, storage, source) = (Vec::new(), Vec::new(), statement);
        let table =
            TableFromQuery { name, may_exist: false, columns, storage, source, has_data: true };
        return Statement::CreateTableAs(Box::new(table));
    }
    statement
}

impl Parser<'_> {
    /// Returns each statement with its bytes in the text.
    pub fn statements(&mut self) -> Result<Vec<(Statement, Range<usize>)>> {
        let mut statements = Vec::new();
        loop {
            if !self.is_at_end() {
                let Offset(start) = self.offset();
                let statement = self.nested(Self::statement)?;
                statements.push((statement, start..self.place_of_last(1).0.end));
            }
            if !self.eat(";") {
                return Ok(statements);
            }
        }
    }

    pub(super) fn is_at_end(&self) -> bool {
        matches!(self.peek(), "" | ";")
    }

    pub(super) fn statement(&mut self) -> Result<Statement> {
        Ok(match self.peek() {
            "select" | "insert" | "update" | "delete" | "with" | "values" | "table" | "(" => {
                with_into_as_table(self.query_or_write()?)
            }
            "set" if self.ahead(1) == "constraints" => self.ddl()?,
            "create" | "alter" | "comment" | "lock" | "drop" | "truncate" | "vacuum"
            | "analyze" | "analyse" | "reindex" => self.ddl()?,
            "fetch" | "move" => self.fetch()?,
            _ if self.eat("declare") => self.declare()?,
            _ if self.eat("prepare") => self.prepare()?,
            _ if self.eat("execute") => self.execute()?,
            _ if self.eat("copy") => self.copy()?,
            _ if self.eat("show") => Statement::Show(self.setting_name()?),
            _ if self.eat("explain") => self.explain()?,
            _ => match self.attempt(Self::control)? {
                Some((tag, control)) => Statement::Control(tag, control),
                None => return self.unexpected(),
            },
        })
    }

    pub(super) fn execute(&mut self) -> Result<Statement> {
        Ok(Statement::Execute(self.identifier()?, self.optional_tuple(Self::expr)?))
    }

    fn control(&mut self) -> Result<Option<(&'static str, Control)>> {
        let word = self.next();
        if matches!(word, "begin" | "commit" | "end" | "rollback" | "abort") {
            self.refuse("a transaction", &["prepared"])?;
            _ = self.eat("work") || self.eat("transaction");
        }
        let name_or_all = |parser: &mut Self| {
            (!parser.eat("all") && !parser.eat("*")).then(|| parser.identifier()).transpose()
        };
        Ok(Some(match word {
            "begin" => ("BEGIN", Control::Begin(self.transaction_modes("")?)),
            "start" if self.eat("transaction") => {
                ("START TRANSACTION", Control::Begin(self.transaction_modes("")?))
            }
            "rollback" if self.eat("to savepoint") || self.eat("to") => {
                ("ROLLBACK", Control::RollbackTo(self.identifier()?))
            }
            "commit" | "end" | "rollback" | "abort" => {
                let commits = matches!(word, "commit" | "end");
                let is_chained = !self.eat("and no chain") && self.eat("and chain");
                (if commits { "COMMIT" } else { "ROLLBACK" }, Control::End { commits, is_chained })
            }
            "savepoint" => ("SAVEPOINT", Control::Savepoint(self.identifier()?)),
            "release" => {
                self.eat("savepoint");
                ("RELEASE", Control::Release(self.identifier()?))
            }
            "set" => ("SET", self.set()?),
            "reset" => ("RESET", self.reset()?),
            "deallocate" => {
                self.eat("prepare");
                let name = name_or_all(self)?;
                (
                    if name.is_some() { "DEALLOCATE" } else { "DEALLOCATE ALL" },
                    Control::Deallocate(name),
                )
            }
            "close" => {
                let name = name_or_all(self)?;
                (
                    if name.is_some() { "CLOSE CURSOR" } else { "CLOSE CURSOR ALL" },
                    Control::Close(name),
                )
            }
            "unlisten" => name_or_all(self).map(|_| ("UNLISTEN", Control::Nothing))?,
            "discard" => self.discard()?,
            _ if OTHER_STATEMENTS.split(' ').any(|other| other == word) => {
                return unsupported(word.to_uppercase());
            }
            _ => return Ok(None),
        }))
    }

    pub(super) fn option(&mut self) -> Result<(String, Option<String>)> {
        let name = self.dotted()?.join(".");
        self.eat("=");
        let value = match self.peek() {
            "," | ")" => None,
            "(" | "*" => return unsupported(format_args!("the option {name}")),
            _ => Some(self.option_value()?),
        };
        Ok((name, value))
    }
}
