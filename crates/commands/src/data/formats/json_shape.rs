//! The kinds of JSON that have rows. The first object of an input decides its kind.

use base64::{Engine, prelude::BASE64_STANDARD};

use super::{
    object::{Object, text_of},
    options::{InputOptions, is_name},
    record::excerpt,
};

pub(super) const ETCD_WARNING: &str = "this is an export of etcd. Its keys lose their leases";

const CONSUL_FIELDS: [&str; 9] = [
    "key",
    "flags",
    "value",
    "namespace",
    "partition",
    "session",
    "LockIndex",
    "CreateIndex",
    "ModifyIndex",
];

pub(super) type Pair = [Vec<u8>; 2];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Shape {
    /// Each object has a key and a value.
    Pairs,
    /// Each object is a value.
    Documents,
    /// Each field of the only object is a row.
    Map,
    /// The output of `etcdctl get -w json`, after another program has reordered its fields.
    Etcd,
    /// The output of `consul kv export`.
    Consul,
}

impl Shape {
    pub(super) fn of(first: &Object, is_in_array: bool, options: &InputOptions) -> Self {
        let is_of_consul = |name| CONSUL_FIELDS.iter().any(|it| is_name(name, it));
        let field = |name| first.field(name).ok().flatten().unwrap_or_default();
        if options.takes_whole_rows(first.has("value")) {
            Self::Documents
        } else if !options.takes_usual_pairs() {
            Self::Pairs
        } else if is_in_array
            && field("flags").parse::<u64>().is_ok()
            && first.0.iter().all(|it| is_of_consul(&it.0))
        {
            Self::Consul
        } else if is_in_array || first.has("key") || first.has("value") {
            Self::Pairs
        } else if field("header").contains("\"cluster_id\"") {
            Self::Etcd
        } else {
            Self::Map
        }
    }

    /// Returns the warning about a kind that was guessed.
    pub(super) fn warning(self) -> Option<&'static str> {
        match self {
            Self::Pairs | Self::Documents => None,
            Self::Map => Some("each field becomes a key. For one document, use --key-column"),
            Self::Etcd => Some(ETCD_WARNING),
            Self::Consul => Some("this is an export of Consul. Its keys lose their flags"),
        }
    }
}

/// The row of an SQL table has no key here.
pub(super) fn document(object: &Object, options: &InputOptions) -> Result<Pair, String> {
    let key = if options.table.is_some() {
        String::new()
    } else {
        object.text(options.names()[0], "--key-column")?
    };
    Ok([key.into(), object.to_line().into()])
}

pub(super) fn of_map(object: Object) -> Result<Vec<Pair>, String> {
    let pairs = object.0.into_iter().map(|(name, json)| match text_of(json.get())? {
        Some(value) => Ok([name.into(), value.into()]),
        None => Err(format!("the field {} is null: give a text, or drop it", excerpt(&name))),
    });
    pairs.collect()
}

pub(super) fn of_consul(object: &Object) -> Result<Pair, String> {
    let advice = |cause| format!("{cause}. To store it as it is, use --value-column value");
    Ok([object.text("key", "--key-column")?.into(), decoded(object, "value").map_err(advice)?])
}

/// Both programs leave out an empty value.
pub(super) fn decoded(object: &Object, name: &str) -> Result<Vec<u8>, String> {
    let text = text_of(object.field(name)?.unwrap_or("null"))?.unwrap_or_default();
    BASE64_STANDARD
        .decode(&text)
        .map_err(|_| format!("the {name} {} is not base64", excerpt(&text)))
}
