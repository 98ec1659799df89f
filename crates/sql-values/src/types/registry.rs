//! Leads from a type to its declaration, and to the functions there.

use std::{borrow::Cow, fmt};

use bytes::{Buf, BufMut};

use super::{
    alias, array, bit, boolean, bytea,
    context::{Context, Style},
    data_type::{LAST_OID, Modifier, Oid, Type},
    date,
    declaration::{Category, Declaration, Layout, TextDependency, invalid_binary},
    enumeration, float, integer, interval, json, lsn, network, numeric, oid, pseudo, record,
    string, time, timestamp, timetz, uuid,
    value::Value,
};
use crate::{
    encoding::Encoding,
    error::{Result, unsupported},
};

impl Type {
    /// Returns its facts and its functions.
    #[inline]
    pub fn declaration(self) -> &'static Declaration {
        match self {
            Self::Aclitem => &string::ACLITEM,
            Self::Any => &pseudo::ANY,
            Self::Anyarray => &pseudo::ANYARRAY,
            Self::Anycompatible => &pseudo::ANYCOMPATIBLE,
            Self::Anycompatiblearray => &pseudo::ANYCOMPATIBLEARRAY,
            Self::Anyelement => &pseudo::ANYELEMENT,
            Self::Anyenum => &pseudo::ANYENUM,
            Self::Anynonarray => &pseudo::ANYNONARRAY,
            Self::Array(_) => &array::ARRAY,
            Self::Bit => &bit::BIT,
            Self::Bool => &boolean::BOOL,
            Self::Bpchar => &string::BPCHAR,
            Self::Bytea => &bytea::BYTEA,
            Self::Char => &string::CHAR,
            Self::Cidr => &network::CIDR,
            Self::Citext => &string::CITEXT,
            Self::Composite(_) => &record::COMPOSITE,
            Self::Cstring => &pseudo::CSTRING,
            Self::Date => &date::DATE,
            Self::Enum(_) => &enumeration::ENUM,
            Self::EventTrigger => &pseudo::EVENT_TRIGGER,
            Self::Float4 => &float::FLOAT4,
            Self::Float8 => &float::FLOAT8,
            Self::Inet => &network::INET,
            Self::Int2 => &integer::INT2,
            Self::Int2vector => &array::INT2VECTOR,
            Self::Int4 => &integer::INT4,
            Self::Int8 => &integer::INT8,
            Self::Internal => &pseudo::INTERNAL,
            Self::Interval => &interval::INTERVAL,
            Self::Json => &json::JSON,
            Self::Jsonb => &json::JSONB,
            Self::Name => &string::NAME,
            Self::Lsn => &lsn::LSN,
            Self::NodeTree => &string::NODE_TREE,
            Self::Numeric => &numeric::NUMERIC,
            Self::Oid => &oid::OID,
            Self::Oidvector => &array::OIDVECTOR,
            Self::Record => &record::RECORD,
            Self::Regclass => &alias::REGCLASS,
            Self::Regcollation => &alias::REGCOLLATION,
            Self::Regconfig => &alias::REGCONFIG,
            Self::Regdictionary => &alias::REGDICTIONARY,
            Self::Regnamespace => &alias::REGNAMESPACE,
            Self::Regoper => &alias::REGOPER,
            Self::Regoperator => &alias::REGOPERATOR,
            Self::Regproc => &alias::REGPROC,
            Self::Regprocedure => &alias::REGPROCEDURE,
            Self::Regrole => &alias::REGROLE,
            Self::Regtype => &alias::REGTYPE,
            Self::Text => &string::TEXT,
            Self::Time => &time::TIME,
            Self::Timestamp => &timestamp::TIMESTAMP,
            Self::Timestamptz => &timestamp::TIMESTAMPTZ,
            Self::Timetz => &timetz::TIMETZ,
            Self::Trigger => &pseudo::TRIGGER,
            Self::Unknown => &pseudo::UNKNOWN,
            Self::Uuid => &uuid::UUID,
            Self::Varbit => &bit::VARBIT,
            Self::Varchar => &string::VARCHAR,
            Self::Void => &pseudo::VOID,
            Self::Xid => &oid::XID,
        }
    }

    /// Returns the built-in types, with their arrays.
    pub fn builtins() -> impl Iterator<Item = Self> {
        let scalars = Self::SCALARS.iter().copied();
        scalars.clone().chain(scalars.filter_map(Self::array_if_any))
    }

    /// Returns the built-in type with a name in `pg_type`.
    pub fn named(name: &str) -> Option<Self> {
        let scalar = |name| Self::SCALARS.iter().copied().find(|ty| ty.declaration().name == name);
        match name.strip_prefix('_') {
            Some(element) => scalar(element)?.array_if_any(),
            None => scalar(name),
        }
    }

    /// Returns the built-in type with an OID.
    pub fn builtin(oid: Oid) -> Option<Self> {
        Self::builtins().find(|ty| ty.oid() == oid)
    }

    /// Returns the name of a built-in type in `pg_type`.
    pub fn name(self) -> String {
        [if self.is_array() { "_" } else { "" }, self.scalar().declaration().name].concat()
    }

    /// Returns its number in `pg_type`.
    pub fn oid(self) -> Oid {
        match (self.descriptor(), self.is_array()) {
            (Some(id), false) => id,
            (Some(id), true) => id.wrapping_add(LAST_OID),
            (None, false) => self.declaration().oid,
            (None, true) => self.scalar().declaration().array_oid,
        }
    }

    /// Returns how PostgreSQL stores it.
    pub fn layout(self) -> Layout {
        match self.scalar().declaration().layout {
            Layout { alignment: 'd', .. } if self.is_array() => {
                Layout { alignment: 'd', ..Layout::VARIABLE }
            }
            _ => self.declaration().layout,
        }
    }

    /// See [`Declaration::category`].
    pub fn category(self) -> Category {
        self.declaration().category
    }

    /// See [`Declaration::is_preferred`].
    pub fn is_preferred(self) -> bool {
        self.declaration().is_preferred
    }

    /// Returns true for an OID that is shown as the name of its object.
    pub fn is_oid_alias(self) -> bool {
        self.category() == Category::Number && self.text_dependency() == TextDependency::Session
    }

    /// Returns what its text depends on, or that of its elements.
    pub fn text_dependency(self) -> TextDependency {
        self.scalar().declaration().text_dependency
    }

    /// Fails with `42883` for a type whose values can't be sorted or grouped.
    pub fn check_comparable(self) -> Result<()> {
        if !self.scalar().declaration().is_comparable {
            fail!(UndefinedFunction, "could not identify an equality operator for type {self}");
        }
        Ok(())
    }

    /// Returns the type of the elements of an array or a vector.
    pub fn element(self) -> Option<Self> {
        if self.is_array() { Some(self.scalar()) } else { self.declaration().element }
    }

    /// Returns the type of its arrays, if `pg_type` has one.
    pub fn array_if_any(self) -> Option<Self> {
        let has_array = self.descriptor().is_some() || self.declaration().array_oid != 0;
        self.as_element().filter(|_| has_array).map(Self::Array)
    }

    /// Returns the type of its arrays, or `0A000`.
    pub fn array(self) -> Result<Self> {
        let array = self.array_if_any().filter(|_| self.element().is_none());
        array.ok_or_else(|| error!(NotSupported, "an array of {self} is not supported"))
    }

    /// Returns true if numbers may follow its name.
    pub fn takes_modifier(self) -> bool {
        self.scalar().declaration().modifier.is_some()
    }

    /// Returns the modifier for the numbers behind its name.
    ///
    /// # Errors
    ///
    /// `42601` if the type takes none, and `22023` if they are not valid.
    pub fn modifier(self, numbers: &[i32]) -> Result<Modifier> {
        if numbers.is_empty() {
            return Ok(Modifier::NONE);
        }
        let Some(rules) = self.scalar().declaration().modifier else {
            fail!(Syntax, "type modifier is not allowed for type \"{}\"", self.name())
        };
        (rules.parse)(numbers)?
            .ok_or_else(|| error!(InvalidParameter, "invalid type modifier for type {self}"))
    }

    /// Returns the name of a built-in type in SQL, such as `character varying(20)[]`.
    pub fn format(self, modifier: Modifier) -> String {
        let declaration = self.scalar().declaration();
        let name = match declaration.modifier {
            Some(rules) => (rules.format)(declaration, modifier),
            None => declaration.sql_name.to_owned(),
        };
        if self.is_array() { name + "[]" } else { name }
    }

    /// Returns the value with a text.
    ///
    /// # Errors
    ///
    /// An error of the class `22` if the text is not valid for the type.
    pub fn parse_text(self, text: &str, context: &dyn Context) -> Result<Value> {
        (self.declaration().parse_text)(text, self, context)
    }

    /// Returns the text of a value, and `null` for NULL.
    ///
    /// # Errors
    ///
    /// `54000` if the text of a record is too large. Each of its levels doubles the quotes.
    pub fn format_text<'a>(self, value: &'a Value, style: &Style) -> Result<Cow<'a, str>> {
        if value.is_null() {
            return Ok("null".into());
        }
        (self.declaration().format_text)(value, self, style)
    }

    /// Returns the text of a value for a message, in which `...` stands for one that is too large.
    pub fn describe<'a>(self, value: &'a Value, style: &Style) -> Cow<'a, str> {
        self.format_text(value, style).unwrap_or("...".into())
    }

    /// Appends the [text](Type::format_text) of a value. An integer needs no allocation.
    #[inline]
    pub fn write_text(self, value: &Value, style: &Style, out: &mut Vec<u8>) -> Result<()> {
        match value {
            Value::Int(number) if self.is_integer() => {
                out.extend_from_slice(itoa::Buffer::new().format(*number).as_bytes());
            }
            _ => out.extend_from_slice(self.format_text(value, style)?.as_bytes()),
        }
        Ok(())
    }

    /// Returns the value with these bytes in the binary format of the protocol.
    ///
    /// # Errors
    ///
    /// `22P03` or `08P01` if they are not valid for the type.
    #[inline]
    pub fn parse_binary(self, mut bytes: &[u8], context: &dyn Context) -> Result<Value> {
        let value = (self.declaration().parse_binary)(&mut bytes, self, context)?;
        if bytes.is_empty() { Ok(value) } else { Err(invalid_binary(self)) }
    }

    /// Appends a value that is not NULL in the binary format of the protocol.
    #[inline]
    pub fn write_binary(self, value: &Value, out: &mut Vec<u8>) {
        (self.declaration().write_binary)(value, self, out);
    }

    /// Like [`Type::parse_binary`], for a client with an encoding.
    #[inline]
    pub fn receive_binary(
        self,
        bytes: &[u8],
        encoding: Encoding,
        context: &dyn Context,
    ) -> Result<Value> {
        if encoding.is_utf8() || !self.is_sent_as_text()? {
            return self.parse_binary(bytes, context);
        }
        self.parse_binary(encoding.decode(bytes)?.as_bytes(), context)
    }

    /// Like [`Type::write_binary`], for a client with an encoding.
    #[inline]
    pub fn send_binary(self, value: &Value, encoding: Encoding, out: &mut Vec<u8>) -> Result<()> {
        let start = out.len();
        self.write_binary(value, out);
        if encoding.is_utf8() || !self.is_sent_as_text()? {
            return Ok(());
        }
        encoding.encode_tail(out, start)
    }

    /// Returns true if its binary format is a text. Fails if only parts of that are.
    fn is_sent_as_text(self) -> Result<bool> {
        let scalar = self.scalar();
        let is_text = matches!(scalar.category(), Category::String | Category::Enum)
            || matches!(scalar, Self::Json | Self::Jsonb);
        if scalar.is_row() || is_text && self.is_array() {
            return unsupported(format_args!("the binary format of {self} without UTF8"));
        }
        Ok(is_text)
    }

    /// Takes a part of an array or a record, with its length, from the front of the bytes.
    pub(super) fn parse_binary_part(
        self,
        bytes: &mut &[u8],
        context: &dyn Context,
    ) -> Result<Value> {
        let Ok(length) = usize::try_from(bytes.try_get_i32()?) else { return Ok(Value::Null) };
        self.parse_binary(bytes.split_off(..length).ok_or_else(|| invalid_binary(self))?, context)
    }

    /// Appends a part of an array or a record, with its length.
    pub(super) fn write_binary_part(self, value: &Value, out: &mut Vec<u8>) {
        write_with_length(value, out, |out| self.write_binary(value, out));
    }
}

/// Writes the length of a value, or -1 for NULL. For any other value, it then returns the result of
/// `write`, which appends the value itself.
#[inline]
pub fn write_with_length<T>(
    value: &Value,
    out: &mut Vec<u8>,
    write: impl FnOnce(&mut Vec<u8>) -> T,
) -> Option<T> {
    let header = out.len();
    out.put_i32(-1);
    value.non_null()?;
    let start = out.len();
    let result = write(out);
    let length = (out.len() - start) as u32;
    out[header..start].copy_from_slice(&length.to_be_bytes());
    Some(result)
}

impl fmt::Display for Type {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let brackets = if self.is_array() { "[]" } else { "" };
        write!(f, "{}{brackets}", self.scalar().declaration().sql_name)
    }
}
