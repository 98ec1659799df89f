//! Runs a program over the rows of a page. No row needs an allocation of its own.

use std::{cmp::Ordering, mem};

use bytes::Bytes;
use palisade_clock::Timestamp;

use super::{
    definition::{Comparator, Constant, Definition, Field, Output, Step, Total, Truth},
    fields::{Cell, project, read_key, read_value},
    number::{Number, Subtotal},
    packed_page::{PackedPage, PackedRows},
    valid::Program,
};
use crate::MAX_PAGE_BYTES;

/// The rows that a shard reads for one page, at most.
pub const MAX_RUN_ROWS: u32 = 4096;

/// A page ends once the rows that it returns have this many bytes. The last row may exceed it.
pub const MAX_PACKED_BYTES: usize = 256 * 1024;

/// The state of a program after some rows.
#[derive(Debug)]
pub struct Run<'a> {
    definition: &'a Definition,
    row_weight: usize,
    /// The fields of the present row.
    key_cells: Vec<Cell>,
    value_cells: Vec<Cell>,
    returned: Vec<u8>,
    totals: Vec<Subtotal>,
    scanned_rows: u32,
    counted_rows: u32,
    weight: usize,
}

impl<'a> Run<'a> {
    /// Begins a run without rows.
    pub fn new(program: &'a Program) -> Self {
        let definition = program.definition();
        Self {
            definition,
            row_weight: program.row_weight(),
            key_cells: vec![Cell::Null; definition.key_fields.len()],
            value_cells: vec![Cell::Null; definition.value_fields.len()],
            returned: Vec::new(),
            totals: vec![Subtotal::default(); program.totals().len()],
            scanned_rows: 0,
            counted_rows: 0,
            weight: 0,
        }
    }

    /// Returns the number of rows that it has read.
    #[inline]
    pub fn scanned_rows(&self) -> u32 {
        self.scanned_rows
    }

    /// Returns its work so far, as the bytes that take as long to copy.
    #[inline]
    pub fn weight(&self) -> usize {
        self.weight
    }

    /// Returns false once a page must end, because of its work or its size.
    #[inline]
    pub fn has_room(&self) -> bool {
        self.weight < MAX_PAGE_BYTES && self.returned.len() < MAX_PACKED_BYTES
    }

    /// Drops, counts or returns the next row.
    #[inline]
    pub fn add(&mut self, key: &[u8], value: &[u8]) {
        self.scanned_rows = self.scanned_rows.wrapping_add(1);
        self.weight += self.row_weight + key.len() + value.len();
        let definition = self.definition;
        if self.read_fields(key, value).is_none() {
            return self.return_whole(key, value);
        }
        let row = Row { key, value, key_cells: &self.key_cells, value_cells: &self.value_cells };
        if !definition.filter.is_empty() && !row.passes(&definition.filter) {
            return;
        }
        match &definition.output {
            Output::Rows => self.return_whole(key, value),
            Output::Columns(columns) => {
                let row_start = self.returned.len();
                push_part(&mut self.returned, key);
                push_part(&mut self.returned, &[]);
                let value_start = self.returned.len();
                if project(value, columns, &mut self.returned).is_none() {
                    self.returned.truncate(row_start);
                    return self.return_whole(key, value);
                }
                let length = length_of(&self.returned[value_start..]);
                self.returned[value_start - length.len()..value_start].copy_from_slice(&length);
            }
            Output::Totals(totals) => {
                self.counted_rows = self.counted_rows.wrapping_add(1);
                for (total, subtotal) in totals.iter().zip(&mut self.totals) {
                    row.add_to(*total, subtotal);
                }
            }
        }
    }

    #[inline(always)]
    fn read_fields(&mut self, key: &[u8], value: &[u8]) -> Option<()> {
        let Definition { key_prefix_bytes, key_fields, value_fields, .. } = self.definition;
        if !key_fields.is_empty() {
            read_key(key, usize::from(*key_prefix_bytes), key_fields, &mut self.key_cells)?;
        }
        if !value_fields.is_empty() {
            read_value(value, value_fields, &mut self.value_cells)?;
        }
        Some(())
    }

    fn return_whole(&mut self, key: &[u8], value: &[u8]) {
        push_part(&mut self.returned, key);
        push_part(&mut self.returned, value);
    }

    /// Removes the rows that it has returned so far. The totals stay.
    pub fn take_rows(&mut self) -> PackedRows {
        PackedRows(mem::take(&mut self.returned).into())
    }

    /// Returns the totals so far.
    pub fn totals(&self) -> &[Subtotal] {
        &self.totals
    }

    /// Ends the run, whose rows are of the state at `at_ts`.
    pub fn into_page(mut self, at_ts: Timestamp, resume: Option<Bytes>) -> PackedPage {
        let rows = self.take_rows();
        let Self { scanned_rows, counted_rows, totals, .. } = self;
        PackedPage { at_ts, scanned_rows, counted_rows, rows, totals, resume }
    }
}

#[inline]
fn length_of(part: &[u8]) -> [u8; 4] {
    u32::try_from(part.len()).expect("keys and values are far below 4 GiB").to_le_bytes()
}

#[inline]
fn push_part(out: &mut Vec<u8>, part: &[u8]) {
    out.extend_from_slice(&length_of(part));
    out.extend_from_slice(part);
}

/// The value of a field that is compared.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Operand<'a> {
    Number(Number),
    String(&'a [u8]),
}

impl<'a> From<&'a Constant> for Operand<'a> {
    #[inline]
    fn from(constant: &'a Constant) -> Self {
        match constant {
            Constant::Number(number) => Self::Number(*number),
            Constant::Bytes(bytes) => Self::String(bytes),
        }
    }
}

/// The stack of a filter, with two bits for each value. The top value has the lowest ones.
#[derive(Default)]
struct Stack(u64);

impl Stack {
    #[inline]
    fn push(&mut self, truth: Truth) {
        self.0 = self.0 << 2 | truth as u64;
    }

    #[inline]
    fn pop(&mut self) -> Truth {
        let bits = self.0 & 3;
        self.0 >>= 2;
        match bits {
            0 => Truth::False,
            1 => Truth::Unknown,
            _ => Truth::True,
        }
    }
}

/// A row whose fields were all read. The program has a cell for each field that it names.
struct Row<'a> {
    key: &'a [u8],
    value: &'a [u8],
    key_cells: &'a [Cell],
    value_cells: &'a [Cell],
}

impl Row<'_> {
    #[inline(always)]
    fn cell(&self, field: Field) -> Cell {
        match field {
            Field::Key(position) => self.key_cells[usize::from(position)],
            Field::Value(position) => self.value_cells[usize::from(position)],
        }
    }

    /// Returns `None` for NULL.
    #[inline(always)]
    fn operand(&self, field: Field) -> Option<Operand<'_>> {
        match self.cell(field) {
            Cell::Null | Cell::Opaque => None,
            Cell::Number(number) => Some(Operand::Number(number)),
            Cell::String { start, len } => {
                let whole = if matches!(field, Field::Key(_)) { self.key } else { self.value };
                Some(Operand::String(&whole[start as usize..][..len as usize]))
            }
        }
    }

    #[inline]
    fn passes(&self, filter: &[Step]) -> bool {
        let mut stack = Stack::default();
        for step in filter {
            let truth = match step {
                Step::Push(truth) => *truth,
                Step::IsNull(field) => matches!(self.cell(*field), Cell::Null).into(),
                Step::Compare(field, comparator, constant) => {
                    compare(self.operand(*field), *comparator, Some(constant.into()))
                }
                Step::CompareFields(left, comparator, right) => {
                    compare(self.operand(*left), *comparator, self.operand(*right))
                }
                Step::In(field, list) => self.operand(*field).map_or(Truth::Unknown, |wanted| {
                    list.binary_search_by(|item| Operand::from(item).cmp(&wanted)).is_ok().into()
                }),
                Step::Not => match stack.pop() {
                    Truth::Unknown => Truth::Unknown,
                    known => (known == Truth::False).into(),
                },
                Step::And => stack.pop().min(stack.pop()),
                Step::Or => stack.pop().max(stack.pop()),
            };
            stack.push(truth);
        }
        stack.pop() == Truth::True
    }

    #[inline(always)]
    fn add_to(&self, total: Total, subtotal: &mut Subtotal) {
        match total {
            Total::Rows => subtotal.count_row(),
            Total::Count(field) if !matches!(self.cell(field), Cell::Null) => subtotal.count_row(),
            Total::Sum(field) if let Cell::Number(number) = self.cell(field) => {
                subtotal.add(number);
            }
            Total::Min(field) if let Cell::Number(number) = self.cell(field) => {
                subtotal.keep_extreme(number, Ordering::Less);
            }
            Total::Max(field) if let Cell::Number(number) = self.cell(field) => {
                subtotal.keep_extreme(number, Ordering::Greater);
            }
            Total::Count(_) | Total::Sum(_) | Total::Min(_) | Total::Max(_) => {}
        }
    }
}

#[inline(always)]
fn compare(left: Option<Operand<'_>>, comparator: Comparator, right: Option<Operand<'_>>) -> Truth {
    match (left, right) {
        (Some(left), Some(right)) => comparator.accepts(left.cmp(&right)).into(),
        _ => Truth::Unknown,
    }
}
