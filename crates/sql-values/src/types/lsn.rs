//! `pg_lsn`, a position in PostgreSQL's log. Monitoring queries name it. It is kept as its 8 bytes.

use std::borrow::Cow;

use bytes::Buf;

use super::{
    context::{Context, Style},
    data_type::Type,
    declaration::{Declaration, Layout, invalid_text, routines},
    value::Value,
};
use crate::error::Result;

pub(super) static LSN: Declaration = Declaration {
    oid: 3220,
    array_oid: 3221,
    name: "pg_lsn",
    sql_name: "pg_lsn",
    layout: Layout::fixed(8, 'd'),
    routines: routines![3229 pg_lsn_in, 3230 pg_lsn_out, 3238 pg_lsn_recv, 3239 pg_lsn_send],
    parse_text,
    format_text,
    parse_binary: |bytes, _, _| Ok(bytes.try_get_u64()?.to_be_bytes()[..].into()),
    write_binary: |value, _, out| out.extend_from_slice(value.bytes()),
    ..Declaration::USUAL
};

/// Reads two halves of up to eight hexadecimal digits, such as `16/B374D848`.
fn parse_text(text: &str, ty: Type, _: &dyn Context) -> Result<Value> {
    let half = |digits: &str| {
        let is_valid = digits.len() <= 8 && digits.bytes().all(|digit| digit.is_ascii_hexdigit());
        u32::from_str_radix(digits, 16).ok().filter(|_| is_valid).map(u32::to_be_bytes)
    };
    let halves = text.split_once('/').and_then(|(high, low)| Some([half(high)?, half(low)?]));
    halves.map(|halves| halves.as_flattened().into()).ok_or_else(|| invalid_text(text, ty))
}

fn format_text<'a>(value: &'a Value, _: Type, _: &Style) -> Result<Cow<'a, str>> {
    let mut bytes = value.bytes();
    Ok(format!("{:X}/{:X}", bytes.get_u32(), bytes.get_u32()).into())
}
