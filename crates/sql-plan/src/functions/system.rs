//! Functions about the session and the catalog.

use std::any::Any;

use palisade_sql_values::{
    error::{Code, Result, unsupported},
    functions,
    functions::{Call, Column, Function},
    keywords::{Usable, needs_as, quote_identifier, usable},
    types::{Modifier, Oid, Record, Type, Value},
};

use crate::{
    catalog::{
        Item, Namespace, PartId,
        system::{DATABASE_OWNER, OWNER},
    },
    missing,
    syntax::ast::ObjectKind,
};

pub(super) const FUNCTIONS: &[Function] = functions! { |call|
    Stable Strict {
        89 version() -> Text
            => concat!("PostgreSQL 15.0 (Palisade ", env!("CARGO_PKG_VERSION"), ")");
        861 current_database() -> Name => &*namespace(call).catalog.database;
        0 current_catalog() -> Name, keyword() => &*namespace(call).catalog.database;
        745 current_user() -> Name, keyword() => user(call);
        746 session_user() -> Name, keyword() => user(call);
        0 current_role() -> Name, keyword() => user(call);
        0 user() -> Name, keyword() => user(call);
        1402 current_schema() -> Name, reads_catalog() => schemas(namespace(call), false).next();
        1403 current_schemas(with_implicit: Bool) -> [Name], reads_catalog()
            => schemas(namespace(call), with_implicit).collect::<Value>();
        1642 pg_get_userbyid(role: Oid) -> Name => role_name(call, role);
        1597 pg_encoding_to_char(encoding: Int4) -> Name => encoding_name(encoding)?;

        3495 to_regclass(name: Text) -> Regclass, reads_catalog() => object_or_null(call)?;
        3493 to_regtype(name: Text) -> Regtype, reads_catalog() => object_or_null(call)?;
        4086 to_regnamespace(name: Text) -> Regnamespace, reads_catalog() => object_or_null(call)?;
        2079 pg_table_is_visible(table: Oid) -> Bool, reads_catalog()
            => namespace(call).is_visible(table);
        2080 pg_type_is_visible(id: Oid) -> Bool, reads_catalog()
            => type_is_visible(namespace(call), id);
        3815 pg_collation_is_visible(collation: Oid) -> Bool => true;
        1665 pg_get_serial_sequence(table: Text, column: Text) -> Text, reads_catalog()
            => serial_sequence(namespace(call), table, column)?;
        6121 pg_relation_is_publishable(table: Regclass) -> Bool, reads_catalog()
            => namespace(call).object(table, ObjectKind::Table).is_ok();

        1348 obj_description(object: Oid) -> Text, reads_catalog()
            => object_comment(namespace(call), object, "");
        1215 obj_description(object: Oid, catalog: Name) -> Text, reads_catalog()
            => object_comment(namespace(call), object, catalog);
        1216 col_description(table: Oid, number: Int4) -> Text, reads_catalog()
            => column_comment(namespace(call), table, number);

        // There are no statistics, triggers, partitions, functions of users, or comments on databases.
        2165 pg_get_function_result(function: Oid) -> Text => Value::Null;
        2162 pg_get_function_arguments(function: Oid) -> Text => Value::Null;
        2081 pg_function_is_visible(function: Oid) -> Bool => Value::Null;
        1993 shobj_description(object: Oid, catalog: Name) -> Text => Value::Null;
        6174 pg_get_statisticsobjdef_columns(statistics: Oid) -> Text => Value::Null;
        1662 pg_get_triggerdef(trigger: Oid) -> Text => Value::Null;
        2730 pg_get_triggerdef(trigger: Oid, pretty: Bool) -> Text => Value::Null;
        3352 pg_get_partkeydef(table: Oid) -> Text => Value::Null;
    }
    Immutable Strict {
        3943 acldefault(kind: Char, owner: Oid) -> [Aclitem] => default_rights(call, kind, owner)?;
    }
    Volatile Strict {
        3810 pg_is_in_recovery() -> Bool => false;
    }
    Stable CalledOnNull {
        1619 pg_typeof(value: Any) -> Regtype => type_of(namespace(call), value.ty)?;
        1081 format_type(id: Oid, modifier: Int4) -> Text, reads_catalog()
            => id.map(|id| format_type(namespace(call), id, modifier)).transpose()?;
    }
    Stable Set {
        1686 pg_get_keywords() -> Record, columns(KEYWORD) => keywords()?;
        2289 pg_options_to_table(options: [Text]) -> Record, columns(OPTION)
            => options_as_rows(options)?;
    }
    Volatile Set {
        3425 pg_partition_ancestors(table: Regclass)
            -> Regclass, columns(&[Column::new("relid", Type::Regclass)])
            => None::<Value>;
    }
};

const KEYWORD: &[Column] = &[
    Column::new("word", Type::Text),
    Column::new("catcode", Type::Char),
    Column::new("barelabel", Type::Bool),
    Column::new("catdesc", Type::Text),
    Column::new("baredesc", Type::Text),
];

const OPTION: &[Column] =
    &[Column::new("option_name", Type::Text), Column::new("option_value", Type::Text)];

/// Returns the namespace of the statement that makes a call.
fn namespace<'a>(call: &Call<'a>) -> &'a Namespace {
    (call.context as &dyn Any).downcast_ref().expect("a statement runs in a namespace")
}

fn user<'a>(call: &Call<'a>) -> &'a str {
    &namespace(call).settings.user
}

fn schemas(namespace: &Namespace, with_implicit: bool) -> impl Iterator<Item = &str> {
    namespace.path(with_implicit).filter_map(|id| namespace.catalog.name(id))
}

fn role_name(call: &Call<'_>, role: Oid) -> String {
    match role {
        OWNER => user(call).to_owned(),
        DATABASE_OWNER => "pg_database_owner".to_owned(),
        _ => format!("unknown (OID={role})"),
    }
}

fn encoding_name(encoding: i64) -> Result<&'static str> {
    const UTF8: i64 = 6;
    if encoding == UTF8 { Ok("UTF8") } else { unsupported("an encoding other than UTF8") }
}

/// Returns the rights on a new object of a kind, in the letters of `aclitem`.
fn default_rights(call: &Call<'_>, kind: &str, owner: Oid) -> Result<Value> {
    let (of_all, of_owner) = match kind {
        "r" => ("", "arwdDxt"),
        "s" => ("", "rwU"),
        "n" => ("", "UC"),
        "d" => ("Tc", "CTc"),
        "T" => ("U", "U"),
        _ => return unsupported(format_args!("the default rights of the kind {kind}")),
    };
    let owner = quote_identifier(&role_name(call, owner));
    let items = [("", of_all), (&owner, of_owner)].into_iter();
    let granted = items.filter(|(_, rights)| !rights.is_empty());
    Ok(granted.map(|(role, rights)| format!("{role}={rights}/{owner}")).collect())
}

/// Casts a name to the type of the result.
fn object_or_null(call: &Call<'_>) -> Result<Value> {
    let absent = [Code::UndefinedTable, Code::UndefinedObject, Code::UndefinedSchema];
    match call.cast(0, call.result) {
        Err(error) if absent.contains(&error.code) => Ok(Value::Null),
        found => found,
    }
}

fn type_of(namespace: &Namespace, ty: Type) -> Result<Value> {
    namespace.cast(&ty.oid().into(), Type::Oid, Type::Regtype)
}

fn type_is_visible(namespace: &Namespace, id: Oid) -> Option<bool> {
    let ty = namespace.type_with_oid(id).ok()?;
    ty.descriptor().map_or(Some(true), |id| namespace.is_visible(id))
}

fn format_type(namespace: &Namespace, id: Oid, modifier: Option<i64>) -> Result<String> {
    if id == 0 {
        return Ok("-".to_owned());
    }
    let modifier = modifier.map(|modifier| Modifier(modifier as i32));
    Ok(namespace.type_name(namespace.type_with_oid(id)?, modifier))
}

fn serial_sequence(namespace: &Namespace, table: &str, column: &str) -> Result<Option<String>> {
    let table = namespace.table(&Namespace::parse_name(table)?)?;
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
