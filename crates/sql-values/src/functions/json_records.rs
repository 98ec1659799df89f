//! The functions that turn a JSON object into a row. A member sets the field of its name.

use std::rc::Rc;

use super::{call::Call, declaration::Function};
use crate::{
    error::{Code, Result, unsupported},
    functions,
    json::{self, Json},
    limits::{check_size, check_work},
    types::{Coercion, Context, Field, Record, Type, Value, fit},
    work,
};

pub(super) const FUNCTIONS: &[Function] = functions! { |call|
    Stable CalledOnNull {
        3960 json_populate_record(
            base: AnyElement, from_json: Json, use_json_as_text: Bool = "false",
        ) -> AnyElement, named()
            => populate(call, base, from_json)?;
        3209 jsonb_populate_record(base: AnyElement, from_json: Jsonb) -> AnyElement
            => populate(call, base, from_json)?;
    }
    Stable SetCalledOnNull {
        3961 json_populate_recordset(
            base: AnyElement, from_json: Json, use_json_as_text: Bool = "false",
        ) -> AnyElement, named()
            => populate_each(call, base, from_json)?;
        3475 jsonb_populate_recordset(base: AnyElement, from_json: Jsonb) -> AnyElement
            => populate_each(call, base, from_json)?;
    }
};

fn populate(call: &Call<'_>, base: Option<&Value>, json: Option<&str>) -> Result<Value> {
    let reader = Reader { context: call.context };
    let fields = reader.fields(call.result, base)?;
    match json {
        Some(json) => reader.record(fields, base, json, 0),
        None => Ok(base.into()),
    }
}

/// Returns a row for each object of an array.
fn populate_each(call: &Call<'_>, base: Option<&Value>, json: Option<&str>) -> Result<Vec<Value>> {
    let reader = Reader { context: call.context };
    let fields = reader.fields(call.result, base)?;
    let Json::Array(objects) = Json::open(json.unwrap_or("[]"))? else {
        fail!(InvalidParameter, "cannot fill rows from a JSON value that is no array")
    };
    let (mut rows, mut bytes) = (Vec::new(), 0);
    for object in objects {
        let row = rows.push_mut(reader.record(fields.clone(), base, object, 0)?);
        bytes += row.memory_bytes();
        check_size(bytes)?;
    }
    Ok(rows)
}

struct Reader<'a> {
    context: &'a dyn Context,
}

impl Reader<'_> {
    fn fields(&self, ty: Type, base: Option<&Value>) -> Result<Rc<[Field]>> {
        match (ty, base) {
            (Type::Composite(id), _) => self.context.fields(id),
            (Type::Record, Some(base)) => Ok(base.record().fields().into()),
            (Type::Record, None) => unsupported("filling a record of unknown type from JSON"),
            _ => fail!(DatatypeMismatch, "the first argument must be a row type"),
        }
    }

    /// A field without a member keeps the value that it has in `base`.
    fn record(
        &self,
        fields: Rc<[Field]>,
        base: Option<&Value>,
        json: &str,
        depth: usize,
    ) -> Result<Value> {
        json::check_depth(depth)?;
        check_work(json.len(), fields.len() / 8)?;
        let object @ Json::Object(_) = Json::open(json)? else {
            fail!(InvalidParameter, "cannot fill a row from a JSON value that is no object")
        };
        let (mut values, mut bytes) = (Vec::new(), 0);
        for (position, field) in fields.iter().enumerate() {
            work::spend(json.len() / 2)?;
            let old = base.and_then(|base| base.record().values().get(position)?.non_null());
            let value = match object.member(&field.name) {
                Some(member) => self.value(field, field.ty, old, member, depth + 1)?,
                None => old.into(),
            };
            bytes += value.memory_bytes();
            check_size(bytes)?;
            values.push(value);
        }
        Record::new(fields, values).map(Value::from)
    }

    /// Returns the value of a field, or of one of its elements. A string is the text of any type.
    fn value(
        &self,
        field: &Field,
        ty: Type,
        old: Option<&Value>,
        json: &str,
        depth: usize,
    ) -> Result<Value> {
        let value = match Json::open(json)? {
            Json::Null => Value::Null,
            _ if matches!(ty, Type::Json | Type::Jsonb) => ty.parse_text(json, self.context)?,
            Json::String(text) => ty.parse_text(&text, self.context)?,
            Json::Array(elements) if ty.is_array() => return self.array(field, &elements, depth),
            _ if ty.is_array() => fail!(InvalidText, "expected JSON array"),
            _ if ty.is_row() => self.record(self.fields(ty, old)?, old, json, depth)?,
            _ => ty.parse_text(json, self.context)?,
        };
        fit(value, ty, field.modifier, Coercion::Assignment)
    }

    fn array(&self, field: &Field, elements: &[&str], depth: usize) -> Result<Value> {
        json::check_depth(depth)?;
        let is_nested = elements.first().is_some_and(|first| first.starts_with('['));
        let mut bytes = 0;
        let element = |json: &&str| {
            let value = match Json::open(json)? {
                Json::Array(inner) if is_nested => self.array(field, &inner, depth + 1)?,
                _ if is_nested => fail!(InvalidText, "expected JSON array"),
                _ => self.value(field, field.ty.scalar(), None, json, depth)?,
            };
            bytes += value.memory_bytes();
            check_size(bytes).map(|()| value)
        };
        let array: Value = elements.iter().map(element).collect::<Result<_>>()?;
        if !is_nested {
            return Ok(array);
        }
        Value::stack(array.array()).map_err(|error| match error.code {
            Code::ArraySubscript => error!(InvalidText, "malformed JSON array: {error}"),
            _ => error,
        })
    }
}
