//! The state of the binder, and the names that it knows.

use std::{collections::BTreeMap, ops::Range, rc::Rc};

use palisade_sql_values::{
    characters::CharacterRules,
    error::{Result, unsupported},
    limits::{MAX_RELATIONS, MAX_SLOTS},
    memory::check_growth,
    types::{Field, Type},
};

use super::{
    depth::Depth,
    edits::Restatement,
    origins::Origins,
    positions::placed,
    scope::{Clause, Named, Relation, Scope},
};
use crate::{
    catalog::{Mention, NamedObject, NamedPart, Namespace, Object, Oid, PartId},
    expr::{Expr, Rules, Slot},
    logical::{LogicalPlan, RowLock},
    syntax::ast::Name,
};

/// About the memory of one part of a plan.
const PART_BYTES: usize = 2 * size_of::<Expr>();

pub(super) struct Binder {
    pub(super) namespace: Namespace,
    pub(super) plan: LogicalPlan,
    /// For each slot, whether anything reads it.
    pub(super) is_used: Vec<bool>,
    /// One for each enclosing query, the innermost last.
    pub(super) scopes: Vec<Scope>,
    /// The queries of `WITH` that can be named, the innermost last.
    pub(super) ctes: Vec<NamedCte>,
    /// The relations that the text has named. In a stored definition, they are known beforehand.
    pub(super) relations: Vec<NamedObject>,
    pub(super) origins: Origins,
    /// The slots that expressions have read so far, in the order of the text.
    pub(super) references: Vec<Slot>,
    /// The number of enclosing subqueries that may run more than once.
    pub(super) loops: usize,
    pub(super) volatile_calls: usize,
    /// The scans so far whose rows a clause or a write locks.
    pub(super) locking_scans: usize,
    /// The locks that no node takes yet. Those of a view are taken above the conditions on it.
    pub(super) row_locks: Vec<RowLock>,
    pub(super) may_add_parameters: bool,
    /// True until the first `WITH`, which alone may have writes.
    pub(super) is_at_top: bool,
    /// True if constants stay as they are written, because the expression is to be shown.
    pub(super) keeps_constants: bool,
    pub(super) parts: Parts,
    /// `Some` while it binds the text of a view that is to be shown.
    pub(super) restatement: Option<Restatement>,
    /// Those of `EXECUTE`.
    pub(super) arguments: Vec<Expr>,
    pub(super) depth: Depth,
    /// The known fields of records, by the [modifiers](super::records) of their expressions.
    pub(super) shapes: Vec<Rc<[Field]>>,
    /// Those of the database, or those of a stored definition while it is bound.
    pub(super) rules: CharacterRules,
    /// True once a call depends on the rules of Unicode.
    pub(super) needs_unicode: bool,
    /// The rules of the domains and composite types that it has met, by their ids.
    pub(super) constraints: BTreeMap<Oid, Rules>,
    /// About the memory of all parts so far. A view counts for each reference to it.
    plan_bytes: usize,
    relation_count: usize,
}

/// The columns and labels of a [definition](crate::catalog::Definition).
#[derive(Default)]
pub(super) enum Parts {
    /// The text is a statement.
    #[default]
    Current,
    /// The text is a new definition.
    Noted { candidates: Vec<Candidate>, mentions: Vec<Mention> },
    /// The text is a stored definition, which has these names for its parts.
    Stored(BTreeMap<PartId, String>),
}

/// A part that a new definition can name.
pub(super) struct Candidate {
    pub(super) part: NamedPart,
    /// The definition uses the part if it reads this slot, or if there is none.
    pub(super) slot: Option<Slot>,
}

#[derive(Default)]
pub(super) struct NamedCte {
    pub(super) name: String,
    /// `None` before its definition.
    pub(super) number: Option<usize>,
    pub(super) is_volatile: bool,
    pub(super) columns: Vec<Named>,
    /// The outer slots that it reads.
    pub(super) needs: Vec<Slot>,
    /// [`Binder::loops`] at its definition.
    pub(super) loops: usize,
    pub(super) uses: usize,
    /// The [depth](Depth) that a reference to it adds.
    pub(super) height: usize,
}

impl Binder {
    pub(super) fn new(namespace: &Namespace) -> Self {
        let (plan, ctes, relations, references) = Default::default();
        Self {
            namespace: namespace.clone(),
            plan,
            scopes: vec![Scope::default()],
            ctes,
            relations,
            references,
            origins: Origins::default(),
            loops: 0,
            is_used: Vec::new(),
            volatile_calls: 0,
            locking_scans: 0,
            row_locks: Vec::new(),
            may_add_parameters: false,
            depth: Depth::default(),
            shapes: Vec::new(),
            rules: namespace.catalog.rules,
            needs_unicode: false,
            constraints: BTreeMap::new(),
            plan_bytes: 0,
            relation_count: 0,
            is_at_top: false,
            keeps_constants: false,
            parts: Parts::Current,
            restatement: None,
            arguments: Vec::new(),
        }
    }

    pub(super) fn into_plan(self) -> LogicalPlan {
        LogicalPlan { slot_count: self.is_used.len(), ..self.plan }
    }

    /// Returns a number that rises with each volatile call and each locking clause.
    pub(super) fn effects(&self) -> usize {
        self.volatile_calls + self.locking_scans
    }

    pub(super) fn scope(&mut self) -> &mut Scope {
        self.scopes.last_mut().expect("there is always one")
    }

    /// Returns true if it refuses what only release 4 has accepted. A stored definition always
    /// runs.
    pub(super) fn is_strict(&self) -> bool {
        self.namespace.settings.is_strict() && !matches!(self.parts, Parts::Stored(_))
    }

    pub(super) fn next_slot(&self) -> Slot {
        self.is_used.len()
    }

    /// Returns slots that count as used.
    pub(super) fn new_slots(&mut self, count: usize) -> Range<Slot> {
        let first = self.next_slot();
        self.is_used.resize(first + count, true);
        first..first + count
    }

    /// Bounds the work of views that name each other many times.
    pub(super) fn count_relation(&mut self) -> Result<()> {
        self.relation_count += 1;
        if self.relation_count > MAX_RELATIONS
            || self.next_slot() + self.references.len() > MAX_SLOTS
        {
            fail!(
                TooComplex,
                "the statement has too many relations or columns, with those of its views"
            );
        }
        Ok(())
    }

    /// Binds a query in a scope of its own.
    pub(super) fn in_scope<T>(&mut self, bind: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        self.count_relation()?;
        self.scopes.push(Scope { first_slot: self.next_slot(), ..Scope::default() });
        let cte_count = self.ctes.len();
        let bound = self.nested(bind);
        self.ctes.truncate(cte_count);
        self.scopes.pop();
        bound
    }

    /// Binds a part of the present query. The name of the clause decides what it may contain.
    pub(super) fn in_clause<T>(
        &mut self,
        clause: Clause,
        bind: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        let outer = std::mem::replace(&mut self.scope().clause, clause);
        bind(self).inspect(|_| self.scope().clause = outer)
    }

    /// Binds a part that may run more than once, and also returns the earlier slots that it reads.
    pub(super) fn with_needs<T>(
        &mut self,
        bind: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<(T, Vec<Slot>)> {
        let (first_slot, start) = (self.next_slot(), self.references.len());
        self.loops += 1;
        let bound = bind(self)?;
        self.loops -= 1;
        let mut needs: Vec<_> =
            self.references[start..].iter().copied().filter(|slot| *slot < first_slot).collect();
        needs.sort_unstable();
        needs.dedup();
        Ok((bound, needs))
    }

    /// Returns a relation, or the table of an index, and makes the plan rely on its descriptor.
    pub(super) fn object(&mut self, name: &Name) -> Result<(Oid, Rc<Object>)> {
        let id = match self.relations.iter().find(|known| known.name == *name) {
            Some(known) => known.id,
            None => {
                let id =
                    self.namespace.relation(name).map_err(|error| placed(error, &name.bytes))?;
                self.relations.push(NamedObject { name: name.clone(), id });
                id
            }
        };
        let object = self
            .namespace
            .catalog
            .get(id)
            .cloned()
            .ok_or_else(|| error!(UndefinedTable, "relation \"{name}\" does not exist"))?;
        let guard = object.guard();
        if object.is_system() {
            self.plan.reads_catalog = true;
        } else if !self.plan.guards.contains(&guard) {
            self.plan.guards.push(guard);
        }
        Ok((id, object))
    }

    /// Makes the plan or the definition rely on an object that its text may not name.
    pub(super) fn rely_on(&mut self, id: Oid) -> Result<()> {
        // No text has an empty name, so no relation can have this one.
        let key = Name { database: Some(String::new()), ..(*id.to_string()).into() };
        if self.relations.iter().all(|known| known.name != key) {
            self.relations.push(NamedObject { name: key.clone(), id });
        }
        self.object(&key).map(drop)
    }

    /// Notes that an expression of a scope is read.
    pub(super) fn refer(&mut self, (name, expr): &Named) -> Result<Expr> {
        if expr.ty == Type::Unknown {
            return unsupported(format_args!("the catalog's column {name}"));
        }
        for slot in expr.slots() {
            self.is_used[slot] = true;
            self.references.push(slot);
        }
        Ok(expr.clone())
    }

    pub(super) fn qualified(&self, parts: &[String]) -> Result<&Relation> {
        let (name, path) = parts.split_last().expect("the name is qualified");
        // The table of a stored definition may have moved to another schema.
        let named = self.relations.iter().filter(|NamedObject { name: own, .. }| {
            own.name == *name && (own.schema.is_none() || own.schema.as_ref() == path.last())
        });
        let moved = named
            .max_by_key(|known| known.name.schema.is_some())
            .filter(|_| matches!(self.parts, Parts::Stored(_)))
            .and_then(|known| self.namespace.catalog.get(known.id));
        let schema = path.last().map(|schema| {
            moved.map(|object| object.schema).or_else(|| self.namespace.catalog.schema(schema))
        });
        let is_meant = |relation: &&Relation| {
            relation.name.as_ref() == Some(name)
                && schema.is_none_or(|id| id.is_some() && id == relation.schema)
        };
        match self.scopes.iter().rev().flat_map(Scope::visible).find(is_meant) {
            _ if path.len() > 1 => unsupported("a column with the name of its database"),
            Some(relation) => Ok(relation),
            None => fail!(UndefinedTable, "missing FROM-clause entry for table \"{name}\""),
        }
    }

    pub(super) fn column(&mut self, parts: &[String]) -> Result<Expr> {
        let (name, table) = parts.split_last().expect("a name has a part");
        let found = match table {
            [] => self
                .scopes
                .iter()
                .rev()
                .find_map(|scope| scope.find(name).transpose())
                .transpose()?,
            _ => self.qualified(table).and_then(|relation| {
                super::scope::find(relation.columns.iter().chain(&relation.hidden), name)
            })?,
        };
        match found.cloned() {
            Some(column) => self.refer(&column),
            None if table.is_empty()
                && let Ok(relation) = self.qualified(parts) =>
            {
                match &relation.columns[..] {
                    [only] if relation.is_scalar => self.refer(&only.clone()),
                    _ => self.whole_row(parts),
                }
            }
            None if ["ctid", "xmin", "xmax", "cmin", "cmax", "tableoid"].contains(&&**name) => {
                unsupported(format_args!("the system column {name}"))
            }
            None => fail!(UndefinedColumn, "column \"{}\" does not exist", parts.join(".")),
        }
    }

    /// Returns the columns of `*` or of `table.*`.
    pub(super) fn star(&mut self, table: &[String]) -> Result<Vec<Named>> {
        if table.is_empty() && self.scope().relations.is_empty() {
            fail!(Syntax, "SELECT * with no tables specified is not valid");
        }
        let columns = if table.is_empty() {
            self.scope().columns().cloned().collect()
        } else {
            self.qualified(table)?.columns.clone()
        };
        columns.iter().try_for_each(|column| self.refer(column).map(drop)).map(|()| columns)
    }

    /// Counts the memory of some parts of the plan, before they are built.
    pub(super) fn add_parts(&mut self, count: usize) -> Result<()> {
        self.plan_bytes += count * PART_BYTES;
        check_growth(self.plan_bytes, count * PART_BYTES)
    }

    /// Binds a part that may contain others.
    pub(super) fn nested<T>(&mut self, bind: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        self.add_parts(1)?;
        self.depth.descend()?;
        let bound = bind(self);
        self.depth.ascend();
        bound
    }

    /// Binds a part that runs elsewhere, and also returns its height.
    pub(super) fn with_height<T>(
        &mut self,
        bind: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<(T, usize)> {
        let deepest_beside = self.depth.begin_part();
        let bound = bind(self)?;
        Ok((bound, self.depth.end_part(deepest_beside)))
    }
}
