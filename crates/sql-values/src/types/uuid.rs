//! `uuid`, which is kept as its 16 bytes.

use std::borrow::Cow;

use bytes::Buf;

use super::{
    context::{Context, Style},
    data_type::Type,
    declaration::{Declaration, Layout, invalid_text, routines},
    value::Value,
};
use crate::error::Result;

pub(super) static UUID: Declaration = Declaration {
    oid: 2950,
    array_oid: 2951,
    name: "uuid",
    sql_name: "uuid",
    layout: Layout::fixed(16, 'c'),
    routines: routines![2952 uuid_in, 2953 uuid_out, 2961 uuid_recv, 2962 uuid_send],
    parse_text,
    format_text,
    parse_binary: |bytes, _, _| Ok(bytes.try_get_u128()?.to_be_bytes()[..].into()),
    write_binary: |value, _, out| out.extend_from_slice(value.bytes()),
    ..Declaration::USUAL
};

/// Braces may enclose the digits, and a hyphen may follow any four of them.
fn parse_text(text: &str, ty: Type, _: &dyn Context) -> Result<Value> {
    let digits = text.strip_prefix('{').and_then(|rest| rest.strip_suffix('}')).unwrap_or(text);
    let has_valid_groups = digits.split('-').all(|group| !group.is_empty() && group.len() % 4 == 0);
    match hex::decode(digits.replace('-', "")) {
        Ok(bytes) if has_valid_groups && bytes.len() == 16 => Ok(bytes.into()),
        _ => Err(invalid_text(text, ty)),
    }
}

fn format_text<'a>(value: &'a Value, _: Type, _: &Style) -> Result<Cow<'a, str>> {
    let groups = [0..4, 4..6, 6..8, 8..10, 10..16].map(|part| hex::encode(&value.bytes()[part]));
    Ok(groups.join("-").into())
}
