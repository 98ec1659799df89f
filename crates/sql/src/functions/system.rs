//! Functions about the session and the catalog.

use super::table::{Body, Call, Effect, Table};
use crate::{
    catalog::{Body as ObjectBody, Index, Namespace, Object, Oid, system::OWNER},
    error::{Code, unsupported},
    syntax::quote_identifier,
    types::{Modifier, Type, Value},
};

const EFFECTS: [(&str, &str, Effect); 15] = [
    ("random", "> float8", Effect::Random),
    ("gen_random_uuid", "> uuid", Effect::Uuid),
    ("clock_timestamp", "> timestamptz", Effect::Clock),
    ("statement_timestamp", "> timestamptz", Effect::StatementTime),
    ("pg_sleep", "float8 > void", Effect::Sleep),
    ("nextval", "regclass > int8", Effect::NextValue),
    ("currval", "regclass > int8", Effect::CurrentValue),
    ("lastval", "> int8", Effect::LastValue),
    ("setval", "regclass int8 bool? > int8", Effect::SetValue),
    ("current_setting", "text bool? > text", Effect::GetSetting),
    ("set_config", "text text bool > text", Effect::SetSetting),
    ("pg_backend_pid", "> int4", Effect::ProcessId),
    (
        "pg_table_size pg_relation_size",
        "regclass > int8",
        Effect::Size { of_own: true, of_indexes: false },
    ),
    ("pg_indexes_size", "regclass > int8", Effect::Size { of_own: false, of_indexes: true }),
    ("pg_total_relation_size", "regclass > int8", Effect::Size { of_own: true, of_indexes: true }),
];

pub(super) fn add(t: &mut Table) {
    EFFECTS
        .into_iter()
        .for_each(|(name, signature, effect)| t.add_body(name, signature, Body::Effect(effect)));
    t.add("version", "> text", |_| {
        Ok(concat!("PostgreSQL 15.0 (Palisade ", env!("CARGO_PKG_VERSION"), ")").into())
    });
    t.add("current_database current_catalog", "> name", |c| {
        Ok((*c.namespace.catalog.database).into())
    });
    t.add("current_user current_role session_user user", "> name", |c| {
        Ok((*c.namespace.settings.user).into())
    });
    t.add("current_schema", "> name", |c| {
        Ok(c.namespace.path(false).find_map(|id| c.namespace.catalog.name(id)).into())
    });
    t.add("current_schemas", "bool > _name", |c| {
        Ok(c.namespace.path(c[0].is_true()).map(|id| c.namespace.catalog.name(id)).collect())
    });
    t.add_called_on_null("pg_typeof", "any > regtype", |c| {
        c.namespace.cast(&c.types[0].oid().into(), Type::Oid, c.result)
    });
    t.add_called_on_null("num_nulls", "any* > int4", |c| {
        Ok(c.arguments.iter().filter(|it| it.is_null()).count().into())
    });
    t.add_called_on_null("num_nonnulls", "any* > int4", |c| {
        Ok(c.arguments.iter().filter_map(Value::non_null).count().into())
    });
    t.add("pg_is_in_recovery", "> bool", |_| Ok(false.into()));
    // No session has an advisory lock.
    t.add("pg_advisory_unlock_all", "> void", |_| Ok("".into()));
    add_catalog(t);
}

fn oid(c: &Call<'_>) -> Oid {
    c[0].int() as Oid
}

fn add_catalog(t: &mut Table) {
    for (name, signature) in [
        ("to_regclass", "text > regclass"),
        ("to_regtype", "text > regtype"),
        ("to_regnamespace", "text > regnamespace"),
    ] {
        t.add(name, signature, |c| match c.cast(0, c.result) {
            Err(error)
                if matches!(
                    error.code,
                    Code::UndefinedTable | Code::UndefinedObject | Code::UndefinedSchema
                ) =>
            {
                Ok(Value::Null)
            }
            found => found,
        });
    }
    t.add_called_on_null("format_type", "oid int4 > text", |c| {
        if c[0].is_null() {
            return Ok(Value::Null);
        }
        let ty = Type::try_from(oid(c))?;
        Ok(c[1]
            .non_null()
            .map_or_else(|| ty.to_string(), |it| ty.format(Modifier(it.int() as i32)))
            .into())
    });
    t.add("pg_table_is_visible", "oid > bool", |c| Ok(c.namespace.is_visible(oid(c)).into()));
    t.add("pg_type_is_visible", "oid > bool", |c| {
        Ok(Type::try_from(oid(c)).ok().map(|_| true).into())
    });
    t.add("pg_get_userbyid", "oid > name", |c| {
        Ok(if oid(c) == OWNER {
            c.namespace.settings.user.clone()
        } else {
            format!("unknown (OID={})", oid(c))
        }
        .into())
    });
    t.add("pg_encoding_to_char", "int4 > name", |c| {
        if c[0].int() == 6 { Ok("UTF8".into()) } else { unsupported("an encoding other than UTF8") }
    });
    t.add("pg_get_expr", "pg_node_tree oid bool? > text", |c| Ok(c[0].clone()));
    t.add("pg_get_viewdef", "oid bool? > text", |c| {
        Ok(match c.namespace.catalog.get(oid(c)).map(|it| &it.body) {
            Some(ObjectBody::View(query)) => format!(" {};", query.shown).into(),
            _ => Value::Null,
        })
    });
    t.add(
        "pg_get_indexdef",
        "oid > text, oid int4 bool > text",
        |c| Ok(index_definition(c).into()),
    );
    t.add("pg_get_constraintdef", "oid bool? > text", |c| {
        Ok(c.namespace.catalog.objects().find_map(|table| constraint_definition(table, c)).into())
    });
    t.add("pg_get_serial_sequence", "text text > text", |c| {
        let table = c.namespace.table(&Namespace::parse_name(c[0].text())?)?;
        let owner = Some((table.id, table.column(c[1].text())?));
        let found = c
            .namespace
            .catalog
            .objects()
            .find(|it| it.sequence().is_some_and(|it| it.owner == owner));
        Ok(found.and_then(|it| c.namespace.qualified_name(it.id)).into())
    });
    t.add("pg_relation_is_publishable", "regclass > bool", |c| {
        Ok(c.namespace.object(oid(c), crate::syntax::ast::ObjectKind::Table).is_ok().into())
    });
    t.add("pg_size_pretty", "int8 > text, numeric > text", |c| {
        Ok(pretty_size(c.cast(0, Type::Int8)?.int()).into())
    });
    // There are no comments, statistics, triggers, partitions or functions of users.
    t.add("pg_get_function_result pg_get_function_arguments", "oid > text", |_| Ok(Value::Null));
    t.add("pg_function_is_visible", "oid > bool", |_| Ok(Value::Null));
    t.add("obj_description shobj_description", "oid name? > text", |_| Ok(Value::Null));
    t.add("col_description", "oid int4 > text", |_| Ok(Value::Null));
    t.add(
        "pg_get_statisticsobjdef_columns pg_get_triggerdef pg_get_partkeydef",
        "oid bool? > text",
        |_| Ok(Value::Null),
    );
}

/// Takes the least unit of which there are fewer than 10,240.
fn pretty_size(bytes: i64) -> String {
    let rounded = |shift: u32| (bytes.unsigned_abs() + (1 << shift >> 1)) >> shift;
    let mut units = ["bytes", "kB", "MB", "GB", "TB", "PB"].into_iter().zip((0..).step_by(10));
    let (unit, shift) = units.find(|it| rounded(it.1) < 10_240).expect("8,192 PB are the most");
    format!("{} {unit}", bytes.signum() * rounded(shift) as i64)
}

fn column_names(table: &Object, index: &Index) -> Vec<String> {
    index
        .columns
        .iter()
        .map(|(at, direction)| format!("{}{direction}", quote_identifier(&table.columns[*at].name)))
        .collect()
}

fn index_definition(c: &Call<'_>) -> Option<String> {
    let table = c.namespace.catalog.get(oid(c))?;
    let index = table.indexes.iter().find(|it| it.id == oid(c))?;
    if let Some(at) = (c.int_or(1, 0) as usize).checked_sub(1) {
        return Some(
            index
                .columns
                .get(at)
                .map_or(String::new(), |it| quote_identifier(&table.columns[it.0].name)),
        );
    }
    let on = if c.int_or(2, 0) == 1 {
        c.namespace.shortest_name(table.id)
    } else {
        c.namespace.qualified_name(table.id)
    }?;
    let (unique, name) =
        (if index.is_unique() { "UNIQUE " } else { "" }, quote_identifier(&index.name));
    Some(format!(
        "CREATE {unique}INDEX {name} ON {on} USING btree ({})",
        column_names(table, index).join(", ")
    ))
}

fn constraint_definition(table: &Object, c: &Call<'_>) -> Option<String> {
    if let Some(index) = table.indexes.iter().find(|it| it.id == oid(c) && it.is_constraint()) {
        return Some(format!(
            "{} ({})",
            if index.is_primary() { "PRIMARY KEY" } else { "UNIQUE" },
            column_names(table, index).join(", ")
        ));
    }
    let condition = &table.checks.iter().find(|it| it.id == oid(c))?.condition.shown;
    Some(if c.int_or(1, 0) == 1 {
        format!("CHECK ({condition})")
    } else {
        format!("CHECK (({condition}))")
    })
}
