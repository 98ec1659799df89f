//! `COPY`, with its options in parentheses or in their older form.

use palisade_sql_values::error::{Result, unsupported};

use super::{
    Parser,
    ast::{Alias, Body, CopyArgument, CopyOption, NamedQuery, Query, Statement},
};

impl Parser<'_> {
    pub(super) fn copy(&mut self) -> Result<Statement> {
        let mut options = Vec::from_iter(self.eat("binary").then(|| format("binary")));
        let (table, query) = if self.peek() == "(" {
            (None, self.parenthesized(Self::copied_query)?)
        } else {
            let (table, columns) = (self.name()?, self.optional_columns()?);
            if self.eat("from") {
                options.extend(self.copy_options()?);
                let filter = self.eat("where").then(|| self.expr()).transpose()?;
                return Ok(Statement::CopyFrom { table, columns, options, filter });
            }
            (Some(table.clone()), Self::query_of_table(table, columns))
        };
        self.expect("to")?;
        options.extend(self.copy_options()?);
        Ok(Statement::CopyTo(Box::new(query), table, options))
    }

    /// A write becomes `WITH written AS (…) TABLE written`.
    fn copied_query(&mut self) -> Result<Query> {
        const NAME: &str = "written";
        let mut query = self.query_or_write_in_with()?;
        if query.take_into().is_some() {
            return unsupported("SELECT INTO in COPY");
        }
        match &query.body {
            Body::Write(write) if write.returning.is_empty() => {
                fail!(NotSupported, "COPY query must have a RETURNING clause")
            }
            Body::Write(_) => {
                let mut outer = Self::query_of_table(NAME.into(), Vec::new());
                let alias = Alias { name: NAME.to_owned(), columns: Vec::new() };
                outer.with.queries.push(NamedQuery { alias, query, is_materialized: false });
                Ok(outer)
            }
            _ => Ok(query),
        }
    }

    fn copy_options(&mut self) -> Result<Vec<CopyOption>> {
        if !self.eat("stdin") && !self.eat("stdout") {
            fail!(NotSupported, "COPY with a file of the server is not supported: use \\copy");
        }
        let mut options = Vec::new();
        if self.eat("using delimiters") || self.eat("delimiters") {
            options.push(self.older_copy_option("delimiter")?);
        }
        self.eat("with");
        if self.peek() == "(" {
            options.extend(self.tuple(Self::copy_option)?);
        }
        while !self.is_at_end() && self.peek() != "where" {
            let forced = self.choose(&[
                ("force quote", "force_quote"),
                ("force not null", "force_not_null"),
                ("force null", "force_null"),
            ]);
            let name = forced.map_or_else(|| self.label(), |name| Ok(name.to_owned()))?;
            options.push(self.older_copy_option(&name)?);
        }
        Ok(options)
    }

    fn copy_option(&mut self) -> Result<CopyOption> {
        let name = self.label()?;
        self.eat("=");
        let argument = match self.peek() {
            "," | ")" => CopyArgument::None,
            "(" => CopyArgument::Columns(self.tuple(Self::identifier)?),
            _ if self.eat("*") => CopyArgument::AllColumns,
            _ => CopyArgument::Text(self.option_value()?),
        };
        Ok(CopyOption { name, argument })
    }

    fn older_copy_option(&mut self, name: &str) -> Result<CopyOption> {
        self.eat("as");
        let argument = match name {
            "csv" | "binary" => return Ok(format(name)),
            "force_quote" if self.eat("*") => CopyArgument::AllColumns,
            "force_quote" | "force_not_null" | "force_null" => {
                CopyArgument::Columns(self.list(Self::identifier)?)
            }
            _ => self.string().map_or(CopyArgument::None, CopyArgument::Text),
        };
        Ok(CopyOption { name: name.to_owned(), argument })
    }
}

fn format(name: &str) -> CopyOption {
    CopyOption { name: "format".to_owned(), argument: CopyArgument::Text(name.to_owned()) }
}
