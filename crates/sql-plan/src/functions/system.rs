//! Functions about the objects of the catalog.

use palisade_sql_values::{
    characters::unicode_version,
    collation::{Collation, ICU_VERSION},
    error::{Code, Result},
    functions::{Call, Column, EXTENSIONS, Extension, Function},
    keywords::{Usable, needs_as, usable},
    types::{Modifier, Oid, Record, Type, Value},
};

use crate::{
    catalog::{Item, Namespace, PartId},
    missing,
    syntax::ast::ObjectKind,
};

pub(super) const FUNCTIONS: &[Function] = functions! { |call|
    Stable Strict {
        3495 to_regclass(name: Text) -> Regclass, reads_catalog() => object_or_null(call)?;
        3493 to_regtype(name: Text) -> Regtype, reads_catalog() => object_or_null(call)?;
        4086 to_regnamespace(name: Text) -> Regnamespace, reads_catalog() => object_or_null(call)?;
        4195 to_regcollation(name: Text) -> Regcollation, reads_catalog() => object_or_null(call)?;
        3492 to_regoper(name: Text) -> Regoper, reads_catalog() => object_or_null(call)?;
        3476 to_regoperator(name: Text) -> Regoperator, reads_catalog() => object_or_null(call)?;
        3494 to_regproc(name: Text) -> Regproc, reads_catalog() => object_or_null(call)?;
        3479 to_regprocedure(name: Text) -> Regprocedure, reads_catalog() => object_or_null(call)?;
        4093 to_regrole(name: Text) -> Regrole, reads_catalog() => object_or_null(call)?;
        3815 pg_collation_is_visible(collation: Oid) -> Bool => exists(call, Type::Regcollation)?;
        2082 pg_operator_is_visible(operator: Oid) -> Bool => exists(call, Type::Regoper)?;
        2083 pg_opclass_is_visible(class: Oid) -> Bool => true;
        3829 pg_opfamily_is_visible(family: Oid) -> Bool => true;
        3778 pg_tablespace_location(tablespace: Oid) -> Text => "";
        2079 pg_table_is_visible(table: Oid) -> Bool, reads_catalog()
            => Namespace::of(call).is_visible(table);
        2080 pg_type_is_visible(id: Oid) -> Bool, reads_catalog()
            => type_is_visible(Namespace::of(call), id);
        1665 pg_get_serial_sequence(table: Text, column: Text) -> Text, reads_catalog()
            => serial_sequence(Namespace::of(call), table, column)?;
        6121 pg_relation_is_publishable(table: Regclass) -> Bool, reads_catalog()
            => Namespace::of(call).object(table, ObjectKind::Table).is_ok();

        3842 pg_relation_is_updatable(relation: Regclass, with_triggers: Bool) -> Int4,
            reads_catalog() => if is_table(Namespace::of(call), relation) { ALL_WRITES } else { 0 };
        3843 pg_column_is_updatable(relation: Regclass, number: Int2, with_triggers: Bool) -> Bool,
            reads_catalog() => number > 0 && is_table(Namespace::of(call), relation);

        1348 obj_description(object: Oid) -> Text, reads_catalog()
            => object_comment(Namespace::of(call), object, "");
        1215 obj_description(object: Oid, catalog: Name) -> Text, reads_catalog()
            => object_comment(Namespace::of(call), object, catalog);
        1216 col_description(table: Oid, number: Int4) -> Text, reads_catalog()
            => column_comment(Namespace::of(call), table, number);

        // There are no statistics, triggers, partitions, or comments on databases.
        1993 shobj_description(object: Oid, catalog: Name) -> Text => Value::Null;
        6174 pg_get_statisticsobjdef_columns(statistics: Oid) -> Text => Value::Null;
        1662 pg_get_triggerdef(trigger: Oid) -> Text => Value::Null;
        2730 pg_get_triggerdef(trigger: Oid, pretty: Bool) -> Text => Value::Null;
        2093 pg_conversion_is_visible(object: Oid) -> Bool => Value::Null;
        3403 pg_statistics_obj_is_visible(object: Oid) -> Bool => Value::Null;
        3758 pg_ts_config_is_visible(object: Oid) -> Bool => Value::Null;
        3757 pg_ts_dict_is_visible(object: Oid) -> Bool => Value::Null;
        3756 pg_ts_parser_is_visible(object: Oid) -> Bool => Value::Null;
        3768 pg_ts_template_is_visible(object: Oid) -> Bool => Value::Null;
        3415 pg_get_statisticsobjdef(statistics: Oid) -> Text => Value::Null;
        3408 pg_get_partition_constraintdef(table: Oid) -> Text => Value::Null;
        3352 pg_get_partkeydef(table: Oid) -> Text => Value::Null;
    }
    Stable CalledOnNull {
        1619 pg_typeof(value: Any) -> Regtype => type_of(Namespace::of(call), value.ty)?;
        1081 format_type(id: Oid, modifier: Int4) -> Text, reads_catalog()
            => id.map(|id| format_type(Namespace::of(call), id, modifier)).transpose()?;
    }
    Stable Set {
        1686 pg_get_keywords() -> Record, columns(KEYWORD) => keywords()?;
        2289 pg_options_to_table(options_array: [Text]) -> Record, columns(OPTION), named()
            => options_as_rows(options_array)?;
        3082 pg_available_extensions() -> Record, columns(EXTENSION) => extensions()?;
    }
    Volatile Set {
        3425 pg_partition_ancestors(partitionid: Regclass)
            -> Regclass, columns(&[Column::new("relid", Type::Regclass)]), named()
            => None::<Value>;
        3423 pg_partition_tree(rootrelid: Regclass) -> Record, columns(PARTITION), named()
            => None::<Value>;
    }
    Volatile Strict {
        6249 pg_database_collation_actual_version(database: Oid) -> Text => unicode_version();
        3448 pg_collation_actual_version(collation: Oid) -> Text
            => Collation::with_oid(collation).and_then(Collation::locale).map(|_| ICU_VERSION);
        // Nothing counts the bytes of all databases together.
        2322 pg_tablespace_size(tablespace: Oid) -> Int8 => Value::Null;
        2323 pg_tablespace_size(tablespace: Name) -> Int8 => Value::Null;
    }
};

/// The bits of `UPDATE`, `INSERT` and `DELETE`.
const ALL_WRITES: i64 = 0b11100;

const KEYWORD: &[Column] = &[
    Column::new("word", Type::Text),
    Column::new("catcode", Type::Char),
    Column::new("barelabel", Type::Bool),
    Column::new("catdesc", Type::Text),
    Column::new("baredesc", Type::Text),
];

const OPTION: &[Column] =
    &[Column::new("option_name", Type::Text), Column::new("option_value", Type::Text)];

const EXTENSION: &[Column] = &[
    Column::new("name", Type::Name),
    Column::new("default_version", Type::Text),
    Column::new("comment", Type::Text),
];

const PARTITION: &[Column] = &[
    Column::new("relid", Type::Regclass),
    Column::new("parentrelid", Type::Regclass),
    Column::new("isleaf", Type::Bool),
    Column::new("level", Type::Int4),
];

fn extensions() -> Result<Vec<Record>> {
    let fields = Column::fields(EXTENSION, &[]);
    let row = |Extension { name, version, comment, .. }: &Extension| {
        Record::new(fields.clone(), [*name, version, comment].map(Value::from).into())
    };
    EXTENSIONS.iter().copied().map(row).collect()
}

/// Casts a name to the type of the result.
fn object_or_null(call: &Call<'_>) -> Result<Value> {
    let absent = [
        Code::UndefinedTable,
        Code::UndefinedObject,
        Code::UndefinedSchema,
        Code::UndefinedFunction,
        Code::AmbiguousFunction,
    ];
    match call.cast(0, call.result) {
        Err(error) if absent.contains(&error.code) => Ok(Value::Null),
        found => found,
    }
}

/// Returns true if the first argument is the OID of a built-in object, which is always visible.
fn exists(call: &Call<'_>, alias: Type) -> Result<Option<bool>> {
    Ok(call.context.object_name(alias, call.arguments[0].oid())?.map(|_| true))
}

fn is_table(namespace: &Namespace, id: Oid) -> bool {
    namespace.object(id, ObjectKind::Table).is_ok()
}

fn type_of(namespace: &Namespace, ty: Type) -> Result<Value> {
    namespace.cast(&ty.oid().into(), Type::Oid, Type::Regtype)
}

fn type_is_visible(namespace: &Namespace, id: Oid) -> Option<bool> {
    let ty = namespace.type_with_oid(id).ok()?;
    if let Some(own) = namespace.schema_of_extension_type(ty.ty).filter(|_| ty.domain.is_none()) {
        return Some(namespace.path(true).any(|schema| schema == own));
    }
    ty.descriptor().map_or(Some(true), |id| namespace.is_visible(id))
}

fn format_type(namespace: &Namespace, id: Oid, modifier: Option<i64>) -> Result<String> {
    if id == 0 {
        return Ok("-".to_owned());
    }
    let modifier = modifier.map(|modifier| Modifier(modifier as i32));
    Ok(namespace
        .known_type(id)?
        .map_or("???".to_owned(), |ty| namespace.declared_name(ty, modifier)))
}

fn serial_sequence(namespace: &Namespace, table: &str, column: &str) -> Result<Option<String>> {
    let id = namespace.relation(&Namespace::parse_name(table)?)?;
    let table = namespace.catalog.get(id).expect("it was just found");
    // The columns of an index, and of a view of the system, are not listed. They own nothing.
    if table.id != id || table.is_system() {
        return Ok(None);
    }
    let owner = Some(PartId { object: table.id, position: table.column(column)? });
    let mut objects = namespace.catalog.objects();
    let found = objects.find(|object| object.sequence().is_some_and(|it| it.owner == owner));
    Ok(found.and_then(|sequence| namespace.qualified_name(sequence.id)))
}

fn comment(namespace: &Namespace, id: Oid, item: Item) -> Option<&str> {
    let catalog = &namespace.catalog;
    let object = catalog.get(id).or_else(|| catalog.table_of_constraint(id))?;
    object.comments.get(&item).map(String::as_str)
}

/// A key and its index have one id, so the name of the catalog's table tells them apart.
fn object_comment<'a>(namespace: &'a Namespace, id: Oid, catalog: &str) -> Option<&'a str> {
    let of_object = comment(namespace, id, Item::Object(id));
    let of_constraint = comment(namespace, id, Item::Constraint(id));
    match catalog {
        "pg_constraint" => of_constraint,
        "pg_class" => of_object,
        _ => of_object.or(of_constraint),
    }
}

fn column_comment(namespace: &Namespace, table: Oid, number: i64) -> Option<&str> {
    comment(namespace, table, Item::Column(table, usize::try_from(number - 1).ok()?))
}

fn keywords() -> Result<Vec<Record>> {
    let fields = Column::fields(KEYWORD, &[]);
    let row = |word: &str| {
        let (code, category) = match usable(word) {
            Usable::Never => ("R", "reserved"),
            Usable::AsFunction => ("T", "reserved (can be function or type name)"),
            Usable::AsColumn => ("C", "unreserved (cannot be function or type name)"),
            Usable::Always => ("U", "unreserved"),
        };
        let is_bare = !needs_as(word);
        let label = if is_bare { "can be bare label" } else { "requires AS" };
        let values = vec![word.into(), code.into(), is_bare.into(), category.into(), label.into()];
        Record::new(fields.clone(), values)
    };
    missing::keywords().map(row).collect()
}

/// Splits each `name=value`.
fn options_as_rows(options: &[Value]) -> Result<Vec<Record>> {
    let fields = Column::fields(OPTION, &[]);
    let row = |option: &Value| {
        let mut parts = option.non_null().into_iter().flat_map(|text| text.text().splitn(2, '='));
        Record::new(fields.clone(), vec![parts.next().into(), parts.next().into()])
    };
    options.iter().map(row).collect()
}
