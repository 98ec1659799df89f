//! `EXPLAIN`.

use palisade_sql_values::{
    error::{Result, unsupported},
    types::parse_bool,
};

use super::{
    Parser,
    ast::{ExplainOptions, Statement},
};

impl Parser<'_> {
    pub(super) fn explain(&mut self) -> Result<Statement> {
        let written = if self.peek() == "(" && !self.is_at_subquery() {
            self.tuple(Self::option)?
        } else {
            let words = ["analyze", "analyse", "verbose"].into_iter().filter(|word| self.eat(word));
            words.map(|word| (word.to_owned(), None)).collect()
        };
        let options = options_of(&written)?;
        self.refuse("EXPLAIN", &["refresh"])?;
        let explained = match self.peek() {
            "declare" | "create" | "execute" => self.nested(Self::statement)?,
            _ => self.query_or_write_in("EXPLAIN")?,
        };
        let explained = match explained {
            Statement::Declare { query, .. } => Statement::Query(query),
            Statement::CreateTableAs(_) if options.analyzes => {
                return unsupported("EXPLAIN ANALYZE of a statement that creates a table");
            }
            Statement::CreateTableAs(table) => table.source,
            Statement::Query(_) | Statement::Write(_) | Statement::Execute(..) => explained,
            _ => return unsupported("this statement in EXPLAIN"),
        };
        Ok(Statement::Explain(Box::new(explained), options))
    }
}

fn options_of(written: &[(String, Option<String>)]) -> Result<ExplainOptions> {
    let (mut analyzes, mut has_costs, mut is_verbose, mut is_json) = (false, true, false, false);
    let (mut has_timing, mut has_summary) = (None, None);
    for (name, value) in written {
        let truth = || match value.as_deref().map_or(Some(true), parse_bool) {
            Some(truth) => Ok(truth),
            None => fail!(Syntax, "{name} requires a Boolean value"),
        };
        match &**name {
            "analyze" | "analyse" => analyzes = truth()?,
            "costs" => has_costs = truth()?,
            "verbose" => is_verbose = truth()?,
            "timing" => has_timing = Some(truth()?),
            "summary" => has_summary = Some(truth()?),
            // They count PostgreSQL's pages and log records, or list the settings of its planner.
            "buffers" | "wal" | "settings" => _ = truth()?,
            "format" => is_json = is_json_format(value.as_deref())?,
            _ => fail!(Syntax, "unrecognized EXPLAIN option \"{name}\""),
        }
    }
    if has_timing == Some(true) && !analyzes {
        fail!(InvalidParameter, "EXPLAIN option TIMING requires ANALYZE");
    }
    let [has_timing, has_summary] = [has_timing, has_summary].map(|own| own.unwrap_or(analyzes));
    Ok(ExplainOptions { analyzes, has_costs, has_timing, has_summary, is_verbose, is_json })
}

fn is_json_format(format: Option<&str>) -> Result<bool> {
    match format {
        Some("text") => Ok(false),
        Some("json") => Ok(true),
        Some(format @ ("xml" | "yaml")) => {
            unsupported(format_args!("EXPLAIN in the format {format}"))
        }
        Some(other) => {
            fail!(InvalidParameter, "unrecognized value for EXPLAIN option \"format\": \"{other}\"")
        }
        None => fail!(Syntax, "format requires a parameter"),
    }
}
