//! `pg_get_viewdef`: the text of a view, as a statement that has the same meaning today.
//!
//! It tries ever larger edits of the stored text, and binds each result to check that it uses the
//! same columns and labels. If none does, it returns a text that fails, so that one view neither
//! stops a dump nor is restored with another meaning.

use std::collections::BTreeSet;

use palisade_sql_plan::{
    binder::{Edit, Edits, define_view, edits_of_view},
    catalog::{Body, Definition, Mention, NamedPart, Namespace, Object, Oid, PartId},
};
use palisade_sql_values::{
    error::{Code, Result},
    keywords::quote_identifier,
    types::Value,
};

use super::descriptions::columns;

/// The name of a relation that does not exist. The error of a restore shows it.
const OUTDATED: &str = "\"the names in this view are outdated: create it again\"";

/// How much of a text is replaced.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Extent {
    /// The names of relations and types, the literals whose meaning may change, and each `GROUP BY`
    /// of a primary key.
    Names,
    /// Also each `*`, which would include new columns.
    Columns,
    /// Also each table, by a subquery that has only the old columns, with their old names.
    Tables,
}

pub(super) fn of_view(namespace: &Namespace, arguments: &[Value]) -> Result<Value> {
    let id = match &arguments[0] {
        Value::Text(name) => namespace.relation(&Namespace::parse_name(name)?)?,
        id => id.int() as Oid,
    };
    let Some(view @ Object { body: Body::View(query), .. }) =
        namespace.catalog.get(id).map(|object| &**object)
    else {
        return Ok(Value::Null);
    };
    let text = equivalent_text(namespace, view, query)?
        .unwrap_or_else(|| format!("SELECT * FROM {OUTDATED}, ({}) v", query.text));
    Ok(format!(" {text};").into())
}

/// The only rule of a view has the id of that view.
pub(super) fn of_rule(namespace: &Namespace, arguments: &[Value]) -> Result<Value> {
    let (query, name) =
        (of_view(namespace, arguments)?, namespace.shortest_name(arguments[0].oid()));
    let show = |(query, name): (&Value, String)| {
        format!("CREATE RULE \"_RETURN\" AS\n    ON SELECT TO {name} DO INSTEAD {}", query.text())
    };
    Ok(query.non_null().zip(name).map(show).into())
}

fn equivalent_text(
    namespace: &Namespace,
    view: &Object,
    query: &Definition,
) -> Result<Option<String>> {
    let Some(edits) = if_valid(edits_of_view(namespace, query))? else { return Ok(None) };
    let least = if has_renamed_column(namespace, query) { Extent::Tables } else { Extent::Names };
    for extent in [Extent::Names, Extent::Columns, Extent::Tables] {
        if extent < least {
            continue;
        }
        let mut text = edited(namespace, query, &edits, extent);
        let Some((new_query, new_columns)) = if_valid(define_view(namespace, &text))? else {
            continue;
        };
        if used_parts(&new_query) != used_parts(query) {
            continue;
        }
        if new_columns.iter().zip(&view.columns).any(|(new, old)| new.name != old.name) {
            text = format!("SELECT * FROM ({text}) v ({})", columns(view, 0..new_columns.len()));
        }
        return Ok(Some(text));
    }
    Ok(None)
}

/// Returns `None` if the binder has refused a text. A lack of memory says nothing about the text.
fn if_valid<T>(bound: Result<T>) -> Result<Option<T>> {
    match bound {
        Err(error) if error.code == Code::OutOfMemory => Err(error),
        bound => Ok(bound.ok()),
    }
}

fn used_parts(query: &Definition) -> BTreeSet<PartId> {
    query.parts.iter().map(|part| part.id).collect()
}

/// Two columns may have swapped their names, which [`used_parts`] would not show.
fn has_renamed_column(namespace: &Namespace, query: &Definition) -> bool {
    query.parts.iter().any(|NamedPart { id, name: old_name }| {
        let object = namespace.catalog.get(id.object);
        let column = object.and_then(|object| object.columns.get(id.position));
        column.is_some_and(|column| column.name != *old_name)
    })
}

fn edited(namespace: &Namespace, query: &Definition, edits: &Edits, extent: Extent) -> String {
    let mut all = [&edits.literals[..], &edits.groups].concat();
    all.extend(edits.mentions.iter().map(|mention| Edit {
        bytes: mention.bytes.clone(),
        text: mentioned(namespace, query, mention, extent),
    }));
    if extent >= Extent::Columns {
        all.extend_from_slice(&edits.columns);
    }
    // The binder reads some parts twice, such as a window that two calls name.
    all.sort_by_key(|edit| edit.bytes.start);
    all.dedup_by_key(|edit| edit.bytes.start);
    let (mut text, mut copied) = (String::new(), 0);
    for Edit { bytes, text: new } in all {
        text += &query.text[copied..bytes.start];
        text += &new;
        copied = bytes.end;
    }
    text + &query.text[copied..]
}

fn mentioned(
    namespace: &Namespace,
    query: &Definition,
    mention: &Mention,
    extent: Extent,
) -> String {
    let object = namespace.catalog.get(mention.id).expect("the view depends on it");
    let mut text = namespace.shortest_name(mention.id).expect("it is in the catalog");
    let is_replaced = extent == Extent::Tables && !object.is_system() && !object.columns.is_empty();
    if is_replaced {
        let own =
            BTreeSet::from_iter(query.parts.iter().filter(|part| part.id.object == mention.id));
        let list = own.iter().map(|NamedPart { id, name }| {
            format!("{} AS {}", columns(object, [id.position]), quote_identifier(name))
        });
        text = format!("(SELECT {} FROM {text})", Vec::from_iter(list).join(", "));
    }
    match &mention.known_as {
        Some(name) if is_replaced || *name != object.name => {
            format!("{text} {}", quote_identifier(name))
        }
        _ => text,
    }
}
