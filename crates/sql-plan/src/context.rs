//! A namespace as the context of values: it gives enums their labels, and OIDs their names.

use std::rc::Rc;

use palisade_sql_values::{
    collation::Collation,
    error::{Result, unsupported},
    functions::{Function, Operator},
    keywords::quote_identifier,
    rows::Stored,
    types::{Context, Field, Oid, Style, Type, Value},
};

use crate::{
    catalog::{DataType, Namespace, SYSTEM_SCHEMA},
    functions::{self, Procedure},
    missing::{self, Missing},
    syntax::parse,
};

impl Context for Namespace {
    fn style(&self) -> &Style {
        &self.style
    }

    fn now_us(&self) -> i64 {
        self.now_us
    }

    fn enum_value(&self, id: Oid, label: &str) -> Result<Value> {
        let mut labels =
            self.catalog.get(id).and_then(|object| object.labels()).into_iter().flatten();
        let Some((rank, _)) = labels.find(|(_, known)| *known == label) else {
            let name = self.type_name(Type::Enum(id), None);
            fail!(InvalidText, "invalid input value for enum {name}: \"{label}\"")
        };
        Ok(Value::Named(*rank, label.into()))
    }

    fn fields(&self, id: Oid) -> Result<Rc<[Field]>> {
        if let Some(composite) = self.catalog.composite(id) {
            return Ok(composite.fields.clone());
        }
        let Some(object) = self.catalog.get(id) else {
            fail!(UndefinedObject, "type with OID {id} does not exist")
        };
        Ok(object.live_columns().map(|(_, column)| column.field()).collect())
    }

    fn object_id(&self, alias: Type, text: &str) -> Result<Oid> {
        match alias {
            Type::Regclass => self.relation(&Self::parse_name(text)?),
            Type::Regcollation => self.collation_id(text),
            Type::Regnamespace => self.schema(&plain_name(text)?),
            Type::Regoper => self.operator_id(text, None),
            Type::Regoperator => {
                let (symbol, types) = self.signature(text)?;
                self.operator_id(symbol, Some(&types))
            }
            Type::Regproc => self.function_id(text, None),
            Type::Regprocedure => {
                let (name, types) = self.signature(text)?;
                self.function_id(name, Some(&types))
            }
            Type::Regrole => self.role(&plain_name(text)?),
            Type::Regtype => Ok(self.type_of_text(text)?.oid()),
            _ => unsupported(format_args!("a name of type {alias}")),
        }
    }

    fn object_name(&self, alias: Type, id: Oid) -> Result<Option<String>> {
        Ok(match alias {
            Type::Regclass => self.shortest_name(id),
            Type::Regcollation => {
                Collation::with_oid(id).map(|found| quote_identifier(&found.name()))
            }
            Type::Regnamespace => self.catalog.schema_name(id).map(quote_identifier),
            Type::Regoper => operator(id).map(|(_, Operator { symbol, .. })| {
                let is_overloaded = functions::with_symbol(symbol).len() > 1;
                [if is_overloaded { "pg_catalog." } else { "" }, symbol].concat()
            }),
            Type::Regoperator => operator(id).and_then(|(function, Operator { symbol, .. })| {
                let operands = &Procedure::get(function.oid)?.parameters;
                let left = if operands.len() == 1 { "NONE," } else { "" };
                Some(format!("{symbol}({left}{})", list(operands)))
            }),
            Type::Regproc => Procedure::get(id).map(Procedure::unique_name),
            Type::Regprocedure => Procedure::get(id).map(|procedure| {
                format!("{}({})", procedure.written_name(false), list(&procedure.parameters))
            }),
            Type::Regrole => self.role_name(id).map(quote_identifier),
            Type::Regtype => self.known_type(id)?.map(|ty| self.declared_name(ty, None)),
            _ => None,
        })
    }
}

/// Parses a name that has no schema.
fn plain_name(text: &str) -> Result<String> {
    let name = Namespace::parse_name(text)?;
    if name.schema.is_some() {
        fail!(InvalidName, "invalid name syntax");
    }
    Ok(name.name)
}

fn list(types: &[Type]) -> String {
    types.iter().map(Type::to_string).collect::<Vec<_>>().join(",")
}

fn operator(id: Oid) -> Option<(&'static Function, Operator)> {
    let mut all = functions::all().filter_map(|function| Some((function, function.operator?)));
    all.find(|(_, operator)| operator.oid == id)
}

/// Returns the only OID among those of the objects that fit a text.
fn only(mut found: impl Iterator<Item = Oid>, kind: &str, text: &str) -> Result<Oid> {
    match (found.next(), found.next()) {
        (Some(oid), None) => Ok(oid),
        (Some(_), Some(_)) => fail!(AmbiguousFunction, "more than one {kind} named \"{text}\""),
        (None, _) => fail!(UndefinedFunction, "{kind} \"{text}\" does not exist"),
    }
}

impl Namespace {
    fn type_of_text(&self, text: &str) -> Result<DataType> {
        self.data_type(&parse(text, |parser| parser.type_name())?)
    }

    /// Splits `name(type, …)`. The missing operand of an operator is written as `NONE`.
    fn signature<'a>(&self, text: &'a str) -> Result<(&'a str, Vec<Type>)> {
        let parts = text.trim_end().strip_suffix(')').and_then(|rest| rest.split_once('('));
        let Some((name, list)) = parts else {
            fail!(InvalidText, "expected a name, and a list of types in parentheses")
        };
        let mut depth = 0;
        let names = list.split(|character| {
            depth += i32::from(character == '(') - i32::from(character == ')');
            character == ',' && depth == 0
        });
        let is_type =
            |name: &&str| !list.trim().is_empty() && !name.trim().eq_ignore_ascii_case("none");
        Ok((
            name,
            names
                .filter(is_type)
                .map(|name| Ok(self.type_of_text(name)?.ty))
                .collect::<Result<_>>()?,
        ))
    }

    fn function_id(&self, text: &str, types: Option<&[Type]>) -> Result<Oid> {
        let name = Self::parse_name(text)?;
        let schema = self.schema_of(&name)?.unwrap_or(SYSTEM_SCHEMA);
        let mut namesakes = Procedure::all()
            .filter(|procedure| (procedure.schema, procedure.name) == (schema, &name.name))
            .peekable();
        if namesakes.peek().is_none() && schema == SYSTEM_SCHEMA {
            missing::check(Missing::Function, &name.name)?;
        }
        let fitting =
            namesakes.filter(|procedure| types.is_none_or(|types| types == procedure.parameters));
        only(fitting.map(|procedure| procedure.oid), "function", text)
    }

    fn operator_id(&self, text: &str, types: Option<&[Type]>) -> Result<Oid> {
        let symbol = text.trim().trim_start_matches("pg_catalog.");
        let namesakes = functions::with_symbol(symbol);
        if namesakes.is_empty() {
            missing::check(Missing::Operator, symbol)?;
        }
        let fitting = namesakes.iter().filter(|function| {
            let procedure = Procedure::get(function.oid);
            procedure
                .is_some_and(|procedure| types.is_none_or(|types| types == procedure.parameters))
        });
        only(fitting.filter_map(|function| Some(function.operator?.oid)), "operator", symbol)
    }

    fn collation_id(&self, text: &str) -> Result<Oid> {
        let name = Self::parse_name(text)?;
        match Collation::named(&name.name) {
            Some(collation) if self.is_builtin(&name)? => Ok(collation.oid()),
            _ => fail!(UndefinedObject, "collation \"{name}\" does not exist"),
        }
    }
}
