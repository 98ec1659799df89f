//! Compares runs with a plain model, and tries each limit.

use std::cmp::Ordering;

use bytes::{Bytes, BytesMut};
use fastrand::Rng;
use palisade_clock::Timestamp;

use super::*;
use crate::{
    ClusterVersion, Encode, MAX_PAGE_BYTES, Operation, Outcome, RangeId, ReadKind, Request,
    Response, ScanRequest, WireError, decode_exact,
};

const PREFIX: &[u8] = b"table";
const KEY_FORMATS: [Format; 2] = [Format::Bytes, Format::Integer];
const VALUE_FORMATS: [Format; 9] = {
    use Format::{Bytes, Integer, Numeric, Opaque, Padded};
    [Integer, Numeric, Opaque, Bytes, Padded, Integer, Numeric, Opaque, Integer]
};
const NUMBER_FIELDS: [Field; 5] =
    [Field::Key(1), Field::Value(0), Field::Value(1), Field::Value(6), Field::Value(8)];
const STRING_FIELDS: [Field; 3] = [Field::Key(0), Field::Value(3), Field::Value(4)];
const COMPARATORS: [Comparator; 6] = {
    use Comparator::{Equal, Greater, GreaterOrEqual, Less, LessOrEqual, NotEqual};
    [Equal, NotEqual, Less, LessOrEqual, Greater, GreaterOrEqual]
};

fn write_integer(number: i64, out: &mut Vec<u8>) {
    if (0..0xc0).contains(&number) {
        return out.push(0x20 + number as u8);
    }
    let length = 8 - number.max(!number).leading_zeros() as u8 / 8;
    out.push(if number < 0 { 0x1f - length } else { 0xe0 + length });
    out.extend(&number.to_be_bytes()[usize::from(8 - length)..]);
}

fn write_string(string: &[u8], out: &mut Vec<u8>) {
    write_integer(string.len() as i64, out);
    out.extend(string);
}

/// A row of the model. `None` is NULL.
#[derive(Clone, Debug)]
struct ModelRow {
    key: Vec<Option<Constant>>,
    value: Vec<Option<Constant>>,
}

impl ModelRow {
    fn random(random: &mut Rng) -> Self {
        let mut draw = |format: &Format| (random.u8(..5) > 0).then(|| constant(*format, random));
        let key = KEY_FORMATS.iter().map(&mut draw).collect();
        Self { key, value: VALUE_FORMATS.iter().map(draw).collect() }
    }

    fn encoded_key(&self) -> Vec<u8> {
        let mut key = PREFIX.to_vec();
        for field in &self.key {
            match field {
                None => key.push(0xfe),
                Some(Constant::Number(number)) => write_integer(number.digits, &mut key),
                Some(Constant::Bytes(bytes)) => key.extend([&[0x20], &bytes[..], &[0]].concat()),
            }
        }
        key
    }

    fn encoded_value(&self) -> Vec<u8> {
        let mut out = vec![0x20 + self.value.len() as u8];
        out.resize(1 + self.value.len().div_ceil(8), 0);
        for (position, column) in self.value.iter().enumerate() {
            let Some(column) = column else { continue };
            out[1 + position / 8] |= 1 << (position % 8);
            match (column, VALUE_FORMATS[position]) {
                (Constant::Bytes(bytes), _) => write_string(bytes, &mut out),
                (Constant::Number(number), Format::Integer) => {
                    write_integer(number.digits, &mut out);
                }
                (Constant::Number(Number { digits, scale }), _) => {
                    let sign_bytes = ((*digits).max(!digits).leading_zeros() as usize - 1) / 8;
                    let digits = &digits.to_be_bytes()[sign_bytes..];
                    write_string(&[&[0x20 + scale], digits].concat(), &mut out);
                }
            }
        }
        out
    }

    fn get(&self, field: Field) -> Option<Constant> {
        match field {
            Field::Key(position) => self.key[usize::from(position)].clone(),
            Field::Value(position) => match self.value[usize::from(position)].clone()? {
                Constant::Bytes(bytes) if position == 4 => {
                    Some(Constant::Bytes(bytes.trim_ascii_end().to_vec()))
                }
                other => Some(other),
            },
        }
    }

    fn passes(&self, filter: &[Step]) -> bool {
        let mut stack: Vec<Option<bool>> = Vec::new();
        for step in filter {
            let compare = |left, comparator: &Comparator, right: Option<Constant>| {
                let order = model_order(&self.get(left)?, &right?);
                let position = COMPARATORS.iter().position(|known| known == comparator)?;
                let (less, equal) = (order == Ordering::Less, order == Ordering::Equal);
                Some([equal, !equal, less, less || equal, !less && !equal, !less][position])
            };
            let truth = match step {
                Step::Push(truth) => (*truth != Truth::Unknown).then_some(*truth == Truth::True),
                Step::IsNull(field) => Some(self.get(*field).is_none()),
                Step::Compare(left, comparator, right) => {
                    compare(*left, comparator, Some(right.clone()))
                }
                Step::CompareFields(left, comparator, right) => {
                    compare(*left, comparator, self.get(*right))
                }
                Step::In(field, list) => self
                    .get(*field)
                    .map(|own| list.iter().any(|item| model_order(item, &own).is_eq())),
                Step::Not => stack.pop().unwrap().map(|holds| !holds),
                Step::And | Step::Or => {
                    let operands = stack.split_off(stack.len() - 2);
                    let decisive = *step == Step::Or;
                    if operands.contains(&Some(decisive)) {
                        Some(decisive)
                    } else {
                        (!operands.contains(&None)).then_some(!decisive)
                    }
                }
            };
            stack.push(truth);
        }
        stack.pop().is_none_or(|truth| truth == Some(true))
    }
}

fn at_highest_scale(digits: i128, scale: u8) -> i128 {
    digits * 10_i128.pow((MAX_SCALE - scale).into())
}

fn model_number(constant: &Constant) -> i128 {
    let Constant::Number(number) = constant else { return 0 };
    at_highest_scale(number.digits.into(), number.scale)
}

fn model_order(left: &Constant, right: &Constant) -> Ordering {
    match (left, right) {
        (Constant::Bytes(left), Constant::Bytes(right)) => left.cmp(right),
        _ => model_number(left).cmp(&model_number(right)),
    }
}

fn constant(format: Format, random: &mut Rng) -> Constant {
    const DIGITS: [i64; 12] = [i64::MIN, -257, -10, -1, 0, 1, 10, 100, 191, 192, 70_000, i64::MAX];
    let digits = DIGITS[random.usize(..DIGITS.len())];
    match format {
        Format::Integer => Constant::Number(digits.into()),
        Format::Numeric => {
            Constant::Number(Number { digits, scale: [0, 1, 2, MAX_SCALE][random.usize(..4)] })
        }
        _ => Constant::Bytes((0..random.usize(..3)).map(|_| b" ab"[random.usize(..3)]).collect()),
    }
}

fn push_condition(depth: usize, random: &mut Rng, steps: &mut Vec<Step>) {
    let (fields, format) = match random.bool() {
        true => (&NUMBER_FIELDS[..], Format::Numeric),
        false => (&STRING_FIELDS[..], Format::Bytes),
    };
    let [field, other] = [(); 2].map(|()| fields[random.usize(..fields.len())]);
    let comparator = COMPARATORS[random.usize(..6)];
    let step = match random.u8(..if depth == 0 { 6 } else { 12 }) {
        0 => Step::Push([Truth::False, Truth::Unknown, Truth::True][random.usize(..3)]),
        1 => Step::IsNull([field, Field::Value(2)][random.usize(..2)]),
        2 | 3 => Step::Compare(field, comparator, constant(format, random)),
        4 => Step::CompareFields(field, comparator, other),
        5 => {
            let mut list =
                Vec::from_iter((0..random.usize(1..9)).map(|_| constant(format, random)));
            list.sort();
            list.dedup();
            Step::In(field, list)
        }
        6 | 7 => {
            push_condition(depth - 1, random, steps);
            Step::Not
        }
        choice => {
            push_condition(depth - 1, random, steps);
            push_condition(depth - 1, random, steps);
            if choice < 10 { Step::And } else { Step::Or }
        }
    };
    steps.push(step);
}

fn definition(filter: Vec<Step>, output: Output) -> Definition {
    Definition {
        key_prefix_bytes: PREFIX.len() as u16,
        key_fields: KEY_FORMATS.to_vec(),
        value_fields: VALUE_FORMATS.to_vec(),
        filter,
        output,
    }
}

fn encoded(message: &impl Encode) -> Bytes {
    let mut out = BytesMut::new();
    message.encode(&mut out);
    out.freeze()
}

/// Runs a program. Both it and its page pass through their encodings.
fn run(definition: Definition, rows: &[[Vec<u8>; 2]]) -> PackedPage {
    let program: Program = decode_exact(encoded(&Program::new(definition).unwrap())).unwrap();
    let mut run = Run::new(&program);
    rows.iter().for_each(|[key, value]| run.add(key, value));
    let page = Box::new(run.into_page(Timestamp::from_physical_us(5), Some("next".into())));
    let response = Response { request_id: 1, outcome: Outcome::Packed(page.clone()) };
    assert_eq!(decode_exact(encoded(&response)), Ok(response));
    *page
}

fn rows_of(page: &PackedPage) -> Vec<[Vec<u8>; 2]> {
    page.rows.iter().map(|(key, value)| [key.to_vec(), value.to_vec()]).collect()
}

fn stored<'a>(rows: impl IntoIterator<Item = &'a ModelRow>) -> Vec<[Vec<u8>; 2]> {
    rows.into_iter().map(|row| [row.encoded_key(), row.encoded_value()]).collect()
}

fn check_totals(filter: Vec<Step>, field: Field, rows: &[ModelRow], passing: &[ModelRow]) {
    let totals = [Total::Count, Total::Sum, Total::Min, Total::Max].map(|total| total(field));
    let totals = [&totals[..], &[Total::Rows]].concat();
    let page = run(definition(filter, Output::Totals(totals)), &stored(rows));
    let values = passing.iter().filter_map(|row| row.get(field));
    let numbers = Vec::from_iter(values.map(|value| model_number(&value)));
    let counts = Vec::from_iter(page.totals.iter().map(|total| total.count as usize));
    assert_eq!(counts, [&[numbers.len(); 4][..], &[passing.len()]].concat());
    let found = page.totals[1..4].iter().map(|total| at_highest_scale(total.digits, total.scale));
    let extremes = [numbers.iter().min(), numbers.iter().max()];
    let [least, greatest] = extremes.map(|extreme| extreme.copied().unwrap_or(0));
    assert_eq!(Vec::from_iter(found), [numbers.iter().sum(), least, greatest]);
    assert_eq!((page.rows.bytes(), page.scanned_rows as usize), (0, rows.len()));
    assert_eq!(page.counted_rows as usize, passing.len());
}

#[test]
fn filters_projections_and_totals_match_a_model() {
    for seed in 0..600 {
        let random = &mut Rng::with_seed(seed);
        let rows = Vec::from_iter((0..40).map(|_| ModelRow::random(random)));
        let mut filter = Vec::new();
        if seed % 20 > 0 {
            push_condition(3, random, &mut filter);
        }
        let mut passing = Vec::from_iter(rows.iter().filter(|row| row.passes(&filter)).cloned());
        let page = run(definition(filter.clone(), Output::Rows), &stored(&rows));
        assert_eq!(rows_of(&page), stored(&passing), "{filter:?}");

        check_totals(filter.clone(), NUMBER_FIELDS[random.usize(..5)], &rows, &passing);

        let formats = &VALUE_FORMATS[..random.usize(..=VALUE_FORMATS.len())];
        let column_of = |format: &Format| Column {
            is_integer: *format == Format::Integer,
            is_kept: random.bool(),
        };
        let columns = Vec::from_iter(formats.iter().map(column_of));
        for row in &mut passing {
            for (position, value) in row.value.iter_mut().enumerate() {
                value.take_if(|_| columns.get(position).is_none_or(|column| !column.is_kept));
            }
        }
        let page = run(definition(filter, Output::Columns(columns)), &stored(&rows));
        assert_eq!(rows_of(&page), stored(&passing));
    }
}

#[test]
fn row_that_is_not_certain_is_returned_whole() {
    let is_returned = |key_fields: &[Format], value_fields: &[Format], row: [&[u8]; 2]| {
        let definition = Definition {
            key_fields: key_fields.to_vec(),
            value_fields: value_fields.to_vec(),
            output: Output::Totals(vec![Total::Rows]),
            ..Definition::default()
        };
        let rows = [row.map(<[u8]>::to_vec)];
        let page = run(definition, &rows);
        assert!(page.totals[0].count == 1 && page.rows.bytes() == 0 || rows_of(&page) == rows);
        page.totals[0].count == 0
    };
    let is_returned_with = |format, column: &[u8]| {
        let mut value = vec![0x21, 1];
        write_string(column, &mut value);
        is_returned(&[], &[format], [b"", &value])
    };
    assert!(!is_returned_with(Format::Numeric, &[0x20 + MAX_SCALE, 1, 2, 3, 4, 5, 6, 7, 8]));
    assert!(is_returned_with(Format::Numeric, &[0x21 + MAX_SCALE, 1]), "too many decimals");
    assert!(is_returned_with(Format::Numeric, &[0x20, 1, 2, 3, 4, 5, 6, 7, 8, 9]), "too big");
    assert!(is_returned_with(Format::Numeric, &[0x1f]), "NaN");
    for format in [Format::Bytes, Format::Padded] {
        assert!(!is_returned_with(format, &[b' '; MAX_COMPARED_BYTES]));
        assert!(is_returned_with(format, &[b' '; MAX_COMPARED_BYTES + 1]));
    }
    assert!(!is_returned_with(Format::Opaque, &[b' '; MAX_COMPARED_BYTES + 1]));
    assert!(is_returned(&[], &[Format::Integer; 2], [b"", &[0x21, 1, 0x25]]), "an older row");
    assert!(is_returned(&[], &[Format::Integer], [b"", &[0x21, 1, 0xe2, 1]]), "a cut integer");
    assert!(is_returned(&[Format::Bytes], &[], [&[0x20, 1, 1, 0], b""]), "an escaped byte");
    assert!(!is_returned(&[Format::Opaque], &[], [&[0x20, 1, 1, 0], b""]));
    assert!(is_returned(&[Format::Opaque], &[], [&[0x20, b'a'], b""]), "a cut string");
}

#[test]
fn projection_returns_a_damaged_row_whole() {
    let columns = vec![Column { is_integer: false, is_kept: true }; 2];
    let definition = Definition { output: Output::Columns(columns), ..Definition::default() };
    let rows = [[b"key".to_vec(), vec![0x22, 3, 0x21, b'a', 0x25, b'b']]];
    assert_eq!(rows_of(&run(definition, &rows)), rows);
}

#[test]
fn damaged_rows_end_no_run() {
    for seed in 0..2_000 {
        let random = &mut Rng::with_seed(seed);
        let mut rows = stored(&Vec::from_iter((0..5).map(|_| ModelRow::random(random))));
        for part in rows.as_flattened_mut() {
            let position = random.usize(..part.len());
            part[position] = random.u8(..);
            part.truncate(random.usize(..4 * part.len()));
        }
        let mut filter = Vec::new();
        push_condition(1, random, &mut filter);
        let columns = (0..12).map(|_| Column { is_integer: random.bool(), is_kept: true });
        run(definition(filter, Output::Columns(columns.collect())), &rows);
    }
}

#[test]
fn sum_of_a_full_page_of_extreme_numbers_is_exact() {
    let mut row = ModelRow::random(&mut Rng::with_seed(1));
    row.value[1] = Some(Constant::Number(i64::MIN.into()));
    let mut rows = vec![row; MAX_RUN_ROWS as usize];
    rows[7].value[1] = Some(Constant::Number(Number { digits: 1, scale: MAX_SCALE }));
    check_totals(Vec::new(), Field::Value(1), &rows, &rows);
}

#[test]
fn page_ends_by_its_work_and_by_its_size() {
    let rows_of_page = |definition, value: &[u8]| {
        let program = Program::new(definition).unwrap();
        let mut run = Run::new(&program);
        while run.has_room() {
            run.add(b"key", value);
        }
        run.scanned_rows() as usize
    };
    let dropping = |filter| Definition { filter, ..Definition::default() };
    let never = Step::Push(Truth::False);
    assert_eq!(rows_of_page(Definition::default(), &[0; 1013]), MAX_PACKED_BYTES / 1024);
    assert_eq!(rows_of_page(dropping(vec![never.clone()]), &[0; 1013]), MAX_PAGE_BYTES / 1024);
    let longest = [vec![never], vec![Step::Not; MAX_STEPS - 2]].concat();
    assert!(rows_of_page(dropping(longest), b"") < MAX_RUN_ROWS as usize / 3);
}

/// Returns true if both the constructor and the decoder accept a definition.
fn is_valid(definition: Definition) -> bool {
    let mut bytes = BytesMut::new();
    crate::put_bytes(&mut bytes, &postcard::to_vec(&definition).unwrap());
    let decoded = decode_exact::<Program>(bytes.freeze());
    assert_eq!(decoded, Program::new(definition));
    decoded.is_ok()
}

#[test]
fn program_beyond_a_limit_is_refused() {
    let filtering = |filter| definition(filter, Output::Rows);
    let always = || Step::Push(Truth::True);
    let numbers = |count| Vec::from_iter((0..count as i64).map(|n| Constant::Number(n.into())));
    let equals = |field, constant| filtering(vec![Step::Compare(field, COMPARATORS[0], constant)]);
    let column = Column { is_integer: true, is_kept: true };
    let limits: [(usize, &dyn Fn(usize) -> Definition); 9] = [
        (MAX_FIELDS, &|count| Definition {
            key_fields: vec![Format::Integer; count],
            ..Definition::default()
        }),
        (MAX_FIELDS, &|count| Definition {
            value_fields: vec![Format::Integer; count],
            ..Definition::default()
        }),
        (MAX_FIELDS, &|count| definition(Vec::new(), Output::Columns(vec![column; count]))),
        (MAX_TOTALS, &|count| definition(Vec::new(), Output::Totals(vec![Total::Rows; count]))),
        (MAX_STEPS, &|count| filtering([vec![always()], vec![Step::Not; count - 1]].concat())),
        (MAX_DEPTH, &|count| {
            filtering([vec![always(); count], vec![Step::Or; count - 1]].concat())
        }),
        (MAX_LIST_ITEMS, &|count| filtering(vec![Step::In(Field::Value(0), numbers(count))])),
        (MAX_COMPARED_BYTES, &|count| equals(Field::Key(0), Constant::Bytes(vec![0; count]))),
        (MAX_SCALE.into(), &|scale| {
            equals(Field::Key(1), Constant::Number(Number { digits: 1, scale: scale as u8 }))
        }),
    ];
    for (position, (limit, with)) in limits.into_iter().enumerate() {
        assert!(is_valid(with(limit)) && !is_valid(with(limit + 1)), "limit {position}");
    }
    let strings = |count: u8| {
        let list = (0..count).map(|byte| Constant::Bytes(vec![byte; MAX_COMPARED_BYTES]));
        filtering(vec![Step::In(Field::Key(0), list.collect())])
    };
    assert!(is_valid(strings(31)) && !is_valid(strings(32)), "the size of a program");
}

#[test]
fn deepest_filter_keeps_its_first_value() {
    for (first, returned) in [(Truth::True, 1), (Truth::Unknown, 0)] {
        let later = [vec![Step::Push(Truth::False); MAX_DEPTH - 1], vec![Step::Or; MAX_DEPTH - 1]];
        let filter = [vec![Step::Push(first)], later.concat()].concat();
        let page = run(Definition { filter, ..Definition::default() }, &[[vec![1], vec![2]]]);
        assert_eq!(page.rows.iter().count(), returned);
    }
}

#[test]
fn malformed_program_is_refused() {
    let (number, always) = (|digits: i64| Constant::Number(digits.into()), Step::Push(Truth::True));
    let [integer, string, opaque] = [0, 3, 2].map(Field::Value);
    for filter in [
        vec![Step::Not],
        vec![always.clone(), Step::And],
        vec![always.clone(), always],
        vec![Step::IsNull(Field::Key(2))],
        vec![Step::IsNull(Field::Value(9))],
        vec![Step::Compare(string, Comparator::Less, number(1))],
        vec![Step::Compare(opaque, Comparator::Less, Constant::Bytes(Vec::new()))],
        vec![Step::CompareFields(integer, Comparator::Less, string)],
        vec![Step::In(integer, Vec::new())],
        vec![Step::In(integer, vec![number(2), number(1)])],
        vec![Step::In(integer, vec![number(1), number(1)])],
        vec![Step::In(integer, vec![number(1), Constant::Bytes(Vec::new())])],
    ] {
        assert!(!is_valid(definition(filter.clone(), Output::Rows)), "{filter:?}");
    }
    for totals in [vec![], vec![Total::Sum(string)], vec![Total::Count(Field::Value(9))]] {
        assert!(!is_valid(definition(Vec::new(), Output::Totals(totals))));
    }
    assert!(!is_valid(Definition { key_fields: vec![Format::Numeric], ..Definition::default() }));
}

#[test]
fn encoding_of_a_program_is_fixed() {
    let below = Step::Compare(Field::Value(0), Comparator::Less, Constant::Number(200.into()));
    let definition = Definition {
        value_fields: vec![Format::Integer, Format::Numeric],
        filter: vec![below],
        output: Output::Totals(vec![Total::Sum(Field::Value(1))]),
        ..Definition::default()
    };
    let expected = [19, 0, 0, 0, 0, 0, 2, 0, 1, 1, 2, 1, 0, 2, 0, 0x90, 3, 0, 2, 1, 2, 1, 1];
    assert_eq!(encoded(&Program::new(definition).unwrap())[..], expected);
}

#[test]
fn request_needs_a_timestamp_a_state_and_version_22() {
    let request = |kind, after_ts| {
        let (range, begin) = (RangeId(1), Bytes::from("a"));
        let scan = ScanRequest { range, begin, end: None, backward: true, max_rows: 9, after_ts };
        let scan = Box::new(ProgramScan { scan, program: Program::default() });
        Request::new(1, Operation::RunProgram { scan, kind })
    };
    let decoded =
        |request: &Request| -> Result<Request, WireError> { decode_exact(encoded(request)) };
    let valid = request(ReadKind::AsOf(Timestamp::ZERO), None);
    assert_eq!(decoded(&valid).as_ref(), Ok(&valid));
    assert!(decoded(&request(ReadKind::Latest, None)).is_err());
    assert!(decoded(&request(ReadKind::AsOf(Timestamp::ZERO), Some(Timestamp::ZERO))).is_err());
    assert!(valid.operation.check_for(ClusterVersion::SCAN_PROGRAMS).is_ok());
    assert!(valid.operation.check_for(ClusterVersion::SQL).is_err());
}

#[test]
fn page_that_ends_within_a_row_is_refused() {
    for rows in [&[1, 0, 0, 0, b'k'][..], &[1, 0, 0, 0, b'k', 2, 0, 0, 0, b'v'], &[0]] {
        let mut bytes = BytesMut::new();
        crate::put_bytes(&mut bytes, rows);
        assert!(decode_exact::<PackedRows>(bytes.freeze()).is_err());
    }
}
