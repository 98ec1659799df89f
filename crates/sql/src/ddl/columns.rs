//! New and changed columns.

use palisade_sql_plan::{
    binder::{Role, bind_default, copy_definition, define},
    catalog::{
        Column, DataType, Definition, Item, KeyValue, Object, Oid, PartId, stored::new_feature_of,
    },
    expr::Evaluation,
    syntax::ast::{
        ColumnChange, ColumnDefinition, ColumnValue, Constraint, Identity, ObjectKind,
        SequenceOptions, TypeName,
    },
};
use palisade_sql_values::{
    collation::Collation,
    error::{Field, Result, unsupported},
    keywords::{quote_identifier, quote_literal},
    limits::MAX_COLUMNS,
    rows::write_column,
    types::{Category, Modifier, Type, Value, is_relabeling},
};

use super::definer::Definer;

pub(super) fn check_column_count(count: usize) -> Result<()> {
    if count > MAX_COLUMNS {
        fail!(TooManyColumns, "tables can have at most {MAX_COLUMNS} columns");
    }
    Ok(())
}

pub(super) fn check_columns(columns: &[Column]) -> Result<()> {
    check_column_count(columns.len())?;
    for (at, Column { name, ty, collation, .. }) in columns.iter().enumerate() {
        if collation.is_some() && ty.scalar().category() != Category::String {
            fail!(DatatypeMismatch, "collations are not supported by type {ty}");
        }
        if columns[..at].iter().any(|it| it.name == *name) {
            fail!(DuplicateColumn, "column \"{name}\" specified more than once");
        }
        if matches!(ty.scalar().category(), Category::Unknown | Category::Pseudo) {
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

/// Returns true if each stored value of one column is valid in the other, and has the same bytes.
fn is_widening(old: &Column, new: &Column) -> bool {
    let has_room = match (old.modifier.digits(), new.modifier.digits()) {
        _ if new.modifier == Modifier::NONE || new.modifier == old.modifier => true,
        (Some(old), Some(digits)) if new.ty == Type::Numeric => {
            old.0 <= digits.0 && old.1 == digits.1
        }
        (Some(_), Some(_)) => new.ty == Type::Varchar && old.modifier.0 <= new.modifier.0,
        _ => false,
    };
    let has_new_checks = new.domain.is_some() && new.domain != old.domain;
    old.ty != Type::Name && is_relabeling(old.ty, new.ty) && has_room && !has_new_checks
}

impl Definer<'_, '_> {
    pub(super) fn column_type(&self, name: &TypeName) -> Result<DataType> {
        let declared = self.outer.data_type(name)?;
        self.check_storable(declared.ty).map(|()| declared)
    }

    /// Fails for the name of a column that each table of PostgreSQL has. No dump could be loaded
    /// there.
    pub(super) fn check_column_name(&self, name: &str) -> Result<()> {
        let is_of_system = matches!(name, "cmax" | "cmin" | "ctid" | "tableoid" | "xmax" | "xmin");
        if is_of_system && self.outer.settings.is_strict() {
            fail!(DuplicateColumn, "column name \"{name}\" conflicts with a system column name");
        }
        Ok(())
    }

    /// Fails if no table can have a column of a type.
    pub(super) fn check_storable(&self, ty: Type) -> Result<()> {
        let described = ty.descriptor().map(|id| self.object(id));
        if described.is_some_and(|object| !object.kind().is_type()) {
            return unsupported(format_args!(
                "a column of type {}",
                self.outer.type_name(ty, None)
            ));
        }
        if ty.scalar().is_oid_alias()
            || matches!(
                ty.scalar(),
                Type::Int2vector
                    | Type::Oidvector
                    | Type::NodeTree
                    | Type::Aclitem
                    | Type::Xid
                    | Type::Lsn
            )
        {
            return unsupported(format_args!("a column of type {ty}"));
        }
        Ok(())
    }

    /// Returns a column that has only a type. It gets the collation of its domain as its own,
    /// because a row knows the collations of its fields without the catalog.
    pub(super) fn typed_column(
        &self,
        name: &str,
        ty: &TypeName,
        collation: Option<Collation>,
    ) -> Result<Column> {
        let column = Column::of_type(name, self.column_type(ty)?);
        let of_domain =
            column.domain.and_then(|domain| self.object(domain.id()).columns[0].collation);
        Ok(Column { collation: collation.or(of_domain), ..column })
    }

    /// Returns a field of a composite type, or the value of a domain without its default.
    pub(super) fn plain_column(&self, definition: &ColumnDefinition) -> Result<Column> {
        let ColumnDefinition { name, ty, is_nullable, collation, .. } = definition;
        Ok(Column {
            is_nullable: is_nullable.unwrap_or(true),
            ..self.typed_column(name, ty, *collation)?
        })
    }

    /// Returns a column that has no default yet.
    pub(super) fn new_column(&self, definition: &ColumnDefinition) -> Result<Column> {
        let ColumnDefinition { name, ty, is_nullable, value, collation, has_compression } =
            definition;
        let serial = serial_type(definition);
        let column = match serial {
            Some(ty) => Column { collation: *collation, ..Column::of_type(name, ty.into()) },
            None => self.typed_column(name, ty, *collation)?,
        };
        if *has_compression && column.ty.layout().bytes >= 0 {
            fail!(NotSupported, "column data type {} does not support compression", column.ty);
        }
        let has_sequence = serial.is_some() || matches!(value, Some(ColumnValue::Identity(..)));
        if serial.is_some() && value.is_some() || has_sequence && *is_nullable == Some(true) {
            fail!(Syntax, "conflicting declarations for column \"{name}\"");
        }
        Ok(Column {
            is_nullable: is_nullable.unwrap_or(!has_sequence),
            is_generated: matches!(value, Some(ColumnValue::Generated(_))),
            ..column
        })
    }

    pub(super) async fn define_value(
        &mut self,
        id: Oid,
        at: usize,
        definition: &ColumnDefinition,
    ) -> Result<()> {
        match &definition.value {
            Some(ColumnValue::Default(text) | ColumnValue::Generated(text)) => {
                self.set_default(id, at, text).await
            }
            Some(ColumnValue::Identity(identity, options)) => {
                self.add_sequence(id, at, Some(*identity), options).await
            }
            None if serial_type(definition).is_some() => {
                self.add_sequence(id, at, None, &SequenceOptions::default()).await
            }
            None => Ok(()),
        }
    }

    pub(super) async fn set_default(&mut self, id: Oid, at: usize, text: &str) -> Result<()> {
        let default = self.default_of(&self.object(id), at, text)?;
        self.update(id, |it| it.columns[at].default = default).await
    }

    fn default_of(&self, table: &Object, at: usize, text: &str) -> Result<Option<Definition>> {
        let column = &table.columns[at];
        let (default, bound, _) = define(&self.namespace(), table, text, Role::Value(column))?;
        if column.is_generated && !bound.is_immutable() {
            fail!(InvalidObjectDefinition, "generation expression is not immutable");
        }
        if default.columns(table.id).any(|at| table.columns[at].is_generated) {
            fail!(InvalidObjectDefinition, "a generated column cannot use a generated column");
        }
        // `DEFAULT NULL` has a meaning only where it overrides the default of a domain.
        let is_null = bound.as_constant().is_some_and(Value::is_null);
        Ok((!is_null || column.is_generated || column.domain.is_some()).then_some(default))
    }

    pub(super) async fn add_sequence(
        &mut self,
        id: Oid,
        at: usize,
        identity: Option<Identity>,
        options: &SequenceOptions,
    ) -> Result<()> {
        let table = self.object(id);
        let name = options.name.as_ref().map_or_else(
            || self.choose_name(&table, &table.columns[at].name, "seq"),
            |it| it.name.clone(),
        );
        self.is_free(table.schema, &name, false)?;
        let sequence = self
            .create_sequence(
                table.schema,
                &name,
                options,
                Some(PartId { object: id, position: at }),
            )
            .await?;
        let name = self.namespace().qualified_name(sequence).expect("it was created");
        let default = self.default_of(&table, at, &format!("nextval({})", quote_literal(&name)))?;
        self.update(id, |it| {
            (it.columns[at].default, it.columns[at].identity) = (default, identity);
        })
        .await
    }

    /// Rewrites the rows only if they get different values.
    pub(super) async fn add_column(
        &mut self,
        id: Oid,
        definition: &ColumnDefinition,
        constraints: &[Constraint],
    ) -> Result<()> {
        let (old, column) = (self.object(id), self.new_column(definition)?);
        self.check_column_name(&column.name)?;
        let at = old.columns.len();
        self.update(id, |it| it.columns.push(column)).await?;
        check_columns(&self.object(id).columns)?;
        self.define_value(id, at, definition).await?;
        let (table, namespace) = (self.object(id), self.namespace());
        let column = &table.columns[at];
        let default = bind_default(&namespace, column)?;
        // The constraints of a domain fail only if the table has rows.
        if column.is_generated || default.is_volatile() || default.has_constraints() {
            self.rewrite(&old, None).await?;
        } else {
            let value = Evaluation::without_inputs(&namespace).immediate(&default)?;
            if value.is_null() && !column.is_nullable {
                self.refuse_nulls(&table, at).await?;
            }
            if let Some(feature) = new_feature_of(&value) {
                self.transaction.admit(feature).await?;
            }
            let mut missing = Vec::new();
            write_column(&value, column.ty, &*namespace.catalog, &mut missing);
            self.update(id, |it| it.columns[at].missing = missing.into()).await?;
        }
        self.add_constraints(id, constraints, true).await
    }

    pub(super) async fn refuse_nulls(&mut self, table: &Object, at: usize) -> Result<()> {
        let Column { name, ty, .. } = &table.columns[at];
        let quoted = quote_identifier(name);
        // `IS NULL` is also true for a row whose fields are all NULL.
        let is_null = if ty.is_row() {
            format!("num_nulls({quoted}) = 1")
        } else {
            format!("{quoted} IS NULL")
        };
        if !self.has_row(table.id, &is_null).await? {
            return Ok(());
        }
        let error = error!(
            NotNullViolation,
            "column \"{name}\" of \"{}\" contains null values", table.name
        );
        Err(self.outer.catalog.with_table(error, table).with(Field::Column, name))
    }

    pub(super) async fn change_column(
        &mut self,
        id: Oid,
        name: &str,
        change: &ColumnChange,
    ) -> Result<()> {
        let table = self.object(id);
        let at = table.column(name)?;
        let (column, sequence) = (&table.columns[at], table.columns[at].identity_sequence());
        let sequence =
            sequence.ok_or_else(|| error!(WrongState, "column \"{name}\" is no identity column"));
        match change {
            ColumnChange::Default(_) | ColumnChange::Nullable(true) if sequence.is_ok() => {
                fail!(Syntax, "column \"{name}\" is an identity column")
            }
            ColumnChange::Default(_) if column.is_generated => {
                fail!(Syntax, "column \"{name}\" is a generated column")
            }
            ColumnChange::Default(Some(text)) => self.set_default(id, at, text).await,
            ColumnChange::Default(None) => {
                self.update(id, |it| it.columns[at].default = None).await
            }
            ColumnChange::Nullable(true)
                if table.primary_key().is_some_and(|it| it.columns().any(|it| it == at)) =>
            {
                fail!(InvalidTableDefinition, "column \"{name}\" is in a primary key")
            }
            ColumnChange::Nullable(is_nullable) => {
                self.update(id, |it| it.columns[at].is_nullable = *is_nullable).await?;
                if column.is_nullable && !is_nullable {
                    self.refuse_nulls(&table, at).await
                } else {
                    Ok(())
                }
            }
            ColumnChange::Type { using: Some(_), .. } if column.is_generated => {
                fail!(InvalidColumnDefinition, "cannot specify USING for a generated column")
            }
            ColumnChange::Type { name, collation, using } => {
                self.change_type(id, at, (name, *collation), using.as_deref()).await
            }
            ColumnChange::AddIdentity(..) if !column.ty.is_integer() || column.domain.is_some() => {
                fail!(InvalidParameter, "identity column type must be smallint, integer, or bigint")
            }
            ColumnChange::AddIdentity(..) if column.is_nullable || column.default.is_some() => {
                fail!(WrongState, "column \"{name}\" must be NOT NULL, and have no default")
            }
            ColumnChange::AddIdentity(identity, options) => {
                self.add_sequence(id, at, Some(*identity), options).await
            }
            ColumnChange::SetIdentity(identity, options) => {
                self.alter_sequence(sequence?, options).await?;
                self.update(id, |it| it.columns[at].identity = identity.or(column.identity)).await
            }
            ColumnChange::DropIdentity { may_be_absent } => {
                let Some(sequence) = self.unless_skipped(sequence, *may_be_absent)? else {
                    return Ok(());
                };
                self.update(id, |it| {
                    (it.columns[at].identity, it.columns[at].default) = (None, None);
                })
                .await?;
                self.drop_items(&[Item::Object(sequence)], "the identity", false).await
            }
        }
    }

    async fn change_type(
        &mut self,
        id: Oid,
        at: usize,
        (name, collation): (&TypeName, Option<Collation>),
        using: Option<&str>,
    ) -> Result<()> {
        let (old, catalog) = (self.object(id), self.transaction.catalog.clone());
        let uses = |it: &Definition| it.columns(id).any(|it| it == at);
        if catalog
            .objects()
            .any(|it| it.kind() == ObjectKind::View && it.uses(Item::Column(id, at)))
            || old.columns.iter().flat_map(|it| &it.default).any(uses)
        {
            fail!(NotSupported, "cannot alter type of a column that a view or a column uses");
        }
        let mut new = (*old).clone();
        let Column { ty, modifier, domain, collation, .. } =
            self.typed_column("", name, collation)?;
        new.columns[at] = Column { ty, modifier, domain, collation, ..old.columns[at].clone() };
        check_columns(&new.columns)?;
        let has_expressions = self.redefine(&old, &mut new, at)?;
        let rewrites =
            has_expressions || using.is_some() || !is_widening(&old.columns[at], &new.columns[at]);
        if rewrites {
            new.columns[at].missing = Box::default();
        }
        self.transaction.put_object(new).await?;
        if let Some(sequence) = old.columns[at].identity_sequence() {
            self.alter_sequence_to(sequence, Some(ty), &SequenceOptions::default()).await?;
        }
        if rewrites {
            self.rewrite(
                &old,
                Some((at, using.unwrap_or(&quote_identifier(&old.columns[at].name)))),
            )
            .await?;
        }
        Ok(())
    }

    /// Reads the expressions that use a column again, for its new type. Returns true if a check or
    /// an index has one.
    fn redefine(&self, old: &Object, new: &mut Object, at: usize) -> Result<bool> {
        let (namespace, typed, mut has_any) = (self.namespace(), new.clone(), false);
        if let Some(default) = &old.columns[at].default {
            let text = copy_definition(&namespace, old, (default, Role::Value(&old.columns[at])))?;
            new.columns[at].default = self.default_of(&typed, at, &text)?;
        }
        let mut text_of = |definition: &Definition, role| {
            let uses = definition.columns(old.id).any(|it| it == at);
            has_any |= uses;
            uses.then(|| copy_definition(&namespace, old, (definition, role))).transpose()
        };
        for check in &mut new.checks {
            if let Some(text) = text_of(&check.condition, Role::Condition)? {
                check.condition = define(&namespace, &typed, &text, Role::Condition)?.0;
            }
        }
        for index in &mut new.indexes {
            if let Some(predicate) = &mut index.predicate
                && let Some(text) = text_of(predicate, Role::Condition)?
            {
                *predicate = self.index_expression(&typed, &text, Role::Condition)?.0;
            }
            for key in &mut index.keys {
                if let KeyValue::Expression { definition, .. } = &key.value
                    && let Some(text) = text_of(definition, Role::Key)?
                {
                    key.value = self.key_value(&typed, &text)?;
                }
                if key.described(&typed).ty.scalar().category() != Category::String {
                    key.collation = None;
                }
                key.check(&typed)?;
            }
        }
        Ok(has_any)
    }
}
