//! The items of `FROM`.

use std::{mem, rc::Rc};

use palisade_sql_values::{
    error::{Result, unsupported},
    types::{Modifier, Type},
};
use palisade_wire::Strength;

use super::{
    queries::Rows,
    scope::{self, Clause, Named, Relation},
    state::Binder,
    tables::bind_indexes,
};
use crate::{
    catalog::{Body, DataType, Object, rows::Table},
    expr::{Expr, Kind},
    logical::{self, Node, RowLock, TableScan},
    settings::Isolation,
    syntax::ast::{self, Form, FromItem, JoinCondition, JoinKind, Lock, Name, Source, WaitPolicy},
};

/// Returns the lock of the item with a name.
type Locks<'a> = &'a dyn Fn(&str) -> Option<Lock>;

impl Binder {
    /// Joins items to a first node, and adds their relations to the scope.
    pub(super) fn from(
        &mut self,
        mut joined: Option<Node>,
        items: &[FromItem],
        clauses: &[(Lock, Vec<String>)],
        inherited: Option<Lock>,
    ) -> Result<Node> {
        let lock_of = |name: &str| {
            let own = clauses
                .iter()
                .filter(|(_, tables)| tables.is_empty() || tables.iter().any(|table| table == name))
                .map(|(lock, _)| *lock);
            own.chain(inherited).reduce(|a, b| Lock {
                strength: a.strength.max(b.strength),
                policy: a.policy.max(b.policy),
            })
        };
        for item in items {
            let node = self.item(item, &lock_of)?;
            joined = Some(match joined {
                Some(left) => left.join(logical::JoinKind::Inner, node, Vec::new()),
                None => node,
            });
        }
        let relations = &self.scope().relations;
        if let Some(name) = clauses
            .iter()
            .flat_map(|(_, tables)| tables)
            .find(|name| relations.iter().all(|relation| relation.name.as_ref() != Some(name)))
        {
            fail!(UndefinedTable, "relation \"{name}\" in locking clause not found in FROM clause");
        }
        Ok(joined.unwrap_or_default())
    }

    fn item(&mut self, FromItem { source, alias }: &FromItem, locks: Locks<'_>) -> Result<Node> {
        self.count_relation()?;
        let name = alias.as_ref().map(|alias| &*alias.name);
        let (start, first_slot) = (self.scope().relations.len(), self.next_slot());
        let (node, mut relation) = match source {
            Source::Relation(table) => {
                self.relation(table, locks(name.unwrap_or(&table.name)), alias.as_ref())?
            }
            Source::Query { query, is_lateral } => {
                self.scope().hidden = if *is_lateral { 0 } else { start };
                let ((rows, _), _) = self.with_needs(|binder| {
                    binder.loops -= usize::from(!is_lateral);
                    let rows = binder.query(query, name.and_then(locks))?;
                    binder.loops += usize::from(!is_lateral);
                    binder.store_all(rows, first_slot)
                })?;
                self.scope().hidden = 0;
                (rows.node, Relation { columns: rows.columns, ..Relation::default() })
            }
            Source::Function { call, has_ordinality } => {
                self.with_needs(|binder| binder.function_item(call, name, *has_ordinality))?.0
            }
            Source::Record { call, fields } => {
                self.with_needs(|binder| binder.json_rows(call, fields))?.0
            }
            Source::Join { kind, sides, condition } => {
                let outer_first_rival = self.scope().first_rival;
                if alias.is_some() {
                    self.scope().first_rival = start;
                }
                let node = self.nested(|binder| binder.join(*kind, sides, condition, locks))?;
                self.scope().first_rival = outer_first_rival;
                if alias.is_none() {
                    return Ok(node);
                }
                (
                    node,
                    Relation {
                        columns: scope::unqualified(&self.scope().relations.split_off(start))
                            .cloned()
                            .collect(),
                        ..Relation::default()
                    },
                )
            }
        };
        if let Some(alias) = alias {
            (relation.name, relation.schema) = (Some(alias.name.clone()), None);
            scope::rename(&mut relation.columns, &alias.columns, &alias.name)?;
        }
        self.scope().add(relation).map(|()| node)
    }

    fn relation(
        &mut self,
        name: &Name,
        lock: Option<Lock>,
        alias: Option<&ast::Alias>,
    ) -> Result<(Node, Relation)> {
        if let Some(at) =
            self.ctes.iter().rposition(|cte| name.schema.is_none() && cte.name == name.name)
        {
            let slots = self.new_slots(self.ctes[at].columns.len());
            let cte = &mut self.ctes[at];
            let Some(number) = cte.number else {
                return unsupported(
                    "a reference to a later query of WITH, or recursion without UNION,",
                );
            };
            if cte.columns.is_empty() && self.plan.trees.ctes[number].node.is_none() {
                fail!(NotSupported, "WITH query \"{name}\" does not have a RETURNING clause");
            }
            cte.uses += 1;
            self.depth.add_below(cte.height)?;
            self.plan.trees.ctes[number].is_shared |= cte.uses > 1 || self.loops > cte.loops;
            if self.plan.trees.ctes[number].is_shared && cte.is_volatile && !cte.needs.is_empty() {
                return unsupported("a second use of a volatile, correlated query of WITH");
            }
            self.references.extend(&cte.needs);
            let columns =
                cte.columns.iter().zip(slots.clone()).map(|((name, column), slot)| {
                    (name.clone(), column.stand_in(Kind::Slot(slot)))
                });
            return Ok((
                Node::Cte { number, slots, needs: cte.needs.clone() },
                Relation {
                    name: Some(cte.name.clone()),
                    columns: columns.collect(),
                    ..Relation::default()
                },
            ));
        }
        let (id, object) = self.object(name)?;
        let mut relation = Relation::of_table(&object, self.next_slot(), &self.namespace.catalog);
        let node = match &object.body {
            _ if id != object.id => fail!(WrongObjectType, "\"{name}\" is an index"),
            Body::Table if object.is_system() => {
                let slots = self.new_slots(object.columns.len() + 1);
                relation.hidden = Some((
                    "tableoid".to_owned(),
                    Expr::slot(slots.end - 1, Type::Oid, Modifier::NONE),
                ));
                Node::System { table: object.clone(), slots }
            }
            Body::Table => {
                self.scan(object.clone(), alias.map(|alias| alias.name.clone()), lock)?
            }
            _ if let Some(query) = object.query() => {
                let first_slot = self.next_slot();
                let rows = self.view(&query, lock)?;
                let (Rows { node, columns }, _) = self.store_all(rows, first_slot)?;
                self.origins.add_view(id, columns.iter().map(|(_, column)| column));
                relation.columns = columns;
                relation
                    .columns
                    .iter_mut()
                    .zip(&object.columns)
                    .for_each(|((name, _), own)| name.clone_from(&own.name));
                node
            }
            Body::Composite => fail!(WrongObjectType, "\"{name}\" is a composite type"),
            _ => fail!(UndefinedTable, "relation \"{name}\" does not exist"),
        };
        relation.name = Some(name.name.clone());
        self.mention(name, id, alias.is_none());
        let is_positional = alias.is_some_and(|alias| !alias.columns.is_empty());
        self.name_columns(&object, &mut relation, is_positional);
        Ok((node, relation))
    }

    pub(super) fn scan(
        &mut self,
        object: Rc<Object>,
        alias: Option<String>,
        lock: Option<Lock>,
    ) -> Result<Node> {
        let slots = self.next_slot()..self.next_slot() + object.columns.len();
        self.is_used.resize(slots.end + 2, false);
        self.origins.add_table(object.id, slots.clone());
        // At `READ COMMITTED`, a scan locks nothing, and a later node locks the rows that are left.
        let scan_locks = self.namespace.isolation == Isolation::Serializable;
        // A serializable transaction relies on the values that it has seen, and not just on keys.
        let least = if scan_locks { Strength::Shared } else { Strength::KeyShared };
        let lock = lock.map(|lock| Lock { strength: lock.strength.max(least), ..lock });
        if let Some(lock) = lock.filter(|lock| !scan_locks || lock.policy == WaitPolicy::SkipLocked)
        {
            self.row_locks.push(RowLock { key_slot: slots.end, lock });
        }
        self.plan.scans += 1;
        self.plan.locks_in_order |= lock.is_some_and(|lock| lock.policy != WaitPolicy::Wait);
        self.plan.needs_locks |= lock.is_some();
        self.locking_scans += usize::from(lock.is_some());
        Ok(Node::Scan(Rc::new(TableScan {
            indexes: bind_indexes(&self.namespace, &object, slots.start)?,
            table: Table { object, catalog: self.namespace.catalog.clone() },
            slots,
            lock: lock.filter(|_| scan_locks),
            alias,
        })))
    }

    fn function_item(
        &mut self,
        call: &ast::Expr,
        alias: Option<&str>,
        has_ordinality: bool,
    ) -> Result<(Node, Relation)> {
        let ast::Expr::Call(syntax) = call else { return unsupported("this expression in FROM") };
        let name = &syntax.name.name;
        let mut results = match &syntax.arguments[..] {
            arrays @ [_, _, ..] if name == "unnest" && syntax.argument_names.is_empty() => {
                self.unnest_each(arrays)?
            }
            _ => vec![self.in_clause(Clause::From, |binder| binder.expr(call))?],
        };
        let (mut calls, ordinality) = (mem::take(&mut self.scope().sets), self.new_slots(1).start);
        let own_name = calls.first().and_then(|(_, call)| match &call.kind {
            Kind::Call(callee) => callee.function.columns.first().map(|column| column.name),
            _ => None,
        });
        let node = if calls.is_empty() {
            self.store(&mut results[0], ordinality, &mut calls)?;
            calls.push((ordinality, Expr::constant(1, Type::Int8)));
            Node::default().project(calls)
        } else if results[0].without_constraints().as_slot().is_none() {
            return unsupported("a set as an argument of a function in FROM");
        } else {
            Node::Functions { calls: calls.into_iter().map(Into::into).collect(), ordinality }
        };
        let scalar_name = own_name.or(alias.filter(|_| results.len() == 1)).unwrap_or(name);
        let is_scalar = results.len() == 1 && !results[0].ty.is_row();
        let mut columns = Vec::new();
        for result in results {
            match self.fields(&result)? {
                Some(fields) => columns.extend(fields),
                None if result.ty.is_row() => fail!(
                    Syntax,
                    "a column definition list is required for functions returning \"record\""
                ),
                None => columns.push((scalar_name.to_owned(), result)),
            }
        }
        if has_ordinality {
            let number = Expr::slot(ordinality, Type::Int8, Modifier::NONE);
            columns.push(("ordinality".to_owned(), number));
        }
        Ok((node, Relation { name: Some(name.clone()), columns, is_scalar, ..Relation::default() }))
    }

    /// In `FROM`, `unnest(a, b)` stands for one call for each array, side by side.
    fn unnest_each(&mut self, arrays: &[ast::Expr]) -> Result<Vec<Expr>> {
        let mut results = Vec::new();
        for array in arrays {
            let array = self.in_clause(Clause::FunctionArguments, |binder| binder.expr(array))?;
            let (call, slot) = (self.function("unnest", vec![array])?, self.new_slots(1).start);
            results.push(call.stand_in(Kind::Slot(slot)));
            self.scope().sets.push((slot, call));
        }
        Ok(results)
    }

    fn join(
        &mut self,
        kind: JoinKind,
        [left, right]: &[FromItem; 2],
        condition: &JoinCondition,
        locks: Locks<'_>,
    ) -> Result<Node> {
        let (start, left) = (self.scope().relations.len(), self.item(left, locks)?);
        let (middle, right) = (self.scope().relations.len(), self.item(right, locks)?);
        if matches!(kind, JoinKind::Right | JoinKind::Full) && right.reads(&left.slots()) {
            fail!(
                InvalidColumnReference,
                "the combining JOIN type must be INNER or LEFT for a LATERAL reference"
            );
        }
        for (at, relation) in self.scope().relations.iter_mut().enumerate().skip(start) {
            let other = if at < middle { JoinKind::Right } else { JoinKind::Left };
            relation.is_nullable |= kind == JoinKind::Full || kind == other;
        }
        let conditions = if let JoinCondition::On(expr) = condition {
            self.scope().hidden = start;
            self.conditions(Some(expr), Clause::JoinCondition)
                .inspect(|_| self.scope().hidden = 0)?
        } else {
            let relations = &self.scope().relations;
            let sides = [&relations[start..middle], &relations[middle..]]
                .map(|side| Vec::from_iter(scope::unqualified(side).cloned()));
            let names = match condition {
                JoinCondition::Using(names) => names.clone(),
                _ => sides[0]
                    .iter()
                    .map(|(name, _)| name.clone())
                    .filter(|name| sides[1].iter().any(|(other, _)| *other == *name))
                    .collect(),
            };
            let (conditions, columns) = self.using(kind, sides, &names)?;
            self.scope().relations[start..]
                .iter_mut()
                .for_each(|relation| relation.is_joined = true);
            self.scope().add(Relation { columns, ..Relation::default() })?;
            conditions
        };
        Ok(match kind {
            JoinKind::Inner => left.join(logical::JoinKind::Inner, right, conditions),
            JoinKind::Left => left.join(logical::JoinKind::Left, right, conditions),
            JoinKind::Right => right.join(logical::JoinKind::Left, left, conditions),
            JoinKind::Full => left.join(logical::JoinKind::Full, right, conditions),
        })
    }

    /// Returns the conditions of a join by common columns, and the columns of its result.
    fn using(
        &mut self,
        kind: JoinKind,
        sides: [Vec<Named>; 2],
        names: &[String],
    ) -> Result<(Vec<Expr>, Vec<Named>)> {
        let (mut conditions, mut columns) = (Vec::new(), Vec::<Named>::new());
        for name in names {
            if columns.iter().any(|(earlier, _)| *earlier == *name) {
                fail!(
                    DuplicateColumn,
                    "column name \"{name}\" appears more than once in USING clause"
                );
            }
            let find = |side| {
                self.refer(scope::find(side, name)?.ok_or_else(|| {
                    error!(
                        UndefinedColumn,
                        "column \"{name}\" specified in USING clause does not exist in both tables"
                    )
                })?)
            };
            let mut operands = sides.iter().map(find).collect::<Result<Vec<_>>>()?;
            let written = operands.clone();
            let DataType { ty, modifier, .. } =
                self.unify(operands.iter_mut().collect(), "JOIN/USING")?;
            let takes_right = kind == JoinKind::Right
                || kind == JoinKind::Inner && written[0].ty != ty && written[1].ty == ty;
            conditions.push(self.operator("=", written)?);
            let merged = if kind == JoinKind::Full {
                Expr::new(Kind::Form(Form::Coalesce), operands, ty)
            } else {
                operands.swap_remove(takes_right.into())
            };
            columns.push((name.clone(), Expr { modifier, ..merged }));
        }
        columns.extend(sides.into_iter().flatten().filter(|(name, _)| !names.contains(name)));
        Ok((conditions, columns))
    }
}
