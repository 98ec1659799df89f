//! `pg_describe_object`, which names an item by its address in `pg_depend`.

use palisade_sql_values::{
    error::{Result, unsupported},
    functions::Function,
    keywords::quote_identifier,
    types::{Oid, Type},
};

use crate::catalog::{Namespace, Object};

pub(super) const FUNCTIONS: &[Function] = functions! { |call|
    Stable Strict {
        3537 pg_describe_object(catalog: Oid, id: Oid, column: Int4) -> Text, reads_catalog()
            => describe(Namespace::of(call), catalog, id, column)?;
    }
};

/// Returns `None` if there is no such item.
fn describe(namespace: &Namespace, table: Oid, id: Oid, column: i64) -> Result<Option<String>> {
    let catalog = &namespace.catalog;
    let with_name = |kind| Some(format!("{kind} {}", catalog.name(id)?));
    Ok(match catalog.name(table).unwrap_or_default() {
        "pg_class" if column == 0 => relation(namespace, id),
        "pg_class" => catalog.get(id).and_then(|object| column_of(namespace, object, column)),
        "pg_constraint" => constraint(namespace, id),
        "pg_extension" => with_name("extension"),
        "pg_namespace" => with_name("schema"),
        "pg_proc" => {
            let name = namespace.cast(&id.into(), Type::Oid, Type::Regprocedure)?;
            (name.text() != id.to_string()).then(|| format!("function {}", name.text()))
        }
        "pg_rewrite" => relation(namespace, id).map(|view| format!("rule _RETURN on {view}")),
        "pg_type" => namespace
            .known_type(id)?
            .map(|ty| format!("type {}", namespace.declared_name(ty, None))),
        _ => return unsupported("the description of an object of this catalog"),
    })
}

fn relation(namespace: &Namespace, id: Oid) -> Option<String> {
    let (object, name) = (namespace.catalog.get(id)?, namespace.shortest_name(id)?);
    Some(if object.id == id {
        format!("{} {name}", object.kind())
    } else {
        format!("index {name}")
    })
}

fn column_of(namespace: &Namespace, object: &Object, number: i64) -> Option<String> {
    let column = object.columns.get(usize::try_from(number - 1).ok()?)?;
    Some(format!("column {} of {}", column.name, relation(namespace, object.id)?))
}

fn constraint(namespace: &Namespace, id: Oid) -> Option<String> {
    let table = namespace.catalog.table_of_constraint(id)?;
    let (_, name) = table.constraints().find(|(known, _)| *known == id)?;
    Some(format!("constraint {} on {}", quote_identifier(name), relation(namespace, table.id)?))
}
