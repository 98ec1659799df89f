//! The names of types, and the constants that begin with one.

use palisade_sql_values::{
    error::{Result, unsupported},
    time::{Interval, Unit},
};

use super::{
    Parser,
    ast::{COLLATIONS, Expr, Name, TypeName},
    lexer::Kind,
};

/// The names that the standard gives to types. Longer ones come first.
const STANDARD_NAMES: [(&str, &str); 20] = [
    ("int", "int4"),
    ("integer", "int4"),
    ("smallint", "int2"),
    ("bigint", "int8"),
    ("real", "float4"),
    ("float", "float"),
    ("double precision", "float8"),
    ("decimal", "numeric"),
    ("dec", "numeric"),
    ("numeric", "numeric"),
    ("boolean", "bool"),
    ("character varying", "varchar"),
    ("char varying", "varchar"),
    ("varchar", "varchar"),
    ("character", "bpchar"),
    ("char", "bpchar"),
    ("nchar", "bpchar"),
    ("timestamp", "timestamp"),
    ("time", "time"),
    ("interval", "interval"),
];

const INTERVAL_FIELDS: [&str; 6] = ["year", "month", "day", "hour", "minute", "second"];

impl Parser<'_> {
    pub fn type_name(&mut self) -> Result<TypeName> {
        self.refuse("a type", &["national", "bit", "setof"])?;
        let mut ty = match self.standard_type()? {
            Some(ty) if ty.name.name == "bpchar" && ty.modifiers.is_empty() => {
                TypeName { modifiers: vec![1], ..ty }
            }
            Some(ty) => ty,
            None => TypeName {
                name: self.name()?,
                modifiers: self.optional_tuple(Self::number)?,
                is_array: false,
            },
        };
        if ty.name.name == "interval" {
            self.refuse("the type interval", &INTERVAL_FIELDS)?;
        }
        ty.is_array = self.eat("array");
        // PostgreSQL gives no meaning to the bounds either.
        while self.eat("[") {
            if *self.kind() == Kind::Number {
                self.next();
            }
            self.expect("]")?;
            ty.is_array = true;
        }
        Ok(ty)
    }

    fn standard_type(&mut self) -> Result<Option<TypeName>> {
        let Some(name) = self.choose(&STANDARD_NAMES) else { return Ok(None) };
        let mut modifiers = self.optional_tuple(Self::number)?;
        let name = match name {
            "float" => match modifiers.pop() {
                Some(1..=24) => "float4",
                Some(25..=53) | None => "float8",
                _ => fail!(InvalidParameter, "precision for type float must be 1 to 53 bits"),
            },
            "time" | "timestamp" if self.eat("without time zone") => name,
            "time" | "timestamp" if self.eat("with time zone") => &format!("{name}tz"),
            _ => name,
        };
        Ok(Some(TypeName { name: name.into(), modifiers, is_array: false }))
    }

    /// Parses a constant such as `timestamp with time zone '2020-01-01'` or `interval '1' day`.
    pub(super) fn standard_constant(&mut self) -> Result<Option<Expr>> {
        let Some(ty) = self.standard_type()? else { return Ok(None) };
        let Some(mut text) = self.string() else { return Ok(None) };
        let place = self.place_of_last(1);
        if ty.name.name == "interval" && INTERVAL_FIELDS.contains(&self.peek()) {
            let field = self.next();
            let unit = Unit::named(field).expect("each field is a unit");
            self.refuse("an interval", &["to"])?;
            let interval = Interval::parse(&text, unit)?;
            text = if field == "second" { interval } else { interval.truncated(unit) }.to_string();
        }
        Ok(Some(Expr::Cast(Box::new(Expr::String(text, place)), Box::new(ty))))
    }

    pub(super) fn cast_to(expr: Expr, name: Name, modifiers: Vec<i32>) -> Expr {
        Expr::Cast(Box::new(expr), Box::new(TypeName { name, modifiers, is_array: false }))
    }

    /// Parses the name of a collation, which must be the order of bytes. Returns its OID.
    pub(super) fn collation(&mut self) -> Result<u32> {
        let name = self.name()?.name;
        let found = COLLATIONS.iter().find(|it| it.0 == name);
        found.map_or_else(|| unsupported(format_args!("the collation \"{name}\"")), |it| Ok(it.1))
    }
}
