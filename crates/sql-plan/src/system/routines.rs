//! Functions, operators and languages.

use palisade_sql_values::{
    functions::{Aggregate, Body, Column, Function, Operator, Parameter},
    types::{Oid, Type, Value, Volatility},
};

use super::declaration::{NULL, SystemTable, function, no_function, node_tree, system_table};
use crate::{
    catalog::{
        SYSTEM_SCHEMA,
        builtin::{INTERNAL, LANGUAGES, OWNER},
    },
    functions::{self, Procedure},
};

pub(super) const TABLES: &[SystemTable] = &[PG_PROC, PG_AGGREGATE, PG_OPERATOR, PG_LANGUAGE];

const PG_PROC: SystemTable = system_table!(1255 pg_proc |_|
    for procedure in Procedure::all() => {
        oid: Oid = procedure.oid,
        proname: Name = procedure.name,
        pronamespace: Oid = procedure.schema,
        proowner: Oid = OWNER,
        prolang: Oid = INTERNAL.oid,
        procost: Float4 = 1.0,
        prorows: Float4 = if returns_set(procedure) { 1000.0 } else { 0.0 },
        provariadic: Oid = variadic(procedure).map_or(0, |last| last.ty.in_catalog().oid()),
        prosupport: Regproc = no_function(),
        prokind: Char = match body(procedure) {
            Some(Body::Aggregate(_)) => 'a',
            Some(Body::Window(_)) => 'w',
            _ => 'f',
        },
        prosecdef: Bool = false,
        proleakproof: Bool = false,
        proisstrict: Bool = body(procedure).is_none_or(Body::is_strict),
        proretset: Bool = returns_set(procedure),
        provolatile: Char = match procedure.volatility {
            Volatility::Immutable => 'i',
            Volatility::Stable => 's',
            Volatility::Volatile => 'v',
        },
        proparallel: Char = if procedure.volatility == Volatility::Volatile { 'u' } else { 's' },
        pronargs: Int2 = procedure.parameters.len(),
        pronargdefaults: Int2 = defaults(procedure),
        prorettype: Oid = procedure.result.oid(),
        proargtypes: Oidvector = procedure.parameters.iter().map(|ty| ty.oid()).collect::<Value>(),
        proallargtypes: [Oid] = has_modes(procedure).then(|| all_types(procedure)),
        proargmodes: [Char] = has_modes(procedure).then(|| modes(procedure)),
        proargnames: [Text] = names(procedure),
        proargdefaults: NodeTree =
            (defaults(procedure) > 0).then(|| node_tree(procedure.oid, "arguments", 0)),
        protrftypes: [Oid] = NULL,
        prosrc: Text = procedure.name,
        probin: Text = NULL,
        prosqlbody: NodeTree = NULL,
        proconfig: [Text] = NULL,
        proacl: [Aclitem] = NULL,
    }
);

/// An aggregate is built in as a whole, so it names no functions for its steps.
const PG_AGGREGATE: SystemTable = system_table!(2600 pg_aggregate |_|
    for (procedure, aggregate) in aggregates() => {
        aggfnoid: Regproc = function(procedure.oid),
        aggkind: Char = match aggregate {
            Aggregate::Ordered(_) => 'o',
            Aggregate::Hypothetical(_) => 'h',
            _ => 'n',
        },
        aggnumdirectargs: Int2 = match aggregate {
            Aggregate::Ordered(_) => procedure.parameters.len() - 1,
            Aggregate::Hypothetical(_) => procedure.parameters.len(),
            _ => 0,
        },
        aggtransfn: Regproc = no_function(),
        aggfinalfn: Regproc = no_function(),
        aggcombinefn: Regproc = no_function(),
        aggserialfn: Regproc = no_function(),
        aggdeserialfn: Regproc = no_function(),
        aggmtransfn: Regproc = no_function(),
        aggminvtransfn: Regproc = no_function(),
        aggmfinalfn: Regproc = no_function(),
        aggfinalextra: Bool = false,
        aggmfinalextra: Bool = false,
        aggfinalmodify: Char = 'r',
        aggmfinalmodify: Char = 'r',
        aggsortop: Oid = 0,
        aggtranstype: Oid = 0,
        aggtransspace: Int4 = 0,
        aggmtranstype: Oid = 0,
        aggmtransspace: Int4 = 0,
        agginitval: Text = NULL,
        aggminitval: Text = NULL,
    }
);

const PG_OPERATOR: SystemTable = system_table!(2617 pg_operator |_|
    for (operator, procedure) in operators() => {
        oid: Oid = operator.oid,
        oprname: Name = operator.symbol,
        oprnamespace: Oid = SYSTEM_SCHEMA,
        oprowner: Oid = OWNER,
        oprkind: Char = if procedure.parameters.len() == 1 { 'l' } else { 'b' },
        oprcanmerge: Bool = false,
        oprcanhash: Bool = operator.symbol == "=",
        oprleft: Oid = if let [left, _] = procedure.parameters[..] { left.oid() } else { 0 },
        oprright: Oid = procedure.parameters.last().map(|right| right.oid()),
        oprresult: Oid = procedure.result.oid(),
        oprcom: Oid = commutator(operator, procedure).unwrap_or(0),
        oprnegate: Oid = negator(operator, procedure).unwrap_or(0),
        oprcode: Regproc = function(procedure.oid),
        oprrest: Regproc = no_function(),
        oprjoin: Regproc = no_function(),
    }
);

const PG_LANGUAGE: SystemTable = system_table!(2612 pg_language |_|
    for language in LANGUAGES => {
        oid: Oid = language.oid,
        lanname: Name = language.name,
        lanowner: Oid = OWNER,
        lanispl: Bool = false,
        lanpltrusted: Bool = false,
        lanplcallfoid: Oid = 0,
        laninline: Oid = 0,
        lanvalidator: Oid = 0,
        lanacl: [Aclitem] = NULL,
    }
);

fn body(procedure: &Procedure) -> Option<Body> {
    procedure.function.map(|function| function.body)
}

/// Returns each aggregate, with true if it needs `WITHIN GROUP`.
fn aggregates() -> impl Iterator<Item = (&'static Procedure, Aggregate)> {
    Procedure::all().filter_map(|procedure| match body(procedure)? {
        Body::Aggregate(aggregate) => Some((procedure, aggregate)),
        _ => None,
    })
}

fn returns_set(procedure: &Procedure) -> bool {
    body(procedure).is_some_and(Body::is_set)
}

fn inputs(procedure: &Procedure) -> &'static [Parameter] {
    procedure.function.map_or(&[], |function| function.parameters)
}

fn outputs(procedure: &Procedure) -> &'static [Column] {
    procedure.function.map_or(&[], |function| function.columns)
}

fn variadic(procedure: &Procedure) -> Option<&'static Parameter> {
    inputs(procedure).last().filter(|last| last.is_variadic)
}

fn defaults(procedure: &Procedure) -> usize {
    inputs(procedure).iter().filter(|parameter| parameter.default.is_some()).count()
}

/// Returns true if it has other parameters than plain inputs.
fn has_modes(procedure: &Procedure) -> bool {
    variadic(procedure).is_some() || !outputs(procedure).is_empty()
}

fn all_types(procedure: &Procedure) -> Value {
    let outputs = outputs(procedure).iter().map(|column| column.ty.unwrap_or(Type::Anyelement));
    procedure.parameters.iter().copied().chain(outputs).map(Type::oid).collect()
}

fn modes(procedure: &Procedure) -> Value {
    let inputs = inputs(procedure).iter().map(|input| if input.is_variadic { 'v' } else { 'i' });
    inputs.chain(outputs(procedure).iter().map(|_| 'o')).collect()
}

fn names(procedure: &Procedure) -> Option<Value> {
    let has_names = procedure.function.is_some_and(Function::has_argument_names);
    let inputs = inputs(procedure).iter().map(|input| if has_names { input.name } else { "" });
    let outputs = outputs(procedure);
    let all = inputs.chain(outputs.iter().map(|column| column.name));
    (has_names || !outputs.is_empty()).then(|| all.collect())
}

fn operators() -> impl Iterator<Item = (Operator, &'static Procedure)> {
    Procedure::all().filter_map(|procedure| Some((procedure.function?.operator?, procedure)))
}

fn operator_with(symbol: &str, operands: &[Type]) -> Option<Oid> {
    let mut namesakes = functions::with_symbol(symbol).iter();
    let fits = |function: &&&Function| {
        Procedure::get(function.oid).is_some_and(|procedure| procedure.parameters == operands)
    };
    Some(namesakes.find(fits)?.operator?.oid)
}

/// Returns the comparison that has the same result with swapped operands.
fn commutator(operator: Operator, procedure: &Procedure) -> Option<Oid> {
    let [left, right] = procedure.parameters[..] else { return None };
    let symbol = partner(&[["=", "="], ["<>", "<>"], ["<", ">"], ["<=", ">="]], operator.symbol)?;
    operator_with(symbol, &[right, left])
}

/// Returns the comparison or the test of a pattern that has the opposite result.
fn negator(operator: Operator, procedure: &Procedure) -> Option<Oid> {
    const OPPOSITES: &[[&str; 2]] = &[
        ["=", "<>"],
        ["<", ">="],
        ["<=", ">"],
        ["~~", "!~~"],
        ["~~*", "!~~*"],
        ["~", "!~"],
        ["~*", "!~*"],
    ];
    operator_with(partner(OPPOSITES, operator.symbol)?, &procedure.parameters)
}

fn partner(pairs: &[[&'static str; 2]], symbol: &str) -> Option<&'static str> {
    let [first, second] = *pairs.iter().find(|pair| pair.contains(&symbol))?;
    Some(if first == symbol { second } else { first })
}
