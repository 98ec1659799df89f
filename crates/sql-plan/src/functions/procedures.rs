//! The rows of `pg_proc`: the declared functions, and those that types and casts name.

use std::{collections::BTreeMap, sync::LazyLock};

use palisade_sql_values::{
    functions::{Body, Function},
    keywords::quote_identifier,
    types::{CastMethod, Category, Oid, Routine, TextDependency, Type, Volatility},
};

use super::registry;
use crate::catalog::{INFORMATION_SCHEMA, SYSTEM_SCHEMA};

/// A row of `pg_proc`.
#[derive(Debug)]
pub struct Procedure {
    /// PostgreSQL's OID.
    pub oid: Oid,
    /// Several may have one name.
    pub name: &'static str,
    /// The id of its schema.
    pub schema: Oid,
    /// The types of its inputs. A variadic one has that of the array.
    pub parameters: Vec<Type>,
    /// The type of its result, or of each row of its set.
    pub result: Type,
    /// What its result depends on.
    pub volatility: Volatility,
    /// `None` for the input or the output of a type, and for a cast.
    pub function: Option<&'static Function>,
}

/// The input of all domains. Their output is that of their base types.
pub(crate) const DOMAIN_IN: Routine = Routine { oid: 2597, name: "domain_in" };
pub(crate) const DOMAIN_RECV: Routine = Routine { oid: 2598, name: "domain_recv" };

static PROCEDURES: LazyLock<BTreeMap<Oid, Procedure>> = LazyLock::new(|| {
    let mut all = BTreeMap::new();
    let declared = registry::all().filter(|function| function.oid != 0);
    let working = declared.filter(|function| !matches!(function.body, Body::Unsupported));
    let types = Type::SCALARS.iter().copied().chain([Type::TEXT_ARRAY, Type::Enum(0)]);
    for procedure in working.map(of_function).chain(types.flat_map(of_type)).chain(of_domains()) {
        all.entry(procedure.oid).or_insert(procedure);
    }
    all
});

impl Procedure {
    /// Returns all, in the order of their OIDs.
    pub fn all() -> impl Iterator<Item = &'static Self> + Clone {
        PROCEDURES.values()
    }

    /// Returns the one with an OID.
    pub fn get(oid: Oid) -> Option<&'static Self> {
        PROCEDURES.get(&oid)
    }

    /// Returns its name, with its schema if `is_qualified`.
    pub fn written_name(&self, is_qualified: bool) -> String {
        let schema = match self.schema {
            INFORMATION_SCHEMA => "information_schema.",
            _ if is_qualified => "pg_catalog.",
            _ => "",
        };
        [schema, &quote_identifier(self.name)].concat()
    }

    /// Returns the name that `regproc` shows. An overloaded one has its schema.
    pub fn unique_name(&self) -> String {
        let namesakes = Self::all().filter(|other| other.name == self.name);
        self.written_name(namesakes.count() > 1)
    }
}

fn of_function(function: &'static Function) -> Procedure {
    let parameters = function.parameters.iter().map(|parameter| {
        let ty = parameter.ty.in_catalog();
        ty.array_if_any().filter(|_| parameter.is_variadic).unwrap_or(ty)
    });
    Procedure {
        oid: function.oid,
        name: function.name,
        schema: if function.is_in_information_schema { INFORMATION_SCHEMA } else { SYSTEM_SCHEMA },
        parameters: parameters.collect(),
        result: function.result.in_catalog(),
        volatility: function.volatility,
        function: Some(function),
    }
}

fn of_domains() -> [Procedure; 2] {
    [(DOMAIN_IN, Type::Cstring), (DOMAIN_RECV, Type::Internal)].map(|(routine, input)| Procedure {
        oid: routine.oid,
        name: routine.name,
        schema: SYSTEM_SCHEMA,
        parameters: vec![input, Type::Oid, Type::Int4],
        result: Type::Any,
        volatility: Volatility::Stable,
        function: None,
    })
}

/// Returns the functions of a type's formats and of the casts to it.
fn of_type(ty: Type) -> Vec<Procedure> {
    let declaration = ty.declaration();
    let procedure = |Routine { oid, name }, parameters, result, volatility| Procedure {
        oid,
        name,
        schema: SYSTEM_SCHEMA,
        parameters,
        result,
        volatility,
        function: None,
    };
    // An input also gets the type of the elements, and the modifier, if it needs them.
    let (own, further) = match ty {
        Type::Array(_) => (Type::Anyarray, &[Type::Oid, Type::Int4][..]),
        Type::Enum(_) => (Type::Anyenum, &[Type::Oid][..]),
        _ if ty == Type::Record || ty.takes_modifier() => (ty, &[Type::Oid, Type::Int4][..]),
        _ => (ty, &[][..]),
    };
    let is_stable =
        declaration.text_dependency != TextDependency::None || ty.category() == Category::Array;
    let volatility = if is_stable { Volatility::Stable } else { Volatility::Immutable };
    let signatures = [
        ([&[Type::Cstring], further].concat(), own),
        (vec![own], Type::Cstring),
        ([&[Type::Internal], further].concat(), own),
        (vec![own], Type::Bytea),
    ];
    let of_formats = declaration.routines.iter().zip(signatures);
    let of_formats = of_formats
        .map(|(routine, (inputs, result))| procedure(*routine, inputs, result, volatility));
    // Casts between types that are stored alike share a function. The first one is its own.
    let of_casts = declaration.casts.iter().filter_map(|cast| match cast.method {
        CastMethod::Function(routine) if routine.name == declaration.name => {
            Some(procedure(routine, vec![cast.from], ty, cast.volatility))
        }
        _ => None,
    });
    of_formats.chain(of_casts).collect()
}
