use palisade_sql_values::{
    error::Code,
    rows::Direction,
    types::{Element, Modifier, Type},
};

use super::{Format, NewFeature, decode, tagged::Tagged};
use crate::{
    catalog::{
        Body, Buckets, Check, Column, Definition, ForeignKey, Index, IndexKey, IndexKind, Item,
        KeyValue, Mention, NamedObject, NamedPart, Object, PartId, Sequence,
    },
    syntax::ast::{Deferral, Identity, Name, ReferenceOptions, ReferentialAction},
};

fn definition() -> Definition {
    let name = Name { database: Some("d".into()), schema: Some(String::new()), .."t".into() };
    Definition {
        text: "a < 9".into(),
        relations: vec![NamedObject { name, id: 20_000 }],
        parts: vec![NamedPart { id: PartId { object: 20_000, position: 0 }, name: "a".into() }],
        mentions: vec![Mention { bytes: 0..1, id: 20_000, known_as: Some("t".into()) }],
        zone: "UTC".into(),
        created_us: -1,
        ..Definition::default()
    }
}

/// Returns a table in which no field of release 4 has its empty value.
fn table() -> Object {
    let column = Column {
        collation: Some(palisade_sql_values::collation::Collation::C),
        default: Some(definition()),
        identity: Some(Identity::ByDefault),
        is_generated: true,
        is_dropped: true,
        missing: [0, 255].into(),
        ..Column::new("a", Type::TEXT_ARRAY, Modifier(128))
    };
    let expression = IndexKey {
        value: KeyValue::Expression { definition: definition(), name: "e".into(), ty: Type::Int4 },
        direction: Direction { is_descending: true, has_nulls_first: true },
        operator_class: Some("text_pattern_ops".into()),
        collation: None,
    };
    let index = Index {
        id: 20_001,
        name: "i".into(),
        kind: IndexKind::UniqueConstraint,
        number: 2,
        keys: vec![IndexKey::of_column(0), expression],
        predicate: Some(definition()),
        is_valid: true,
        included: Vec::new(),
        has_equal_nulls: false,
        storage: Vec::new(),
        buckets: None,
        deferral: Deferral::NotDeferrable,
    };
    let foreign_key = ForeignKey {
        id: 20_003,
        name: "f".into(),
        columns: vec![0, 1],
        parent: 20_000,
        parent_columns: vec![1, 0],
        parent_index: 20_001,
        options: ReferenceOptions {
            is_full_match: true,
            on_update: ReferentialAction::Cascade,
            on_delete: ReferentialAction::SetDefault,
            deferral: Deferral::InitiallyDeferred,
        },
        is_valid: true,
    };
    let items =
        [Item::Object(20_000), Item::Constraint(0), Item::Column(20_000, 0), Item::Default(1, 2)];
    Object {
        version: u64::MAX,
        columns: vec![column, Column::new("b", Type::Enum(20_004), Modifier::NONE)],
        indexes: vec![index],
        checks: vec![Check {
            id: 20_002,
            name: "c".into(),
            condition: definition(),
            is_valid: true,
        }],
        foreign_keys: vec![foreign_key],
        comments: items.map(|item| (item, "é".to_owned())).into(),
        ..Object::new(20_000, 2200, "t", Body::Table)
    }
}

fn objects() -> Vec<Object> {
    let sequence = Sequence {
        ty: Type::Int8,
        start: 1,
        increment: -128,
        min: i64::MIN,
        max: i64::MAX,
        cache: 127,
        cycles: true,
        owner: Some(PartId { object: 20_000, position: 0 }),
        counter: 20_005,
        first: i128::from(i64::MAX) + 1,
        is_called: true,
    };
    let bodies = [
        Body::Schema,
        Body::View(definition()),
        Body::Sequence(sequence),
        Body::Enum([(0, String::new()), (u32::MAX, "last".into())].into()),
    ];
    bodies.map(|body| Object::new(20_004, 0, "o", body)).into_iter().chain([table()]).collect()
}

fn with_new_features() -> Object {
    let mut table = table();
    (table.indexes[0].included, table.indexes[0].has_equal_nulls) = (vec![0, 1], true);
    table.columns[1].ty = Type::Array(Element::Enum(20_004));
    table.columns[0].ty = Type::Composite(20_006);
    table
}

#[test]
fn both_formats_keep_each_field() {
    for object in objects() {
        for format in [Format::Release4, Format::Tagged] {
            let bytes = format.encode(&object).unwrap();
            assert_eq!(
                (Format::of(&bytes).unwrap(), decode(&bytes).unwrap()),
                (format, object.clone())
            );
        }
    }
}

/// `tagged.txt` never changes: a later field must leave these descriptors as they are.
#[test]
fn tagged_descriptors_keep_their_bytes() {
    let line = |object: Object| hex::encode(Format::Tagged.encode(&object).unwrap()) + "\n";
    let lines: String = objects().into_iter().chain([with_new_features()]).map(line).collect();
    assert!(lines == include_str!("tagged.txt"), "{lines}");
}

#[test]
fn format_of_release_4_names_each_feature_that_it_lacks() {
    let lacked = |change: fn(&mut Object)| {
        let mut table = table();
        change(&mut table);
        assert_eq!(decode(&Format::Tagged.encode(&table).unwrap()).unwrap(), table);
        let NewFeature(feature) = Format::Release4.encode(&table).unwrap_err();
        feature
    };
    assert_eq!(lacked(|table| table.indexes[0].included = vec![0]), "INCLUDE");
    assert_eq!(lacked(|table| table.indexes[0].has_equal_nulls = true), "NULLS NOT DISTINCT");
    assert_eq!(lacked(|table| table.buckets = Buckets::new(256)), "sharding by hash");
    assert_eq!(lacked(|table| table.indexes[0].buckets = Buckets::new(2)), "sharding by hash");
    assert_eq!(lacked(|table| table.columns[0].ty = Type::Composite(20_006)), "a composite type");
    assert_eq!(
        lacked(|table| table.columns[0].ty = Type::Array(Element::Enum(20_004))),
        "an array of an enum"
    );
}

#[test]
fn field_or_format_of_a_later_release_is_refused_as_such() {
    let mut bytes = Format::Tagged.encode(&table()).unwrap().to_vec();
    super::tagged::write_field(99, &true, &mut bytes);
    assert_eq!(decode(&bytes).unwrap_err().code, Code::NotSupported);
    assert_eq!(decode(&[4]).unwrap_err().code, Code::NotSupported);
}

#[test]
fn damaged_bytes_never_panic() {
    for format in [Format::Release4, Format::Tagged] {
        let bytes = format.encode(&table()).unwrap();
        for position in 0..bytes.len() {
            assert_ne!(decode(&bytes[..position]).ok(), Some(table()));
            for byte in [0, 1, 0x20, 0x7f, 0xe8, 0xff] {
                let mut damaged = bytes.to_vec();
                damaged[position] = byte;
                _ = decode(&damaged);
            }
        }
    }
}

#[test]
fn numbers_have_as_few_bytes_as_their_sign_needs() {
    for (number, expected) in
        [(0, &[][..]), (127, &[0x7f]), (128, &[0, 0x80]), (-1, &[0xff]), (-129, &[0xff, 0x7f])]
    {
        let mut bytes = Vec::new();
        i128::write(&number, &mut bytes);
        assert_eq!((&bytes[..], i128::read(&bytes)), (expected, Ok(number)));
    }
    for number in [i128::MIN, i128::MAX] {
        let mut bytes = Vec::new();
        number.write(&mut bytes);
        assert_eq!(i128::read(&bytes), Ok(number));
    }
}
