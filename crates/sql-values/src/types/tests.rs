use std::{
    hash::{BuildHasher, RandomState},
    rc::Rc,
};

use super::*;
use crate::{
    error::Code,
    rows::{
        Composite, Direction, Stored, is_kept_by_key, read_column, read_key, write_column,
        write_key,
    },
};

const CONTEXT: &WithoutCatalog = &WithoutCatalog::DEFAULT;

/// The texts of some values of each type that a column can have, in ascending order.
const SAMPLES: &[(Type, &[&str])] = &[
    (Type::Bool, &["f", "t"]),
    (Type::Bytea, &["\\x", "\\x00", "\\x0001", "\\x01", "\\xff"]),
    (Type::Char, &["", "A", "a"]),
    (Type::Name, &["", "a", "é"]),
    (Type::Int2, &["-32768", "0", "32767"]),
    (Type::Int4, &["-2147483648", "-1", "192", "2147483647"]),
    (Type::Int8, &["-9223372036854775808", "0", "9223372036854775807"]),
    (Type::Oid, &["0", "4294967295"]),
    (Type::Text, &["", "\x01", "a", "a ", "é"]),
    (Type::Varchar, &["", "a"]),
    (Type::Bpchar, &["", "a  ", "a!"]),
    (Type::Float4, &["-Infinity", "-1.5", "0", "1e-05", "1e+06", "Infinity", "NaN"]),
    (Type::Float8, &["-1e+300", "-0", "0.0001", "100000000000000", "1e+15", "NaN"]),
    (Type::Numeric, &["-100", "-99.90", "-0.01", "0.000", "0.00001", "10000", "10000.5"]),
    (Type::Numeric, &["-Infinity", "-1", "0", "1", "Infinity", "NaN"]),
    (Type::Citext, &["", "a", "Ab", "b", "É"]),
    (Type::Varbit, &["", "0", "000000000", "01", "1", "10", "100000001", "11"]),
    (Type::Inet, &["0.0.0.0/0", "10.200.0.1/8", "10.0.0.0/9", "10.0.0.1", "::", "::1.2.3.4/127"]),
    (Type::Cidr, &["10.0.0.0/8", "10.1.0.0/16", "10.1.0.0/32", "2001:db8::/32"]),
    (Type::Timetz, &["00:00:00+15:59", "01:00:00+01", "00:00:00+00", "24:00:00-15:59:59"]),
    (Type::TEXT_ARRAY, &["{a,b}", "[2:3]={a,b}", "{{a,b}}", "{{a},{b}}", "{a,b,c}", "{{a,NULL}}"]),
    (Type::Date, &["-infinity", "0001-01-01 BC", "2000-01-01", "5874897-12-31", "infinity"]),
    (Type::Time, &["00:00:00", "04:05:06.789", "24:00:00"]),
    (Type::Timestamp, &["-infinity", "1999-12-31 23:59:59.999999", "infinity"]),
    (Type::Timestamptz, &["1970-01-01 00:00:00+00", "2020-02-29 12:00:00+00"]),
    (Type::Interval, &["-1 years", "00:00:00", "29 days", "1 mon", "1 mon 00:00:00.000001"]),
    (Type::Uuid, &["00000000-0000-0000-0000-000000000001", "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"]),
    (Type::Jsonb, &["[]", "null", "\"a\"", "1.0", "true", "[1]", "{\"b\": 1, \"aa\": []}"]),
    (Type::TEXT_ARRAY, &["{}", "{\"\"}", "{\"NULL\"}", "{a,\"b \\\"\"}", "{a,NULL}", "{NULL}"]),
];

fn samples() -> impl Iterator<Item = (Type, Vec<Value>)> {
    SAMPLES.iter().map(|(ty, texts)| {
        (*ty, texts.iter().map(|text| ty.parse_text(text, CONTEXT).unwrap()).collect())
    })
}

fn key(value: &Value, direction: Direction) -> Vec<u8> {
    let mut key = Vec::new();
    write_key(value, direction, &mut key);
    key
}

struct NoEnums;

impl Stored for NoEnums {
    fn enum_value(&self, _: Oid, _: u32) -> Option<Value> {
        None
    }

    fn composite(&self, _: Oid) -> Option<&Composite> {
        None
    }
}

#[test]
fn text_is_shown_as_it_was_read() {
    for (ty, texts) in SAMPLES {
        for text in *texts {
            let value = ty.parse_text(text, CONTEXT).unwrap();
            assert_eq!(ty.format_text(&value, &Style::DEFAULT).unwrap(), *text);
        }
    }
}

#[test]
fn binary_and_stored_values_are_read_back() {
    for (ty, values) in samples() {
        for value in values {
            let (mut binary, mut stored) = (Vec::new(), Vec::new());
            ty.write_binary(&value, &mut binary);
            assert!(ty.parse_binary(&binary, CONTEXT).unwrap().is_identical(&value), "{value:?}");
            write_column(&value, ty, &NoEnums, &mut stored);
            let mut rest = &stored[..];
            assert!(read_column(&mut rest, ty, true, &NoEnums).unwrap().is_identical(&value));
            assert!(rest.is_empty());
            if is_kept_by_key(ty) {
                let key = key(&value, Direction::default());
                assert!(read_key(&mut &key[..], ty).unwrap().is_identical(&value));
            }
        }
    }
}

#[test]
fn cut_binary_values_never_panic() {
    for (ty, values) in samples() {
        for value in values {
            let mut binary = Vec::new();
            ty.write_binary(&value, &mut binary);
            for end in 0..binary.len() {
                let cut = ty.parse_binary(&binary[..end], CONTEXT);
                assert!(!cut.is_ok_and(|cut| cut.is_identical(&value)), "{value:?}");
            }
        }
    }
}

#[test]
fn keys_have_the_order_of_values() {
    let descending = Direction { is_descending: true, has_nulls_first: true };
    for (ty, mut values) in samples() {
        values.push(Value::Null);
        for pair in values.windows(2) {
            let [lower, higher] = pair else { unreachable!() };
            assert!(lower < higher, "{ty}: {pair:?}");
            let keys = [lower, higher].map(|value| key(value, Direction::default()));
            assert!(keys[0] < keys[1] && !keys[1].starts_with(&keys[0]), "{ty}: {pair:?}");
            assert!(key(lower, descending) > key(higher, descending), "{ty}: {pair:?}");
        }
    }
}

#[test]
fn equal_values_have_one_key_and_one_hash() {
    let hasher = RandomState::new();
    for (ty, one, other) in [
        (Type::Numeric, "1.0", "1.000"),
        (Type::Float8, "0", "-0"),
        (Type::Bpchar, "a", "a  "),
        (Type::Interval, "1 mon", "30 days"),
        (Type::Jsonb, "[1]", "[1.00]"),
    ] {
        let [one, other] = [one, other].map(|text| ty.parse_text(text, CONTEXT).unwrap());
        assert!(one == other && !one.is_identical(&other), "{ty}");
        assert_eq!(key(&one, Direction::default()), key(&other, Direction::default()));
        assert_eq!(hasher.hash_one(&one), hasher.hash_one(&other));
    }
}

#[test]
fn each_builtin_type_is_found_by_its_name_and_its_oid() {
    for ty in Type::builtins() {
        assert_eq!((Type::named(&ty.name()), Type::builtin(ty.oid())), (Some(ty), Some(ty)));
    }
}

#[test]
fn no_cast_of_a_sample_panics_or_leaves_its_type() {
    for (from, values) in samples() {
        for to in Type::builtins().filter(|to| coercion(from, *to).is_some()) {
            for converted in values.iter().filter_map(|value| cast(value, from, to, CONTEXT).ok()) {
                // The accessors of another representation would panic.
                to.format_text(&converted, &Style::DEFAULT).unwrap();
            }
        }
    }
}

fn record_of(value: Value, ty: Type) -> crate::error::Result<Value> {
    let fields = Rc::new([Field {
        name: "f1".into(),
        ty,
        modifier: Modifier::NONE,
        domain_oid: None,
        collation: crate::collation::Collation::DEFAULT,
    }]);
    Record::new(fields, vec![value]).map(Value::from)
}

#[test]
fn records_of_different_types_have_an_order() {
    let number = record_of(1.into(), Type::Int4).unwrap();
    let text = record_of("1".into(), Type::Text).unwrap();
    assert!(number < text);
    assert!(key(&number, Direction::default()) < key(&text, Direction::default()));
}

#[test]
fn nested_records_are_bounded_in_depth_and_in_their_text() {
    let mut record = record_of("\"".into(), Type::Text).unwrap();
    let error = loop {
        match record_of(record.clone(), Type::Record) {
            Ok(outer) => record = outer,
            Err(error) => break error,
        }
    };
    assert_eq!(error.code, Code::TooComplex);
    let error = Type::Record.format_text(&record, &Style::DEFAULT).unwrap_err();
    assert_eq!(error.code, Code::LimitExceeded);
}
