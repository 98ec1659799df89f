//! The functions that describe functions.

use palisade_sql_values::{
    error::Result,
    functions,
    functions::{Body, Call, Function, Parameter},
    keywords::{quote_identifier, quote_literal},
    types::{Oid, Type, Value, Volatility},
};

use super::procedures::Procedure;
use crate::catalog::Namespace;

pub(super) const FUNCTIONS: &[Function] = functions! { |call|
    Stable Strict {
        2162 pg_get_function_arguments(function: Oid) -> Text
            => Procedure::get(function).map(|procedure| arguments(procedure, true));
        2232 pg_get_function_identity_arguments(function: Oid) -> Text
            => Procedure::get(function).map(|procedure| arguments(procedure, false));
        2165 pg_get_function_result(function: Oid) -> Text => Procedure::get(function).map(result);
        2098 pg_get_functiondef(function: Oid) -> Text
            => Procedure::get(function).map(definition).transpose()?;
        6197 pg_get_function_sqlbody(function: Oid) -> Text => Value::Null;
        2081 pg_function_is_visible(function: Oid) -> Bool, reads_catalog()
            => is_visible(call, function);
        1349 oidvectortypes(types: Oidvector) -> Text, reads_catalog()
            => type_names(call, types.array())?;
    }
};

fn is_visible(call: &Call<'_>, function: Oid) -> Option<bool> {
    let schema = Procedure::get(function)?.schema;
    Some(Namespace::of(call).path(true).any(|visible| visible == schema))
}

fn type_names(call: &Call<'_>, oids: &[Value]) -> Result<String> {
    let namespace = Namespace::of(call);
    let name = |oid: &Value| Ok(namespace.declared_name(namespace.type_with_oid(oid.oid())?, None));
    Ok(oids.iter().map(name).collect::<Result<Vec<_>>>()?.join(", "))
}

fn default_of(parameter: &Parameter) -> Option<String> {
    Some(match (parameter.default?, parameter.ty.in_catalog()) {
        (text, Type::Bool | Type::Int4) => text.to_owned(),
        (text, ty) => format!("{}::{ty}", quote_literal(text)),
    })
}

/// Returns the defaults of a function's last parameters, as `pg_get_expr` shows them.
pub fn defaults(function: Oid) -> Option<String> {
    let parameters = Procedure::get(function)?.function?.parameters;
    Some(parameters.iter().filter_map(default_of).collect::<Vec<_>>().join(", "))
}

/// Returns the parameters as they are written in `CREATE FUNCTION`.
fn arguments(procedure: &Procedure, with_defaults: bool) -> String {
    let mut all = Vec::new();
    for (position, ty) in procedure.parameters.iter().enumerate() {
        let mut text = ty.to_string();
        if let Some(function) = procedure.function {
            let parameter = &function.parameters[position];
            if function.has_argument_names() {
                text = format!("{} {text}", quote_identifier(parameter.name));
            }
            if parameter.is_variadic {
                text = format!("VARIADIC {text}");
            }
            if let Some(default) = default_of(parameter).filter(|_| with_defaults) {
                text = format!("{text} DEFAULT {default}");
            }
        }
        all.push(text);
    }
    for column in procedure.function.map_or(&[][..], |function| function.columns) {
        let ty = column.ty.unwrap_or(Type::Anyelement);
        all.push(format!("OUT {} {ty}", quote_identifier(column.name)));
    }
    all.join(", ")
}

fn result(procedure: &Procedure) -> String {
    let is_set = procedure.function.is_some_and(|function| function.body.is_set());
    format!("{}{}", if is_set { "SETOF " } else { "" }, procedure.result)
}

fn definition(procedure: &Procedure) -> Result<String> {
    let body = procedure.function.map(|function| function.body);
    if let Some(Body::Aggregate(_)) = body {
        fail!(WrongObjectType, "\"{}\" is an aggregate function", procedure.name);
    }
    let window = if matches!(body, Some(Body::Window(_))) { " WINDOW" } else { "" };
    let volatility = match procedure.volatility {
        Volatility::Immutable => " IMMUTABLE",
        Volatility::Stable => " STABLE",
        Volatility::Volatile => "",
    };
    let strictness = if body.is_none_or(Body::is_strict) { " STRICT" } else { "" };
    Ok(format!(
        "CREATE OR REPLACE FUNCTION {}({})\n RETURNS {}\n LANGUAGE internal\n\
         {window}{volatility} PARALLEL SAFE{strictness}\nAS $function${}$function$\n",
        procedure.written_name(true),
        arguments(procedure, true),
        result(procedure),
        procedure.name
    ))
}
