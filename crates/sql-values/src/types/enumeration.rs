//! The enums of users. A value holds the rank of its label, by which it is ordered, and the label.

use super::{
    context::Context,
    data_type::Type,
    declaration::{Category, Declaration, Layout, Storage, TextDependency, routines},
    string::parse_binary_as_text,
    value::Value,
};
use crate::error::Result;

pub(super) static ENUM: Declaration = Declaration {
    name: "enum",
    sql_name: "enum",
    category: Category::Enum,
    layout: Layout::fixed(4, 'i'),
    routines: routines![3506 enum_in, 3507 enum_out, 3532 enum_recv, 3533 enum_send],
    text_dependency: TextDependency::Session,
    parse_text,
    parse_binary: parse_binary_as_text,
    storage: Storage::Rank,
    ..Declaration::USUAL
};

fn parse_text(label: &str, ty: Type, context: &dyn Context) -> Result<Value> {
    context.enum_value(ty.oid(), label)
}
