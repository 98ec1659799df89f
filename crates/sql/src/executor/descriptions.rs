//! The functions that show definitions, such as `pg_get_expr`. They need the binder.

use palisade_sql_plan::{
    binder::{Role, bind_definition, show_definition},
    catalog::{Definition, ForeignKey, Index, IndexKey, Namespace, Object, Oid},
    expr::Kind,
    functions,
    syntax::ast::{Form, ReferentialAction},
};
use palisade_sql_values::{
    error::Result,
    keywords::{quote_identifier, quote_literal},
    types::Value,
};

struct Describer<'a> {
    namespace: &'a Namespace,
    table: &'a Object,
    is_pretty: bool,
}

pub(super) fn columns(table: &Object, positions: impl IntoIterator<Item = usize>) -> String {
    Vec::from_iter(positions.into_iter().map(|at| quote_identifier(&table.columns[at].name)))
        .join(", ")
}

fn included(table: &Object, index: &Index) -> String {
    if index.included.is_empty() {
        return String::new();
    }
    format!(" INCLUDE ({})", columns(table, index.included.iter().copied()))
}

fn nulls(index: &Index) -> &'static str {
    if index.has_equal_nulls { " NULLS NOT DISTINCT" } else { "" }
}

fn storage(table: &Object, index: &Index) -> String {
    let show = |parameter: &String| {
        let (name, value) = parameter.split_once('=').expect("each has a value");
        let is_plain = quote_identifier(value) == value;
        format!("{name}={}", if is_plain { value.to_owned() } else { quote_literal(value) })
    };
    let parameters = table.parameters(index.id);
    if parameters.is_empty() {
        return String::new();
    }
    format!(" WITH ({})", parameters.iter().map(show).collect::<Vec<_>>().join(", "))
}

impl<'a> Describer<'a> {
    fn new(namespace: &'a Namespace, table: &'a Object, is_pretty: Option<&Value>) -> Self {
        Self { namespace, table, is_pretty: is_pretty.is_some_and(Value::is_true) }
    }

    fn show(&self, definition: &Definition, role: Role<'_>) -> Result<String> {
        show_definition(self.namespace, self.table, (definition, role), self.is_pretty)
    }

    fn key(&self, key: &IndexKey) -> Result<String> {
        let Some(definition) = key.expression() else {
            return Ok(columns(self.table, key.column()));
        };
        let (text, bound) = (
            self.show(definition, Role::Key)?,
            bind_definition(self.namespace, self.table, definition, Role::Key)?,
        );
        Ok(match bound.kind {
            Kind::Call(it) if it.result == bound.ty && it.symbol().is_none() => text,
            Kind::Form(Form::Coalesce | Form::NullIf) | Kind::Extreme(..) => text,
            _ => format!("({text})"),
        })
    }

    fn foreign_key(&self, key: &ForeignKey) -> Option<String> {
        let (parent, options) = (self.namespace.catalog.get(key.parent)?, key.options);
        let mut text = format!(
            "FOREIGN KEY ({}) REFERENCES {}({})",
            columns(self.table, key.columns.clone()),
            self.namespace.shortest_name(key.parent)?,
            columns(parent, key.parent_columns.clone())
        );
        text.extend(options.is_full_match.then_some(" MATCH FULL"));
        for (event, action) in [("UPDATE", options.on_update), ("DELETE", options.on_delete)] {
            let named = ReferentialAction::ALL
                .iter()
                .find(|it| it.1 == action && action != ReferentialAction::NoAction);
            text.extend(named.map(|(words, _)| format!(" ON {event} {}", words.to_uppercase())));
        }
        Some(format!("{text}{}", options.deferral))
    }
}

/// A `pg_node_tree` has the id of a table, a kind, and a position within the table.
pub(super) fn expression(namespace: &Namespace, arguments: &[Value]) -> Result<Value> {
    if let Some(function) = arguments[0].text().strip_suffix(" arguments 0") {
        return Ok(function.parse().ok().and_then(functions::defaults).into());
    }
    let found = || {
        let mut words = arguments[0].text().split(' ');
        let table = namespace.catalog.get(words.next()?.parse().ok()?)?;
        let (kind, at): (_, usize) = (words.next()?, words.next()?.parse().ok()?);
        let (role, definitions) = match kind {
            "default" => {
                table.columns.get(at).map(|it| (Role::Value(it), Vec::from_iter(&it.default)))?
            }
            "check" => (Role::Condition, vec![&table.checks.get(at)?.condition]),
            "predicate" => (Role::Condition, Vec::from_iter(&table.indexes.get(at)?.predicate)),
            _ => (
                Role::Key,
                table.indexes.get(at)?.keys.iter().filter_map(IndexKey::expression).collect(),
            ),
        };
        let describer = Describer::new(namespace, table, arguments.get(2));
        Some(definitions.into_iter().map(|it| describer.show(it, role)).collect::<Result<Vec<_>>>())
    };
    Ok(found().transpose()?.map(|texts| texts.join(", ")).into())
}

pub(super) fn index(namespace: &Namespace, arguments: &[Value]) -> Result<Value> {
    let id = arguments[0].int() as Oid;
    let Some((table, index)) = namespace.catalog.get(id).and_then(|it| Some((it, it.index(id)?)))
    else {
        return Ok(Value::Null);
    };
    let describer = Describer::new(namespace, table, arguments.get(2));
    if let Some(at) = arguments.get(1).and_then(|it| (it.int() as usize).checked_sub(1)) {
        let Some(key) = index.keys.get(at) else {
            return Ok(columns(table, index.included.get(at - index.keys.len()).copied()).into());
        };
        return describer.key(key).map(Value::from);
    }
    let keys = index.keys.iter().map(|key| {
        let class = key.operator_class.as_ref().map(|it| format!(" {it}")).unwrap_or_default();
        let collation =
            key.collation.map(|named| format!(" COLLATE {}", quote_identifier(&named.name())));
        Ok(format!(
            "{}{}{class}{}",
            describer.key(key)?,
            collation.unwrap_or_default(),
            key.direction
        ))
    });
    let on = if describer.is_pretty { Namespace::shortest_name } else { Namespace::qualified_name };
    let mut text = format!(
        "CREATE {}INDEX {} ON {} USING btree ({})",
        if index.is_unique() { "UNIQUE " } else { "" },
        quote_identifier(&index.name),
        on(namespace, table.id).expect("it is in the catalog"),
        keys.collect::<Result<Vec<_>>>()?.join(", ")
    );
    text += &included(table, index);
    text += nulls(index);
    text += &storage(table, index);
    if let Some(predicate) = &index.predicate {
        text += &format!(" WHERE {}", describer.show(predicate, Role::Condition)?);
    }
    Ok(text.into())
}

pub(super) fn constraint(namespace: &Namespace, arguments: &[Value]) -> Result<Value> {
    let id = arguments[0].int() as Oid;
    let Some(table) = namespace.catalog.table_of_constraint(id) else { return Ok(Value::Null) };
    let describer = Describer::new(namespace, table, arguments.get(1));
    let suffix = |is_valid| if is_valid { "" } else { " NOT VALID" };
    Ok(if let Some(index) = table.index(id) {
        let kind = if index.is_primary() { "PRIMARY KEY" } else { "UNIQUE" };
        let keys = columns(table, index.columns());
        format!("{kind}{} ({keys}){}{}", nulls(index), included(table, index), index.deferral)
            .into()
    } else if let Some(check) = table.checks.iter().find(|it| it.id == id) {
        format!(
            "CHECK ({}){}",
            describer.show(&check.condition, Role::Condition)?,
            suffix(check.is_valid)
        )
        .into()
    } else {
        let key = table.foreign_keys.iter().find(|it| it.id == id);
        key.and_then(|it| Some(describer.foreign_key(it)? + suffix(it.is_valid))).into()
    })
}
