//! The names of types, and the constants that begin with one.

use palisade_sql_values::{
    collation::Collation,
    error::{Result, unsupported},
    time::IntervalFields,
};

use super::{
    Parser,
    ast::{Expr, Name, TypeName},
    lexer::Kind,
};

/// The names that the standard gives to types. Longer ones come first.
const STANDARD_NAMES: [(&str, &str); 27] = [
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
    ("nchar varying", "varchar"),
    ("national character varying", "varchar"),
    ("national char varying", "varchar"),
    ("varchar", "varchar"),
    ("national character", "bpchar"),
    ("national char", "bpchar"),
    ("character", "bpchar"),
    ("char", "bpchar"),
    ("nchar", "bpchar"),
    ("bit varying", "varbit"),
    ("bit", "bit"),
    ("timestamp", "timestamp"),
    ("time", "time"),
    ("interval", "interval"),
];

impl Parser<'_> {
    pub fn type_name(&mut self) -> Result<TypeName> {
        self.refuse("a type", &["setof"])?;
        let mut ty = match self.standard_type()? {
            Some(ty) if matches!(&*ty.name.name, "bpchar" | "bit") && ty.modifiers.is_empty() => {
                TypeName { modifiers: vec![1], ..ty }
            }
            Some(ty) => self.with_interval_fields(ty)?,
            None => TypeName {
                name: self.name()?,
                modifiers: self.optional_tuple(Self::number)?,
                is_array: false,
            },
        };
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
            "interval" if !modifiers.is_empty() => {
                modifiers.insert(0, IntervalFields::ALL.bits);
                name
            }
            _ => name,
        };
        Ok(Some(TypeName { name: name.into(), modifiers, is_array: false }))
    }

    /// Parses the fields that may follow `interval` without a precision, as in `day to second(3)`.
    fn with_interval_fields(&mut self, mut ty: TypeName) -> Result<TypeName> {
        if ty.name.name == "interval"
            && ty.modifiers.is_empty()
            && let Some(fields) =
                IntervalFields::NAMED.into_iter().find(|fields| self.eat(fields.name))
        {
            ty.modifiers.push(fields.bits);
            if fields.has_seconds() {
                ty.modifiers.extend(self.optional_tuple(Self::number::<i32>)?);
            }
        }
        Ok(ty)
    }

    /// Parses a constant such as `timestamp with time zone '2020-01-01'` or `interval '1' day`.
    pub(super) fn standard_constant(&mut self) -> Result<Option<Expr>> {
        let Some(ty) = self.standard_type()? else { return Ok(None) };
        let Some(text) = self.string() else { return Ok(None) };
        let place = self.place_of_last(1);
        let ty = self.with_interval_fields(ty)?;
        Ok(Some(Expr::Cast(Box::new(Expr::String(text, place)), Box::new(ty))))
    }

    pub(super) fn cast_to(expr: Expr, name: Name, modifiers: Vec<i32>) -> Expr {
        Expr::Cast(Box::new(expr), Box::new(TypeName { name, modifiers, is_array: false }))
    }

    /// Any other name may be that of a locale of the C library, or of a user's collation.
    pub(super) fn collation(&mut self) -> Result<Collation> {
        let name = self.name()?.name;
        Collation::named(&name)
            .map_or_else(|| unsupported(format_args!("the collation \"{name}\"")), Ok)
    }
}
