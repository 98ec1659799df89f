//! All that the meaning of a value depends on, beyond its type.

use std::{any::Any, borrow::Cow, rc::Rc};

use super::{
    data_type::{Oid, Type},
    style::{ByteaOutput, ExtraFloatDigits},
    value::{Field, Value},
};
use crate::{
    error::{Result, unsupported},
    time::{DateStyle, IntervalStyle, Zone},
};

/// The settings of a session that change the text of values. Binary formats ignore them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Style {
    /// The setting `TimeZone`.
    pub zone: Zone,
    /// The setting `DateStyle`.
    pub dates: DateStyle,
    /// The setting `IntervalStyle`.
    pub intervals: IntervalStyle,
    /// The setting `bytea_output`.
    pub bytea: ByteaOutput,
    /// The setting `extra_float_digits`.
    pub float_digits: ExtraFloatDigits,
}

static DEFAULT_STYLE: Style = Style::DEFAULT;

impl Style {
    /// The settings of a new session.
    pub const DEFAULT: Self = Self {
        zone: Zone::UTC,
        dates: DateStyle::DEFAULT,
        intervals: IntervalStyle::Postgres,
        bytea: ByteaOutput::Hex,
        float_digits: ExtraFloatDigits::DEFAULT,
    };

    /// Returns true if only its zone may differ from the default. Then each text is read as the
    /// value from which it was written, also in another style.
    #[inline]
    pub fn has_default_formats(&self) -> bool {
        let Self { zone: _, dates, intervals, bytea, float_digits } = *self;
        let default = &DEFAULT_STYLE;
        (dates, intervals, bytea, float_digits)
            == (default.dates, default.intervals, default.bytea, default.float_digits)
    }

    /// Returns true if the text of a type, or of its parts, may differ from that by the defaults.
    pub fn changes_text_of(&self, ty: Type) -> bool {
        let default = &DEFAULT_STYLE;
        match ty.scalar() {
            Type::Date | Type::Timestamp | Type::Timestamptz => self.dates != default.dates,
            Type::Interval => self.intervals != default.intervals,
            Type::Bytea => self.bytea != default.bytea,
            Type::Float4 | Type::Float8 => self.float_digits != default.float_digits,
            other => other.is_row() && !self.has_default_formats(),
        }
    }

    /// Returns its zone with the default formats.
    #[inline]
    pub fn with_default_formats(&self) -> Cow<'_, Self> {
        if self.has_default_formats() {
            return Cow::Borrowed(self);
        }
        Cow::Owned(Self { zone: self.zone.clone(), ..Self::DEFAULT })
    }
}

/// The session and the catalog in which a value is read or computed.
///
/// It is [`Any`], so that the crate which implements it can declare functions over its own type.
pub trait Context: Any {
    /// Returns the settings.
    fn style(&self) -> &Style;

    /// Returns the beginning of the transaction, as a timestamp.
    fn now_us(&self) -> i64;

    /// Returns the value of an enum with a label, or `22P02`.
    fn enum_value(&self, id: Oid, label: &str) -> Result<Value>;

    /// Returns the fields of a composite type.
    fn fields(&self, id: Oid) -> Result<Rc<[Field]>>;

    /// Returns the object that a name stands for in a type such as `regclass`.
    fn object_id(&self, alias: Type, name: &str) -> Result<Oid>;

    /// Returns the name of such an object, if it exists.
    fn object_name(&self, alias: Type, id: Oid) -> Result<Option<String>>;
}

/// A context for the types that need no catalog. The others fail with `0A000`.
#[derive(Clone, Debug)]
pub struct WithoutCatalog {
    /// See [`Context::style`].
    pub style: Style,
    /// See [`Context::now_us`].
    pub now_us: i64,
}

impl WithoutCatalog {
    /// For values that depend on no session either, such as those of stored rows.
    pub const DEFAULT: Self = Self { style: Style::DEFAULT, now_us: 0 };
}

impl Context for WithoutCatalog {
    fn style(&self) -> &Style {
        &self.style
    }

    fn now_us(&self) -> i64 {
        self.now_us
    }

    fn enum_value(&self, _: Oid, _: &str) -> Result<Value> {
        unsupported("an enum in this place")
    }

    fn fields(&self, _: Oid) -> Result<Rc<[Field]>> {
        unsupported("a composite type in this place")
    }

    fn object_id(&self, alias: Type, _: &str) -> Result<Oid> {
        unsupported(format_args!("the type {alias} in this place"))
    }

    fn object_name(&self, alias: Type, _: Oid) -> Result<Option<String>> {
        unsupported(format_args!("the type {alias} in this place"))
    }
}
