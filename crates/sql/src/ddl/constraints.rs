//! New indexes and constraints, with the work on the rows that exist.

use std::rc::Rc;

use super::definer::Definer;
use crate::{
    binder::{bind, define_check},
    catalog::{Check, Index, IndexKind, Object, Oid, keys::ROWS, rows::Table},
    error::Result,
    executor::{Batch, Demand, Effects, Execution, Inputs, Recorded, SessionValues},
    plan::Action,
    store::Cursor,
    syntax::{
        ast::{Constraint, Direction, Name, Rule, Statement},
        parse,
    },
    types::Value,
};

const MAX_INDEX_COLUMNS: usize = 32;

impl Definer<'_, '_> {
    pub(super) async fn create_index(
        &mut self,
        name: Option<&str>,
        may_exist: bool,
        table: &Name,
        is_unique: bool,
        columns: &[(String, Direction)],
    ) -> Result<()> {
        let table = self.outer.table(table)?;
        if let Some(name) = name
            && !self.is_free(table.schema, name, may_exist)?
        {
            return Ok(());
        }
        self.add_index(
            &table,
            name,
            if is_unique { IndexKind::Unique } else { IndexKind::Plain },
            columns,
            true,
        )
        .await
    }

    pub(super) async fn add_constraints(
        &mut self,
        id: Oid,
        constraints: &[Constraint],
        has_rows: bool,
    ) -> Result<()> {
        let mut constraints = Vec::from_iter(constraints);
        constraints.sort_by_key(|it| !matches!(it.rule, Rule::Key { is_primary: true, .. }));
        for Constraint { name, rule } in constraints {
            let table = self.object(id);
            let is_taken = |name: &&String| {
                table.checks.iter().any(|it| it.name == **name)
                    || has_rows
                        && table.indexes.iter().any(|it| {
                            it.is_constraint()
                                && it.name == **name
                                && matches!(rule, Rule::Check(_))
                        })
            };
            if let Some(name) = name.as_ref().filter(is_taken) {
                fail!(
                    DuplicateObject,
                    "constraint \"{name}\" for relation \"{}\" already exists",
                    table.name
                );
            }
            match rule {
                Rule::Check(text) => self.add_check(&table, name.clone(), text, has_rows).await?,
                Rule::Key { is_primary, columns } => {
                    if columns.iter().enumerate().any(|(at, it)| columns[..at].contains(it)) {
                        fail!(DuplicateColumn, "a column appears twice in a constraint");
                    }
                    let is_same = |index: &Index| {
                        index.columns.iter().map(|it| &table.columns[it.0].name).eq(columns)
                    };
                    if !has_rows
                        && !is_primary
                        && name.is_none()
                        && table.indexes.iter().any(is_same)
                    {
                        continue;
                    }
                    let columns =
                        Vec::from_iter(columns.iter().map(|it| (it.clone(), Direction::default())));
                    self.add_index(
                        &table,
                        name.as_deref(),
                        if *is_primary {
                            IndexKind::PrimaryKey
                        } else {
                            IndexKind::UniqueConstraint
                        },
                        &columns,
                        has_rows,
                    )
                    .await?;
                }
            }
        }
        Ok(())
    }

    async fn add_index(
        &mut self,
        table: &Rc<Object>,
        name: Option<&str>,
        kind: IndexKind,
        named: &[(String, Direction)],
        has_rows: bool,
    ) -> Result<()> {
        let is_primary = kind == IndexKind::PrimaryKey;
        if is_primary && table.primary_key().is_some() {
            fail!(
                InvalidTableDefinition,
                "multiple primary keys for table \"{}\" are not allowed",
                table.name
            );
        }
        if named.len() > MAX_INDEX_COLUMNS {
            fail!(TooManyColumns, "cannot use more than {MAX_INDEX_COLUMNS} columns in an index");
        }
        let columns: Vec<_> = named
            .iter()
            .map(|(name, direction)| Ok((table.column(name)?, *direction)))
            .collect::<Result<_>>()?;
        let joined = Vec::from_iter(named.iter().map(|it| &*it.0)).join("_");
        let name = match (name, kind) {
            (Some(name), _) => self.is_free(table.schema, name, false).map(|_| name.to_owned())?,
            (None, IndexKind::PrimaryKey) => self.choose_name(table, "", "pkey"),
            (None, IndexKind::UniqueConstraint) => self.choose_name(table, &joined, "key"),
            (None, _) => self.choose_name(table, &joined, "idx"),
        };
        let mut changed = (**table).clone();
        columns
            .iter()
            .filter(|_| is_primary)
            .for_each(|it| changed.columns[it.0].is_nullable = false);
        let number = if is_primary {
            ROWS
        } else {
            table.indexes.iter().map(|it| it.number).fold(ROWS, u32::max) + 1
        };
        changed.indexes.push(Index { id: self.new_id().await?, name, kind, number, columns });
        self.transaction.put_object(changed).await?;
        if has_rows { self.build_last_index(table).await } else { Ok(()) }
    }

    /// A primary key gives all rows new keys, and so all indexes new entries.
    async fn build_last_index(&mut self, before: &Rc<Object>) -> Result<()> {
        let [old, new] = [before.clone(), self.object(before.id)]
            .map(|object| Table { object, keys: self.transaction.catalog.keys });
        let (index, mut row) = (
            new.object.indexes.last().expect("it was added"),
            vec![Value::Null; before.columns.len()],
        );
        let (mut batch, mut cursor, mut is_empty) =
            (Batch::new(&new, &self.outer.clock.zone), Cursor::over(old.prefix(ROWS)), true);
        while !cursor.has_ended() {
            for (key, value) in self.transaction.page(&mut cursor, u32::MAX, None).await? {
                old.decode((&key, &value), |_| true, &mut row)?;
                new.check_nulls(&row)?;
                if index.is_primary() {
                    batch.change(None, Some((&new.entry(index, &row, &[]).0, &row)))?;
                } else {
                    batch.add_entry(index, (&key, &row))?;
                }
                is_empty = false;
            }
            tokio::task::yield_now().await;
        }
        // The checks of uniqueness need no reads in a span that the transaction has cleared.
        match index.kind {
            _ if is_empty => {}
            IndexKind::PrimaryKey => self.transaction.clear_table(before.id).await?,
            _ => self.transaction.clear_index(before.id, index.number).await?,
        }
        batch.apply(self.transaction).await
    }

    async fn add_check(
        &mut self,
        table: &Rc<Object>,
        name: Option<String>,
        text: &str,
        has_rows: bool,
    ) -> Result<()> {
        let (condition, columns) = define_check(&self.namespace(), text, table)?;
        let name = name.unwrap_or_else(|| {
            self.choose_name(
                table,
                if let [only] = columns[..] { &table.columns[only].name } else { "" },
                "check",
            )
        });
        let mut changed = (**table).clone();
        changed.checks.push(Check {
            id: self.new_id().await?,
            name: name.clone(),
            columns,
            condition,
        });
        changed.checks.sort_by(|a, b| a.name.cmp(&b.name));
        self.transaction.put_object(changed).await?;
        if has_rows && self.has_violation(table.id, text).await? {
            fail!(
                CheckViolation,
                "check constraint \"{name}\" of relation \"{}\" is violated by some row",
                table.name
            );
        }
        Ok(())
    }

    async fn has_violation(&mut self, table: Oid, condition: &str) -> Result<bool> {
        let namespace = self.namespace();
        let query = format!(
            "SELECT FROM {} WHERE NOT ({condition})",
            namespace.qualified_name(table).expect("it exists")
        );
        let plan =
            bind(&Statement::Query(Box::new(parse(&query, |it| it.query())?)), None, &namespace)?;
        plan.failure.clone().map_or(Ok(()), Err)?;
        let Action::Rows(node, _) = &plan.action else { unreachable!("it is a query") };
        let (recorded, session) = (&mut Recorded::new(), &mut SessionValues::default());
        let execution = Execution::new(
            &plan,
            &namespace,
            self.transaction,
            Effects::new(recorded, session, &namespace),
            Inputs::default(),
        );
        execution.open(node, Demand::ALL).next().await
    }
}
