//! The expressions and queries that descriptors store as text.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
};

use palisade_sql_values::{
    characters::CharacterRules,
    collation::Collation,
    error::{Error, Result},
    rows::Stored,
    time::{IntervalStyle, ZoneSetting},
    types::{Style, Type, Value},
};

use super::{
    expressions::column_name,
    queries::Rows,
    scope::{Clause, Relation, Scope, value_of},
    state::{Binder, Candidate, Parts},
};
use crate::{
    catalog::{
        Column, Definition, Mention, NamedObject, NamedPart, Namespace, Object, Oid, PartId,
    },
    expr::{Deparser, Expr},
    syntax::{
        ast::{Lock, Name},
        parse,
    },
};

/// The use of an expression in its table.
#[derive(Clone, Copy)]
pub enum Role<'a> {
    /// The default of a column, or the value of a generated one.
    Value(&'a Column),
    /// A check, or the predicate of an index.
    Condition,
    /// A key of an index.
    Key,
}

impl Binder {
    /// Binds a definition as it was meant when it was made.
    pub(super) fn stored<T>(
        &mut self,
        definition: &Definition,
        bind: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        let mut style =
            Style { zone: ZoneSetting::parse(&definition.zone)?.zone, ..Style::DEFAULT };
        style.dates.order = definition.date_order;
        if definition.has_standard_intervals {
            style.intervals = IntervalStyle::SqlStandard;
        }
        let names = definition.parts.iter().map(|part| (part.id, part.name.clone())).collect();
        let outer = (
            mem::replace(&mut self.scopes, vec![Scope::default()]),
            mem::take(&mut self.ctes),
            mem::replace(&mut self.relations, definition.relations.clone()),
            mem::replace(&mut self.parts, Parts::Stored(names)),
            mem::replace(&mut self.namespace.style, style),
            mem::replace(&mut self.namespace.now_us, definition.created_us),
            mem::replace(&mut self.rules, definition.rules),
        );
        // Its places are those of the outer text.
        let restatement = self.restatement.take();
        let bound = bind(self).map_err(Error::without_offset);
        self.restatement = restatement;
        (
            self.scopes,
            self.ctes,
            self.relations,
            self.parts,
            self.namespace.style,
            self.namespace.now_us,
            self.rules,
        ) = outer;
        bound
    }

    /// Gives the relation of a table or a view the columns that the text knows. `is_positional`
    /// states that the text renames them by their positions.
    pub(super) fn name_columns(
        &mut self,
        object: &Object,
        relation: &mut Relation,
        is_positional: bool,
    ) {
        let has_own_columns = !object.is_system() && object.sequence().is_none();
        let mut parts =
            object.live_columns().map(|(position, _)| PartId { object: object.id, position });
        match &mut self.parts {
            Parts::Noted { candidates, .. } if has_own_columns => {
                for (id, (name, expr)) in parts.zip(&relation.columns) {
                    let part = NamedPart { id, name: name.clone() };
                    candidates
                        .push(Candidate { part, slot: expr.as_slot().filter(|_| !is_positional) });
                }
            }
            Parts::Stored(names) if has_own_columns => relation.columns.retain_mut(|column| {
                parts
                    .next()
                    .and_then(|part| names.get(&part))
                    .inspect(|name| column.0.clone_from(name))
                    .is_some()
            }),
            _ => {}
        }
    }

    pub(super) fn mention(&mut self, name: &Name, id: Oid, is_known_by_name: bool) {
        let mentions = match (&mut self.parts, &mut self.restatement) {
            (Parts::Noted { mentions, .. }, _) => mentions,
            (_, Some(restatement)) => &mut restatement.edits.mentions,
            _ => return,
        };
        if !name.bytes.is_empty() {
            mentions.push(Mention {
                bytes: name.bytes.clone(),
                id,
                known_as: is_known_by_name.then(|| name.name.clone()),
            });
        }
    }

    /// Returns the value of an enum that the text means by a label.
    pub(super) fn label(&mut self, id: Oid, label: &str) -> Result<Value> {
        if let Parts::Stored(names) = &self.parts
            && let Some((part, _)) =
                names.iter().find(|(part, name)| part.object == id && *name == label)
        {
            let value = Stored::enum_value(&*self.namespace.catalog, id, part.position as u32);
            return Ok(value.expect("labels stay"));
        }
        let value = self.namespace.cast(&label.into(), Type::Unknown, Type::Enum(id))?;
        if let Parts::Noted { candidates, .. } = &mut self.parts {
            let id = PartId { object: id, position: value.int() as usize };
            candidates
                .push(Candidate { part: NamedPart { id, name: label.to_owned() }, slot: None });
        }
        Ok(value)
    }

    pub(super) fn view(&mut self, definition: &Definition, lock: Option<Lock>) -> Result<Rows> {
        self.stored(definition, |binder| {
            binder.query(&parse(&definition.text, |parser| parser.query())?, lock)
        })
    }

    /// A column without a default has that of its domain. A generated column is NULL until its row
    /// is complete.
    pub(super) fn default(&mut self, column: &Column) -> Result<Expr> {
        let null = Expr::constant(Value::Null, column.ty).with_modifier(column.modifier);
        if column.is_generated {
            return Ok(null);
        }
        let domain = column.domain.filter(|domain| !domain.is_array());
        let domain = domain.and_then(|domain| self.namespace.catalog.get(domain.id()).cloned());
        let of_domain = domain.as_ref().and_then(|domain| domain.columns[0].default.as_ref());
        match column.default.as_ref().or(of_domain) {
            Some(default) => {
                self.stored(default, |binder| binder.in_role(&default.text, Role::Value(column)))
            }
            None if domain.is_some() => self.assign(null, column),
            None => Ok(null),
        }
    }

    pub(super) fn in_role(&mut self, text: &str, role: Role<'_>) -> Result<Expr> {
        let expr = self.in_clause(Clause::Definition, |binder| {
            binder.expr(&parse(text, |parser| parser.expr())?)
        })?;
        match role {
            // PostgreSQL does not show the casts of the assignment.
            Role::Value(_) if self.keeps_constants && expr.ty != Type::Unknown => Ok(expr),
            // The text of an interval is read for the fields of its column.
            Role::Value(column) if self.keeps_constants && column.ty != Type::Interval => {
                self.convert(expr, column.ty)
            }
            Role::Value(column) => self.assign(expr, column),
            Role::Condition => self.argument(expr, Type::Bool, "a condition"),
            Role::Key => self.known(expr),
        }
    }

    /// Binds an expression over the first slots. The first relation of the text is the table.
    fn in_table(&mut self, table: &Object, text: &str, role: Role<'_>) -> Result<Expr> {
        let first_slot = self.new_slots(table.columns.len()).start;
        let mut relation = Relation::of_table(table, first_slot, &self.namespace.catalog);
        if let Some(value) = table.domain_value() {
            // The checks of a domain see the collation of its base type.
            let base = Column::of_type(&value.name, value.data_type());
            relation.columns[0].1 = value_of(&base, first_slot, &self.namespace.catalog);
        }
        relation.name = Some(self.relations[0].name.name.clone());
        self.name_columns(table, &mut relation, false);
        self.scope().add(relation)?;
        self.in_role(text, role)
    }

    fn defining(namespace: &Namespace) -> Self {
        let mut binder = Self::new(namespace);
        binder.parts = Parts::Noted { candidates: Vec::new(), mentions: Vec::new() };
        binder
    }

    fn into_definition(self, text: &str) -> Result<Definition> {
        let Parts::Noted { candidates, mut mentions } = self.parts else {
            unreachable!("it was defining")
        };
        mentions.sort_by_key(|mention| mention.bytes.start);
        mentions.dedup_by_key(|mention| mention.bytes.start);
        let first_uses = BTreeMap::from_iter(
            self.references.iter().enumerate().rev().map(|(at, slot)| (slot, at)),
        );
        // The parts are stored in the order of their first uses, in which the catalog shows them.
        let uses = candidates.into_iter().filter_map(|Candidate { part, slot }| {
            Some((slot.map_or(Some(0), |slot| first_uses.get(&slot).copied())?, part))
        });
        let mut seen = BTreeSet::new();
        let ordered = BTreeSet::from_iter(uses).into_iter().map(|(_, part)| part);
        // Only a quoted constant depends on the style, and other texts keep the older format.
        let style =
            if text.contains(['\'', '$']) { &self.namespace.style } else { &Style::DEFAULT };
        Ok(Definition {
            mentions,
            text: text.to_owned(),
            relations: self.relations,
            parts: ordered.filter(|part| seen.insert(part.id)).collect(),
            zone: self.namespace.settings.get("timezone")?.1.to_owned(),
            created_us: self.namespace.now_us,
            date_order: style.dates.order,
            has_standard_intervals: style.intervals == IntervalStyle::SqlStandard,
            rules: if self.needs_unicode { CharacterRules::Unicode } else { CharacterRules::Ascii },
        })
    }
}

/// Checks a new expression of a table. Also returns it bound, and the name of its column.
pub fn define(
    namespace: &Namespace,
    table: &Object,
    text: &str,
    role: Role<'_>,
) -> Result<(Definition, Expr, String)> {
    let mut binder = Binder::defining(namespace);
    let schema = namespace.catalog.name(table.schema).map(str::to_owned);
    let name = Name { schema, ..table.name.as_str().into() };
    binder.relations.push(NamedObject { name, id: table.id });
    let expr = match role {
        Role::Value(column) if !column.is_generated => binder.in_role(text, role),
        _ => binder.in_table(table, text, role),
    }?;
    let name = column_name(&parse(text, |parser| parser.expr())?).replace("?column?", "expr");
    Ok((binder.into_definition(text)?, expr, name))
}

/// The slots of the result are the positions of the table's columns.
pub fn bind_definition(
    namespace: &Namespace,
    table: &Object,
    definition: &Definition,
    role: Role<'_>,
) -> Result<Expr> {
    Binder::new(namespace)
        .stored(definition, |binder| binder.in_table(table, &definition.text, role))
}

/// Returns an expression with the present names.
pub fn show_definition(
    namespace: &Namespace,
    table: &Object,
    (definition, role): (&Definition, Role<'_>),
    is_pretty: bool,
) -> Result<String> {
    let (mut binder, mut deparser) = (Binder::new(namespace), Deparser::new(namespace, is_pretty));
    binder.keeps_constants = true;
    deparser.add_table(table, 0);
    Ok(deparser
        .show(&binder.stored(definition, |binder| binder.in_table(table, &definition.text, role))?))
}

/// Returns a text from which an expression can be defined again, in any style.
pub fn copy_definition(
    namespace: &Namespace,
    table: &Object,
    definition: (&Definition, Role<'_>),
) -> Result<String> {
    show_definition(&namespace.with_default_formats(), table, definition, false)
}

/// Checks the query of a new view, and also returns its columns.
pub fn define_view(namespace: &Namespace, text: &str) -> Result<(Definition, Vec<Column>)> {
    let mut binder = Binder::defining(namespace);
    let rows = binder.query(&parse(text, |parser| parser.query())?, None)?;
    let (rows, _) = binder.store_all(rows, 0)?;
    let columns = rows.columns.iter().map(|(name, value)| described(name, value));
    Ok((binder.into_definition(text)?, columns.collect()))
}

/// Returns the columns of a stored query.
pub(crate) fn columns_of_view(namespace: &Namespace, query: &Definition) -> Result<Vec<Column>> {
    let rows = Binder::new(namespace).view(query, None)?;
    Ok(rows.columns.iter().map(|(name, value)| described(name, value)).collect())
}

/// Returns the column of a view or a result that an expression fills.
pub(super) fn described(name: &str, value: &Expr) -> Column {
    let collation = value.derivation.collation().ok().filter(|own| *own != Collation::DEFAULT);
    Column { collation, ..Column::of_type(name, value.data_type()) }
}

/// Returns the value that a column has in a new row, or in the rows that are older than it.
pub fn bind_default(namespace: &Namespace, column: &Column) -> Result<Expr> {
    Binder::new(namespace).default(column)
}
