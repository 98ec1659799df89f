//! Functions about the session and the catalog.

use super::table::{Body, Call, Effect, Table, Values};
use crate::{
    catalog::{
        Item, Namespace, Oid,
        system::{DATABASE_OWNER, OWNER},
    },
    error::{Code, unsupported},
    missing,
    syntax::{category, needs_as, quote_identifier},
    types::{Modifier, Type, Value},
};

const LOCK: &str = "int8 > void, int4 int4 > void";
const TRY_LOCK: &str = "int8 > bool, int4 int4 > bool";

const EFFECTS: &[(&str, &str, Effect)] = &[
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
    ("pg_get_viewdef", "oid bool? > text, text bool? > text", Effect::ShowView),
    ("pg_sequence_last_value", "regclass > int8", Effect::ReservedValue),
    ("pg_advisory_lock", LOCK, Effect::Lock { waits: true, is_of_session: true }),
    ("pg_advisory_xact_lock", LOCK, Effect::Lock { waits: true, is_of_session: false }),
    ("pg_try_advisory_lock", TRY_LOCK, Effect::Lock { waits: false, is_of_session: true }),
    ("pg_try_advisory_xact_lock", TRY_LOCK, Effect::Lock { waits: false, is_of_session: false }),
    ("pg_advisory_unlock", TRY_LOCK, Effect::Unlock),
    ("pg_advisory_unlock_all", "> void", Effect::UnlockAll),
    ("pg_get_expr", "pg_node_tree oid bool? > text", Effect::ShowExpression),
    ("pg_get_indexdef", "oid > text, oid int4 bool > text", Effect::ShowIndex),
    ("pg_get_constraintdef", "oid bool? > text", Effect::ShowConstraint),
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
        .iter()
        .for_each(|&(name, signature, effect)| t.add_body(name, signature, Body::Effect(effect)));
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
    add_for_dumps(t);
    add_for_jdbc(t);
    add_catalog(t);
}

fn add_for_dumps(t: &mut Table) {
    t.add("acldefault", "char oid > _aclitem", |c| {
        let (of_all, of_owner) = match c[0].text() {
            "r" => ("", "arwdDxt"),
            "s" => ("", "rwU"),
            "n" => ("", "UC"),
            "d" => ("Tc", "CTc"),
            "T" => ("U", "U"),
            other => return unsupported(format_args!("the default rights of the kind {other}")),
        };
        let owner = quote_identifier(&role_name(c, 1));
        let items = [("", of_all), (&owner, of_owner)].into_iter().filter(|it| !it.1.is_empty());
        Ok(items.map(|(role, rights)| format!("{role}={rights}/{owner}")).collect())
    });
    // The binder calls these for a subscript of a name, and for `pg_options_to_table`.
    t.add(".byte", "name int4 > char", |c| {
        let at = usize::try_from(c[1].int()).ok().filter(|at| *at < 64);
        Ok(at.map(|at| c[0].text().get(at..=at).unwrap_or("")).into())
    });
    t.add_body(".option_name", "_text > text", Body::Set(|c| Ok(option_parts(c, 0))));
    t.add_body(".option_value", "_text > text", Body::Set(|c| Ok(option_parts(c, 1))));
}

fn add_for_jdbc(t: &mut Table) {
    let expand = Body::Set(|c| {
        let pairs = c[0].array().iter().zip(1..).map(|(x, n)| format!("({},{n})", x.int()).into());
        Ok(Box::new(Vec::from_iter(pairs).into_iter()))
    });
    t.add_body("_pg_expandarray", "int2vector > record", expand);
    t.add(".x", "record > int2", |c| Ok(field(c, 1)));
    t.add(".n", "record > int4", |c| Ok(field(c, 2)));
    // These are the columns of `pg_get_keywords`.
    t.add_body(".word", "bool > text", Body::Set(|_| Ok(of_keywords(|it| it.into()))));
    t.add_body(
        ".catcode",
        "bool > char",
        Body::Set(|_| Ok(of_keywords(|it| category(it)[0].into()))),
    );
    t.add_body(
        ".catdesc",
        "bool > text",
        Body::Set(|_| Ok(of_keywords(|it| category(it)[1].into()))),
    );
    t.add_body(
        ".barelabel",
        "bool > bool",
        Body::Set(|_| Ok(of_keywords(|it| (!needs_as(it)).into()))),
    );
    let bare = Body::Set(|_| {
        Ok(of_keywords(|it| if needs_as(it) { "requires AS" } else { "can be bare label" }.into()))
    });
    t.add_body(".baredesc", "bool > text", bare);
}

fn field(c: &Call<'_>, number: usize) -> Value {
    c[0].text().split(['(', ',', ')']).nth(number).and_then(|it| it.parse::<i32>().ok()).into()
}

fn of_keywords(column: fn(&str) -> Value) -> Values {
    Box::new(missing::keywords().map(column))
}

fn option_parts(c: &Call<'_>, at: usize) -> Values {
    let parts = c[0].array().iter().map(|it| it.non_null()?.text().splitn(2, '=').nth(at));
    Box::new(Vec::from_iter(parts.map(Value::from)).into_iter())
}

fn role_name(c: &Call<'_>, at: usize) -> String {
    match c[at].int() as Oid {
        OWNER => c.namespace.settings.user.clone(),
        DATABASE_OWNER => "pg_database_owner".to_owned(),
        other => format!("unknown (OID={other})"),
    }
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
        let modifier = c[1].non_null().map(|it| Modifier(it.int() as i32));
        Ok(if oid(c) == 0 {
            "-".to_owned()
        } else {
            c.namespace.type_name(Type::try_from(oid(c))?, modifier)
        }
        .into())
    });
    t.add("pg_table_is_visible", "oid > bool", |c| Ok(c.namespace.is_visible(oid(c)).into()));
    t.add("pg_type_is_visible", "oid > bool", |c| {
        Ok(c.namespace
            .is_visible(oid(c))
            .or(Type::all().any(|it| it.oid() == oid(c)).then_some(true))
            .into())
    });
    t.add("pg_collation_is_visible", "oid > bool", |_| Ok(true.into()));
    t.add("pg_get_userbyid", "oid > name", |c| Ok(role_name(c, 0).into()));
    t.add("pg_encoding_to_char", "int4 > name", |c| {
        if c[0].int() == 6 { Ok("UTF8".into()) } else { unsupported("an encoding other than UTF8") }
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
    t.add("obj_description", "oid name? > text", |c| {
        let of_object =
            comment(c, Item::Object(oid(c))).filter(|_| c.text_or(1, "") != "pg_constraint");
        let of_constraint =
            comment(c, Item::Constraint(oid(c))).filter(|_| c.text_or(1, "") != "pg_class");
        Ok(of_object.or(of_constraint).into())
    });
    t.add("col_description", "oid int4 > text", |c| {
        Ok(usize::try_from(c[1].int() - 1)
            .ok()
            .and_then(|at| comment(c, Item::Column(oid(c), at)))
            .into())
    });
    // There are no statistics, triggers, partitions, functions of users, or comments on databases.
    t.add_body(
        "pg_partition_ancestors",
        "regclass > regclass",
        Body::Set(|_| Ok(Box::new([].into_iter()))),
    );
    t.add("pg_get_function_result pg_get_function_arguments", "oid > text", |_| Ok(Value::Null));
    t.add("pg_function_is_visible", "oid > bool", |_| Ok(Value::Null));
    t.add("shobj_description", "oid name? > text", |_| Ok(Value::Null));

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

fn comment(c: &Call<'_>, item: Item) -> Option<String> {
    let catalog = &c.namespace.catalog;
    catalog
        .get(oid(c))
        .or_else(|| catalog.table_of_constraint(oid(c)))?
        .comments
        .get(&item)
        .cloned()
}
