//! The stored bytes, and the errors of values.

use std::{
    cmp::Reverse,
    collections::BTreeMap,
    error::Error as _,
    net::IpAddr,
    time::{Duration, SystemTime},
};

use super::*;
use crate::{SerdeFormat, StableName, Value};

#[test]
fn rows_schema_and_entries_have_fixed_bytes() -> Outcome {
    let db = database();
    indexed_users(&db)?.put(7, &user("ann", 9))?;
    let schema = concat!(
        "\x01u16\0\x01Json<User>\0\x01\0\x01",
        "age\0\x01u8\0\x01\0\x01",
        "email\0\x01String\0\x01\x01\x01",
    );
    let expected = [
        ("users\0\x01\0\x07", r#"{"email":"ann","age":9}"#),
        ("users\0\x02", schema),
        ("users\0\x03age\0\x01\x09\0\x07", "\0\x07"),
        ("users\0\x03email\0\x01ann\0\x01", "\0\x07"),
    ];
    let stored = db.run(|tx| tx.scan(..).all())?;
    assert_eq!(stored, expected.map(|(key, value)| (key.into(), value.into())));
    Ok(())
}

#[test]
fn types_have_fixed_bytes_and_names() {
    assert_eq!((true, Some('a')).to_bytes(), "\0\0\0\x01\x01\x01\0\0\0a");
    assert_eq!(Duration::new(1, 2).to_bytes(), "\0\0\0\0\0\0\0\x01\0\0\0\x02");
    let time = SystemTime::UNIX_EPOCH - Duration::from_nanos(1);
    assert_eq!(time.to_bytes(), [&[0x7f][..], &[0xff; 15]].concat());
    assert_eq!(IpAddr::from([1, 2, 3, 4]).to_bytes(), [&[0; 13][..], &[1, 2, 3, 4]].concat());
    assert_eq!(
        <(Vec<u8>, [u8; 4], Reverse<SystemTime>, Option<()>, serde_json::Value)>::stable_name(),
        "(Bytes, [u8; 4], Reverse<SystemTime>, Option<()>, Json<Value>)"
    );
}

#[test]
fn serde_error_names_key_and_cause() -> Outcome {
    let db = database();
    let users: Blocking<(String, u8), User> = Table::open(&db, "users")?;
    db.put(users.key(("a\n", 7)), r#"{"email":"ann"}"#)?;
    let message = r#"the row ("a\n", 7) of the table "users" is invalid: missing field `age`"#;
    assert_refused(users.get(("a\n", 7)), message);
    assert_refused(db.run(|tx| users.get_in(tx, ("a\n", 7))), message);
    assert_refused(users.rows(..).all(), message);
    assert!(users.rows(..).all().unwrap_err().source().unwrap().is::<serde_json::Error>());
    Ok(())
}

#[test]
fn value_that_json_cannot_hold_is_refused() -> Outcome {
    #[derive(Serialize, Deserialize)]
    struct Odd(f64, BTreeMap<(u8, u8), u8>);
    impl SerdeValue for Odd {
        const NAME: &str = "Odd";
    }
    let table: Blocking<u8, (u8, Option<Odd>)> = Table::open(&database(), "odd")?;
    assert_refused(table.put(1, &(0, Some(Odd(f64::NAN, [].into())))), "can't be read back");
    assert_refused(table.put(1, &(0, Some(Odd(0.0, [((1, 2), 3)].into())))), "must be a string");
    assert!(table.rows(..).all()?.is_empty());
    Ok(())
}

#[test]
fn postcard_value_must_use_all_bytes() -> Outcome {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Point(u32, u32);
    impl SerdeValue for Point {
        const NAME: &str = "Point";
        const FORMAT: SerdeFormat = SerdeFormat::Postcard;
    }
    assert_eq!(Point::stable_name(), "Postcard<Point>");
    assert_eq!(Point(3, 4).to_bytes(), "\x03\x04");
    let db = database();
    let points: Blocking<u8, Point> = Table::open(&db, "points")?;
    points.put(1, &Point(3, 4))?;
    assert_eq!(points.get(1)?, Some(Point(3, 4)));
    db.put(points.key(1), [3, 4, 5, 6])?;
    assert_refused(points.get(1), "2 bytes follow the value");
    Ok(())
}
