//! Whole statements.

use std::{mem, rc::Rc};

use palisade_sql_values::{
    error::{Error, Result, unsupported},
    types::{Modifier, Type, Value},
};

use super::{
    definitions::described,
    queries::Rows,
    scope::{Clause, Named},
    state::Binder,
};
use crate::{
    catalog::{Catalog, Namespace, Object},
    expr::Expr,
    logical::{Action, Cte, LogicalPlan, Node},
    syntax::{
        ast::{self, Alias, Ddl, ExplainOptions, Statement},
        parse,
    },
};

const SHOW_ALL: &str = "SELECT name, pg_catalog.current_setting(name) AS setting, \
    short_desc AS description FROM pg_catalog.pg_settings";

/// An argument of `EXECUTE` is copied for each use of its parameter.
const MAX_ARGUMENT_NODES: usize = 16;

/// A statement from `PREPARE`, with the types of its parameters.
#[derive(Debug)]
pub struct Prepared {
    /// The query or the write.
    pub syntax: Rc<Statement>,
    /// One for each parameter.
    pub types: Vec<Type>,
    /// About the memory that it takes.
    pub bytes: usize,
}

/// `parameters` are the types that are known, or `None` where a statement may have no parameters.
/// `executed` is the statement that an `EXECUTE` names.
pub fn bind(
    statement: &Statement,
    executed: Option<&Prepared>,
    parameters: Option<&[Type]>,
    namespace: &Namespace,
) -> Result<LogicalPlan> {
    let mut binder = Binder::of_statement(statement, executed, parameters, namespace)?;
    if let Some(at) = binder.plan.parameters.iter().position(|ty| *ty == Type::Unknown) {
        fail!(IndeterminateType, "could not determine data type of parameter ${}", at + 1);
    }
    binder.plan.reads_catalog |= binder
        .plan
        .parameters
        .iter()
        .any(|ty| ty.scalar().is_oid_alias() || ty.descriptor().is_some());
    Ok(binder.into_plan())
}

/// Returns a plan that inserts the rows of a query into a table that has just been made for them.
///
/// The first arguments are those of [`bind`]. `namespace` lacks the table, whose name might else
/// hide a relation that the query reads. `catalog` has it.
pub fn bind_filling(
    query: &Statement,
    executed: Option<&Prepared>,
    parameters: &[Type],
    namespace: &Namespace,
    catalog: Rc<Catalog>,
    table: &Rc<Object>,
) -> Result<LogicalPlan> {
    let mut binder = Binder::of_statement(query, executed, Some(parameters), namespace)?;
    let Action::Rows { node, columns: exprs } = mem::take(&mut binder.plan.trees.action) else {
        unreachable!("the statement has been bound as a query before")
    };
    let columns = exprs.into_iter().map(|expr| (String::new(), expr)).collect();
    binder.namespace.catalog = catalog;
    let all = Vec::from_iter(0..table.columns.len());
    let write = binder.insert(table, Rows { node, columns }, &all)?;
    (binder.plan.trees.action, binder.plan.columns) = (Action::Write(Box::new(write)), None);
    Ok(binder.into_plan())
}

/// Binds a statement of the system itself. It may read `keys`, with the columns `k0`, `k1` and so
/// on, whose rows the executor supplies as those of the first query of `WITH`.
pub fn bind_over_keys(text: &str, types: &[Type], namespace: &Namespace) -> Result<LogicalPlan> {
    let (mut binder, alias) =
        (Binder::new(namespace), Alias { name: "keys".to_owned(), columns: Vec::new() });
    let columns = types
        .iter()
        .zip(0..)
        .map(|(ty, at)| (format!("k{at}"), Expr::slot(at, *ty, Modifier::NONE)));
    binder.name_cte(&alias, Cte::default(), columns.collect(), Vec::new())?;
    binder.plan.trees.action =
        binder.statement(&parse(text, |parser| parser.statements())?[0].0)?;
    Ok(binder.into_plan())
}

impl Binder {
    /// Returns a binder that has the unfinished plan of a statement.
    fn of_statement(
        statement: &Statement,
        executed: Option<&Prepared>,
        parameters: Option<&[Type]>,
        namespace: &Namespace,
    ) -> Result<Self> {
        let mut binder = Self::new(namespace);
        binder.may_add_parameters = parameters.is_some();
        binder.plan.parameters = parameters.unwrap_or_default().to_vec();
        binder.is_at_top = !matches!(statement, Statement::Declare { .. });
        binder.plan.trees.action = match (statement, executed) {
            (Statement::Execute(_, arguments), Some(prepared)) => {
                binder.execute(prepared, arguments)?
            }
            (Statement::Explain(explained, options), _) => {
                binder = Self::of_statement(explained, executed, parameters, namespace)?;
                binder.explain(*options)?
            }
            (Statement::CreateTableAs(table), _) => {
                let query = Self::of_statement(&table.source, executed, parameters, namespace)?;
                binder.table_from_query(query.plan)?
            }
            _ => binder.statement(statement)?,
        };
        Ok(binder)
    }

    /// Makes the statement return its plan. Returns its action, which runs only with `ANALYZE`.
    fn explain(&mut self, options: ExplainOptions) -> Result<Action<Node>> {
        let ty = if options.is_json { Type::Json } else { Type::Text };
        self.result(vec![("QUERY PLAN".to_owned(), Expr::constant(Value::Null, ty))])?;
        self.plan.explain = Some(options);
        if !options.analyzes {
            (self.plan.needs_locks, self.plan.scans) = (false, 0);
        }
        Ok(mem::take(&mut self.plan.trees.action))
    }

    /// Keeps only the columns, the parameters and the guards of the query. It is
    /// [bound again](bind_filling) once the table exists.
    fn table_from_query(&mut self, query: LogicalPlan) -> Result<Action<Node>> {
        if query.is_write() {
            fail!(WrongObjectType, "prepared statement is not a SELECT");
        }
        self.plan.parameters = query.parameters;
        (self.plan.guards, self.plan.reads_catalog) = (query.guards, query.reads_catalog);
        self.plan.needs_locks = true;
        Ok(Action::CreateTable(query.columns.unwrap_or_default()))
    }

    fn statement(&mut self, statement: &Statement) -> Result<Action<Node>> {
        Ok(match statement {
            Statement::Query(query) | Statement::Declare { query, .. } => {
                let rows = self.query(query, None)?;
                Action::Rows { node: rows.node, columns: self.result(rows.columns)? }
            }
            Statement::Write(syntax) => {
                let (mut write, returning) = self.write(syntax)?;
                if !syntax.returning.is_empty() {
                    write.returning = self.result(returning)?;
                }
                Action::Write(Box::new(write))
            }
            Statement::CopyFrom { table, columns, options, filter } => {
                self.copy_from(table, columns, options, filter.as_ref())?
            }
            Statement::CopyTo(query, table, options) => {
                self.copy_to(query, table.as_ref(), options)?
            }
            Statement::Show(None) => {
                let mut statements = parse(SHOW_ALL, |parser| parser.statements())?;
                self.statement(&statements.remove(0).0)?
            }
            Statement::Show(Some(name)) => {
                let title = self.namespace.settings.get(name)?.0.to_owned();
                let value =
                    self.function("current_setting", vec![Expr::constant(&**name, Type::Text)])?;
                Action::Rows { node: Node::default(), columns: self.result(vec![(title, value)])? }
            }
            Statement::Ddl(_, ddl) => {
                self.plan.needs_locks = !matches!(
                    **ddl,
                    Ddl::SetConstraints { .. } | Ddl::Lock { is_exclusive: false, .. }
                );
                Action::Ddl(ddl.clone())
            }
            Statement::CreateTableAs(_) | Statement::Explain(..) => {
                unreachable!("it is no part of another statement")
            }
            Statement::Prepare { .. }
            | Statement::Execute(..)
            | Statement::Fetch(..)
            | Statement::Control(..) => Action::Nothing,
        })
    }

    /// The arguments take the places of the parameters.
    fn execute(&mut self, prepared: &Prepared, arguments: &[ast::Expr]) -> Result<Action<Node>> {
        if arguments.len() != prepared.types.len() {
            fail!(Syntax, "wrong number of parameters for prepared statement");
        }
        let arguments = self.in_clause(Clause::Execute, |binder| binder.exprs(arguments))?;
        if arguments
            .iter()
            .any(|argument| argument.is_volatile() || argument.size() > MAX_ARGUMENT_NODES)
            || !self.plan.trees.subqueries.is_empty()
        {
            return unsupported("a volatile or large argument of EXECUTE, or a subquery in one,");
        }
        let typed = arguments
            .into_iter()
            .zip(&prepared.types)
            .map(|(argument, ty)| self.argument(argument, *ty, "EXECUTE"));
        self.arguments = typed.collect::<Result<_>>()?;
        self.statement(&prepared.syntax).map_err(Error::without_offset)
    }

    pub(super) fn result(&mut self, columns: Vec<Named>) -> Result<Vec<Expr>> {
        self.plan.origins = columns.iter().map(|(_, value)| self.origins.of(value)).collect();
        let (described, exprs) = columns
            .into_iter()
            .map(|(name, expr)| self.known(expr).map(|known| (described(&name, &known), known)))
            .collect::<Result<_>>()?;
        self.plan.columns = Some(described);
        Ok(exprs)
    }
}
