//! Shows the rows of a typed table as JSON, by the names of the types in its schema.
//!
//! Only its program can decode its own types and postcard. Such a value is shown as escaped bytes.

use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    time::{Duration, SystemTime},
};

use palisade::{Bytes, Key, KeyFor, Row, Snapshot, Value};
use serde_json::value::RawValue;

use crate::{Failure, escape::escape, failed, output::json_line};

/// Bounds the nesting of the types that are decoded.
const MAX_TYPE_BYTES: usize = 1024;

pub(super) struct TypedTable {
    /// The beginning of the keys of its rows.
    pub(super) prefix: Vec<u8>,
    key_type: String,
    value_type: String,
}

impl TypedTable {
    pub(super) async fn open(snapshot: &Snapshot, name: &str) -> Result<Self, Failure> {
        let mut prefix = Vec::new();
        KeyFor::<String>::encode(name, &mut prefix);
        let schema = snapshot.get([&prefix[..prefix.len() - 1], &[2]].concat()).await?;
        match schema.and_then(|it| <(u8, String, String)>::decode(&mut &it.value[..])) {
            Some((1 | 2, key_type, value_type))
                if key_type.len() + value_type.len() <= MAX_TYPE_BYTES =>
            {
                Ok(Self { prefix, key_type, value_type })
            }
            _ => {
                Err(failed(format!("no program has recorded a table {name:?} with `Table::open`")))
            }
        }
    }

    /// Returns the key and the value.
    pub(super) fn decode(&self, row: &Row) -> [String; 2] {
        let stored = &row.key[self.prefix.len()..];
        let mut rest = stored;
        let key = key(&self.key_type, &mut rest).filter(|_| rest.is_empty());
        [key.unwrap_or_else(|| escaped(stored)), value(&self.value_type, &row.value)]
    }
}

/// Returns from the function if a type is a simple one.
macro_rules! simple {
    ($name:expr, $decode:ident($bytes:expr)) => {
        simple!($name, $decode($bytes), u8 u16 u32 u64 u128 i8 i16 i32 i64 i128 f32 f64 bool char
            String IpAddr Ipv4Addr Ipv6Addr)
    };
    ($name:expr, $decode:ident($bytes:expr), $($type:ident)*) => {
        match $name {
            $(stringify!($type) => return Some(json_line(&$type::$decode($bytes)?)),)*
            "Bytes" => return Some(escaped(&Bytes::$decode($bytes)?)),
            "Duration" => return Some(format!("\"{:?}\"", Duration::$decode($bytes)?)),
            "SystemTime" => {
                let time = jiff::Timestamp::try_from(SystemTime::$decode($bytes)?).ok()?;
                return Some(format!("\"{time}\""));
            }
            _ => {}
        }
    };
}

fn key(name: &str, rest: &mut &[u8]) -> Option<String> {
    simple!(name, decode(rest));
    if let Some(inner) = between(name, "Option<", '>') {
        if bool::decode(rest)? { key(inner, rest) } else { Some("null".to_owned()) }
    } else if let Some(inner) = between(name, "Reverse<", '>') {
        let flipped = Vec::from_iter(rest.iter().map(|byte| !byte));
        let mut left = &flipped[..];
        key(inner, &mut left).inspect(|_| *rest = &rest[flipped.len() - left.len()..])
    } else if let Some(length) = between(name, "[u8; ", ']') {
        rest.split_off(..length.parse().ok()?).map(escaped)
    } else {
        let parts: Option<Vec<_>> = parts(name)?.into_iter().map(|it| key(it, rest)).collect();
        Some(format!("[{}]", parts?.join(",")))
    }
}

fn value(name: &str, bytes: &Bytes) -> String {
    known_value(name, bytes.clone()).unwrap_or_else(|| escaped(bytes))
}

fn known_value(name: &str, mut bytes: Bytes) -> Option<String> {
    simple!(name, from_bytes(bytes));
    if name.starts_with("Json<") {
        let json: &RawValue = serde_json::from_slice(&bytes).ok()?;
        (!json.get().contains(['\n', '\r', '\t'])).then(|| json_line(&json))
    } else if let Some(inner) = between(name, "Option<", '>') {
        Some(Option::<Bytes>::from_bytes(bytes)?.map_or("null".to_owned(), |it| value(inner, &it)))
    } else {
        let (mut names, mut values) = (parts(name)?, Vec::new());
        let last = names.pop();
        for name in names {
            let part: Bytes;
            (part, bytes) = Value::from_bytes(bytes)?;
            values.push(value(name, &part));
        }
        values.extend(last.map(|name| value(name, &bytes)));
        Some(format!("[{}]", values.join(",")))
    }
}

fn escaped(bytes: &[u8]) -> String {
    json_line(&escape(bytes))
}

fn between<'a>(name: &'a str, before: &str, after: char) -> Option<&'a str> {
    name.strip_prefix(before)?.strip_suffix(after)
}

/// Returns the types in a tuple.
fn parts(name: &str) -> Option<Vec<&str>> {
    let mut depth = 0;
    let parts = between(name, "(", ')')?.split_terminator(|it| {
        depth += i32::from("(<".contains(it)) - i32::from(")>".contains(it));
        it == ',' && depth == 0
    });
    Some(parts.map(str::trim).collect())
}

#[cfg(test)]
mod tests {
    use std::cmp::Reverse;

    use palisade::Table;

    use super::*;

    #[tokio::test]
    async fn rows_of_the_library_are_readable() {
        type Id = (Reverse<(i32, String)>, Option<[u8; 2]>, SystemTime);
        type Content = (u128, Option<serde_json::Value>, (), (f64, Vec<u8>));
        let client = palisade::open("mem:").await.unwrap();
        let table = Table::<Id, Content>::open(&client, "t").await.unwrap();
        let id = (Reverse((-7, "Zoë".to_owned())), Some(*b"ab"), SystemTime::UNIX_EPOCH);
        let content = (1 << 64, Some(serde_json::json!({ "a": 1 })), (), (1.5, vec![255]));
        table.put(id, &content).await.unwrap();
        let typed = TypedTable::open(&client.snapshot(), "t").await.unwrap();
        let [key, value] = typed.decode(&client.scan_prefix(&typed.prefix).all().await.unwrap()[0]);
        assert_eq!(key, r#"[[-7,"Zoë"],"ab","1970-01-01T00:00:00Z"]"#);
        assert_eq!(value, r#"[18446744073709551616,{"a":1},[],[1.5,"\\xff"]]"#);
    }
}
