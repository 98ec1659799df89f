//! Programs that have passed their checks, and the requests that carry them.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};

use super::{
    definition::{Constant, Definition, Field, Format, Output, Step, Total},
    number::MAX_SCALE,
};
use crate::{Decode, Encode, Reader, ScanRequest, WireError, decode_cold, put_bytes};

/// The bytes of an encoded program, at most.
pub const MAX_PROGRAM_BYTES: usize = 32 * 1024;

/// The fields of a key, those of a value, and the columns of a projection, each at most.
pub const MAX_FIELDS: usize = 256;

/// The steps of a filter, at most.
pub const MAX_STEPS: usize = 128;

/// The truth values on its stack, at most.
pub const MAX_DEPTH: usize = 32;

/// The constants of one [`Step::In`], at most.
pub const MAX_LIST_ITEMS: usize = 1024;

/// The totals of a program, at most.
pub const MAX_TOTALS: usize = 32;

/// The length of a string that is compared, at most. A row with a longer one is returned whole.
pub const MAX_COMPARED_BYTES: usize = 1024;

/// The work for a field, a column or a total, as the bytes that take as long to copy.
const FIELD_WEIGHT: usize = 8;

/// The same for a comparison of numbers, and for one of the longest strings.
const NUMBER_WEIGHT: usize = 8;
const STRING_WEIGHT: usize = 48;

/// The same for finding the trailing spaces of a string.
const PADDING_WEIGHT: usize = 64;

/// A valid program. Its clones share it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Program(Arc<Checked>);

#[derive(Debug, PartialEq, Eq)]
struct Checked {
    definition: Definition,
    encoded: Vec<u8>,
    row_weight: usize,
}

/// The values that can be compared with each other.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Domain {
    Numbers,
    Strings,
}

fn require(holds: bool, fault: &'static str) -> Result<(), WireError> {
    if holds { Ok(()) } else { Err(WireError::Invalid(fault)) }
}

impl Program {
    /// Checks a definition.
    ///
    /// # Errors
    ///
    /// [`WireError::Invalid`] if it exceeds a limit, names a field that it does not read, compares
    /// a number with a string, or has a filter that leaves other than one value. Not retryable.
    pub fn new(definition: Definition) -> Result<Self, WireError> {
        let encoded = postcard::to_vec(&definition).expect("it always encodes");
        require(encoded.len() <= MAX_PROGRAM_BYTES, "a program is too large")?;
        let row_weight =
            definition.check_fields()? + definition.check_filter()? + definition.check_output()?;
        Ok(Self(Arc::new(Checked { definition, encoded, row_weight })))
    }

    /// Returns what it does.
    pub fn definition(&self) -> &Definition {
        &self.0.definition
    }

    /// Returns its totals. It has none if it returns the rows that pass.
    pub fn totals(&self) -> &[Total] {
        if let Output::Totals(totals) = &self.definition().output { totals } else { &[] }
    }

    /// Returns the bytes of its encoding.
    pub fn bytes(&self) -> usize {
        self.0.encoded.len()
    }

    /// Returns its work for a row, as the bytes that take as long to copy.
    pub(super) fn row_weight(&self) -> usize {
        self.0.row_weight
    }
}

impl Default for Program {
    /// Returns the program that returns each row as it is.
    fn default() -> Self {
        Self::new(Definition::default()).expect("it has no parts")
    }
}

/// Each check returns the weight of its part for a row.
impl Definition {
    fn check_fields(&self) -> Result<usize, WireError> {
        let (of_key, of_value) = (&self.key_fields, &self.value_fields);
        require(of_key.len().max(of_value.len()) <= MAX_FIELDS, "a program has too many fields")?;
        let is_of_values = |format: &Format| matches!(format, Format::Numeric | Format::Padded);
        require(!of_key.iter().any(is_of_values), "a key has a format of values")?;
        let padded = of_value.iter().filter(|format| **format == Format::Padded).count();
        Ok((of_key.len() + of_value.len()) * FIELD_WEIGHT + padded * PADDING_WEIGHT)
    }

    fn check_filter(&self) -> Result<usize, WireError> {
        require(self.filter.len() <= MAX_STEPS, "a filter has too many steps")?;
        let (mut depth, mut weight) = (0, 0);
        for step in &self.filter {
            let operands = match step {
                Step::And | Step::Or => 2,
                Step::Not => 1,
                _ => 0,
            };
            require(depth >= operands, "a step of a filter lacks an operand")?;
            depth = depth - operands + 1;
            require(depth <= MAX_DEPTH, "a filter is too deep")?;
            weight += self.check_step(step)?;
        }
        require(depth <= 1, "a filter leaves several values")?;
        Ok(weight)
    }

    fn check_step(&self, step: &Step) -> Result<usize, WireError> {
        let (domain, comparisons) = match step {
            Step::Push(_) | Step::Not | Step::And | Step::Or => return Ok(NUMBER_WEIGHT),
            Step::IsNull(field) => return self.format_of(*field).map(|_| NUMBER_WEIGHT),
            Step::Compare(field, _, constant) => {
                let domain = self.domain_of(*field)?;
                check_constant(constant, domain)?;
                (domain, 1)
            }
            Step::CompareFields(left, _, right) => {
                let domain = self.domain_of(*left)?;
                require(domain == self.domain_of(*right)?, MIXED_COMPARISON)?;
                (domain, 1)
            }
            Step::In(field, list) => {
                let domain = self.domain_of(*field)?;
                let has_valid_length = (1..=MAX_LIST_ITEMS).contains(&list.len());
                require(has_valid_length, "a list has no constants, or too many")?;
                list.iter().try_for_each(|constant| check_constant(constant, domain))?;
                let ascends = list.is_sorted_by(|lower, higher| lower < higher);
                require(ascends, "the constants of a list do not ascend")?;
                (domain, list.len().ilog2() as usize + 2)
            }
        };
        Ok(comparisons * if domain == Domain::Numbers { NUMBER_WEIGHT } else { STRING_WEIGHT })
    }

    fn check_output(&self) -> Result<usize, WireError> {
        let parts = match &self.output {
            Output::Rows => 0,
            Output::Columns(columns) => {
                require(columns.len() <= MAX_FIELDS, "a program has too many columns")?;
                columns.len()
            }
            Output::Totals(totals) => {
                let has_valid_length = (1..=MAX_TOTALS).contains(&totals.len());
                require(has_valid_length, "a program has no totals, or too many")?;
                totals.iter().try_for_each(|total| self.check_total(*total))?;
                totals.len()
            }
        };
        Ok(parts * FIELD_WEIGHT)
    }

    fn check_total(&self, total: Total) -> Result<(), WireError> {
        match total {
            Total::Rows => Ok(()),
            Total::Count(field) => self.format_of(field).map(drop),
            Total::Sum(field) | Total::Min(field) | Total::Max(field) => {
                require(self.domain_of(field)? == Domain::Numbers, "a total needs numbers")
            }
        }
    }

    fn format_of(&self, field: Field) -> Result<Format, WireError> {
        let format = match field {
            Field::Key(position) => self.key_fields.get(usize::from(position)),
            Field::Value(position) => self.value_fields.get(usize::from(position)),
        };
        format.copied().ok_or(WireError::Invalid("a program names a field that it does not read"))
    }

    fn domain_of(&self, field: Field) -> Result<Domain, WireError> {
        match self.format_of(field)? {
            Format::Integer | Format::Numeric => Ok(Domain::Numbers),
            Format::Bytes | Format::Padded => Ok(Domain::Strings),
            Format::Opaque => {
                Err(WireError::Invalid("a program uses the value of an opaque field"))
            }
        }
    }
}

const MIXED_COMPARISON: &str = "a filter compares a number with a string";

fn check_constant(constant: &Constant, domain: Domain) -> Result<(), WireError> {
    let (own_domain, fits) = match constant {
        Constant::Number(number) => (Domain::Numbers, number.scale <= MAX_SCALE),
        Constant::Bytes(bytes) => (Domain::Strings, bytes.len() <= MAX_COMPARED_BYTES),
    };
    require(own_domain == domain, MIXED_COMPARISON)?;
    require(fits, "a constant of a filter is too long")
}

impl Encode for Program {
    fn encode(&self, out: &mut BytesMut) {
        put_bytes(out, &self.0.encoded);
    }
}

impl Decode for Program {
    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        let encoded = reader.bytes()?;
        require(encoded.len() <= MAX_PROGRAM_BYTES, "a program is too large")?;
        let program = Self::new(decode_cold(&encoded)?)?;
        require(program.0.encoded == encoded, "a program has not its shortest encoding")?;
        Ok(program)
    }
}

/// A request to run a program over the next page of a span.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProgramScan {
    /// The span. `after_ts` is `None`, and `max_rows` limits the rows that the program reads. It is
    /// clamped to 1..=[`MAX_RUN_ROWS`](super::MAX_RUN_ROWS).
    pub scan: ScanRequest,
    /// The program.
    pub program: Program,
}

impl ProgramScan {
    /// Returns the bytes of its bounds and its program.
    pub fn bytes(&self) -> usize {
        self.scan.begin.len() + self.scan.end.as_ref().map_or(0, Bytes::len) + self.program.bytes()
    }
}

impl Encode for ProgramScan {
    fn encode(&self, out: &mut BytesMut) {
        self.scan.encode(out);
        self.program.encode(out);
    }
}

impl Decode for ProgramScan {
    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        let scan = ScanRequest::decode(reader)?;
        require(scan.after_ts.is_none(), "a program reads no changes")?;
        Ok(Self { scan, program: Program::decode(reader)? })
    }
}
