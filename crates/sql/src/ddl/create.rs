//! New schemas, tables, views and sequences.

use super::definer::Definer;
use crate::{
    binder::{define_default, define_view},
    catalog::{Body, Column, Object, Oid, Sequence},
    error::{Result, unsupported},
    limits::MAX_COLUMNS,
    syntax::{
        ast::{ColumnDefinition, Constraint, Name, ObjectKind, SequenceOptions},
        quote_literal,
    },
    types::{Modifier, Type},
};

fn check_columns(columns: &[Column]) -> Result<()> {
    if columns.len() > MAX_COLUMNS {
        fail!(TooManyColumns, "tables can have at most {MAX_COLUMNS} columns");
    }
    for (at, Column { name, ty, .. }) in columns.iter().enumerate() {
        if columns[..at].iter().any(|it| it.name == *name) {
            fail!(DuplicateColumn, "column \"{name}\" specified more than once");
        }
        if matches!(ty, Type::Unknown | Type::Void) {
            fail!(InvalidTableDefinition, "column \"{name}\" has pseudo-type {ty}");
        }
    }
    Ok(())
}

fn serial_type(column: &ColumnDefinition) -> Option<Type> {
    let ty = match &*column.ty.name.name {
        "smallserial" | "serial2" => Type::Int2,
        "serial" | "serial4" => Type::Int4,
        "bigserial" | "serial8" => Type::Int8,
        _ => return None,
    };
    (!column.ty.is_array && column.ty.modifiers.is_empty()).then_some(ty)
}

impl Definer<'_, '_> {
    pub(super) async fn create_schema(&mut self, name: &str, may_exist: bool) -> Result<()> {
        if name.starts_with("pg_") || name == "information_schema" {
            fail!(ReservedName, "unacceptable schema name \"{name}\"");
        }
        if !self.is_free(0, name, may_exist)? {
            return Ok(());
        }
        let schema = Object::new(self.new_id().await?, 0, name, Body::Schema);
        self.transaction.put_object(schema).await
    }

    pub(super) async fn create_table(
        &mut self,
        name: &Name,
        may_exist: bool,
        definitions: &[ColumnDefinition],
        constraints: &[Constraint],
    ) -> Result<()> {
        let Some(schema) = self.schema_for(name, may_exist)? else { return Ok(()) };
        let mut table = Object::new(self.new_id().await?, schema, &name.name, Body::Table);
        for it in definitions {
            let (ty, modifier) = serial_type(it)
                .map_or_else(|| self.outer.data_type(&it.ty), |ty| Ok((ty, Modifier::NONE)))?;
            if ty.scalar().is_oid_alias()
                || matches!(ty.scalar(), Type::Int2vector | Type::NodeTree | Type::Aclitem)
            {
                return unsupported(format_args!("a column of type {ty}"));
            }
            table.columns.push(Column {
                is_nullable: it.is_nullable != Some(false),
                identity: it.identity.as_ref().map(|it| it.0),
                ..Column::new(&it.name, ty, modifier)
            });
        }
        check_columns(&table.columns)?;
        self.transaction.put_object(table.clone()).await?;
        for (at, it) in definitions.iter().enumerate() {
            let mut text = it.default.clone();
            if serial_type(it).is_some() || it.identity.is_some() {
                if text.is_some() || it.is_nullable == Some(true) {
                    fail!(Syntax, "conflicting declarations for column \"{}\"", it.name);
                }
                let (name, options) = (
                    self.choose_name(&table, &it.name, "seq"),
                    it.identity.as_ref().map(|it| &it.1),
                );
                let id = self
                    .create_sequence(
                        schema,
                        &name,
                        options.unwrap_or(&SequenceOptions::default()),
                        Some((&table, at)),
                    )
                    .await?;
                text = self
                    .namespace()
                    .qualified_name(id)
                    .map(|name| format!("nextval({})", quote_literal(&name)));
                table.columns[at].is_nullable = false;
            }
            table.columns[at].default = text
                .map(|text| define_default(&self.namespace(), &text, &table.columns[at]))
                .transpose()?;
        }
        let id = table.id;
        self.transaction.put_object(table).await?;
        self.add_constraints(id, constraints, false).await
    }

    pub(super) async fn create_view(
        &mut self,
        name: &Name,
        replaces: bool,
        names: &[String],
        query: &str,
    ) -> Result<()> {
        let (schema, (definition, mut columns)) =
            (self.schema_of(name)?, define_view(self.outer, query)?);
        if names.len() > columns.len() {
            fail!(Syntax, "CREATE VIEW specifies more column names than columns");
        }
        columns.iter_mut().zip(names).for_each(|(column, name)| column.name.clone_from(name));
        check_columns(&columns)?;
        let catalog = &self.outer.catalog;
        let id = match catalog.find(schema, &name.name).filter(|_| replaces) {
            Some(id) => {
                let old = self.outer.object(id, ObjectKind::View)?;
                let is_kept = |(old, new): (&Column, &Column)| {
                    (&old.name, old.ty, old.modifier) == (&new.name, new.ty, new.modifier)
                };
                if columns.len() < old.columns.len()
                    || !old.columns.iter().zip(&columns).all(is_kept)
                {
                    fail!(InvalidTableDefinition, "cannot drop or change columns of a view");
                }
                // Their `*` would gain columns too.
                if columns.len() > old.columns.len() && catalog.objects().any(|it| it.uses(id)) {
                    return unsupported("a new column of a view that other views use");
                }
                if self.dependents(vec![id]).into_iter().any(|it| definition.uses(it)) {
                    return unsupported("a view that uses itself");
                }
                id
            }
            None => {
                self.is_free(schema, &name.name, false)?;
                self.new_id().await?
            }
        };
        self.transaction
            .put_object(Object {
                columns,
                ..Object::new(id, schema, &name.name, Body::View(definition))
            })
            .await
    }

    pub(super) async fn create_sequence(
        &mut self,
        schema: Oid,
        name: &str,
        options: &SequenceOptions,
        owner: Option<(&Object, usize)>,
    ) -> Result<Oid> {
        let named = options.ty.as_ref().map(|it| self.outer.data_type(it)).transpose()?;
        let ty = owner
            .map(|(table, at)| table.columns[at].ty)
            .or(named.map(|it| it.0))
            .unwrap_or(Type::Int8);
        if !ty.is_integer() {
            fail!(InvalidParameter, "sequence type must be smallint, integer, or bigint");
        }
        let (most, increment) = (i64::MAX >> (64 - 8 * ty.bytes()), options.increment.unwrap_or(1));
        let (min, max) = if increment > 0 { (1, most) } else { (!most, -1) };
        let (min, max, cache) =
            (options.min.unwrap_or(min), options.max.unwrap_or(max), options.cache.unwrap_or(1));
        let start = options.start.unwrap_or(if increment > 0 { min } else { max });
        if increment == 0 || cache < 1 || min == max || ![!most, min, start, max, most].is_sorted()
        {
            fail!(InvalidParameter, "the options of sequence \"{name}\" contradict each other");
        }
        let id = self.new_id().await?;
        let sequence = Sequence {
            ty,
            start,
            increment,
            min,
            max,
            cache,
            cycles: options.cycles,
            owner: owner.map(|(table, at)| (table.id, at)),
            counter: id,
            first: start.into(),
        };
        self.transaction
            .put_object(Object::new(id, schema, name, Body::Sequence(sequence)))
            .await
            .map(|()| id)
    }
}
