//! Decodes the wanted columns of many stored rows.

use palisade_sql_values::{
    error::Result,
    integer_encoding::read_integer,
    types::Value,
    vectors::{StoredColumn, Vector},
};

use super::batch::{Batch, MAX_BATCH_BYTES};
use crate::{catalog::rows::is_stored, expr::Slot, physical::Scan};

/// Turns the keys and values of one scan into batches.
#[derive(Debug)]
pub struct RowDecoder<'a> {
    scan: &'a Scan,
    /// Those that the scan sets, in order.
    slots: &'a [Slot],
    /// One for each column of the table, as the value has them.
    in_value: Vec<Field>,
    /// The first columns of the key, up to the last wanted one.
    in_key: Vec<Field>,
}

#[derive(Clone, Copy, Debug)]
struct Field {
    stored: StoredColumn,
    /// The position of its vector, if it is wanted and read from this place.
    output: Option<usize>,
}

impl<'a> RowDecoder<'a> {
    /// Returns the decoder for the slots that a scan sets.
    pub fn new(scan: &'a Scan, slots: &'a [Slot]) -> Self {
        let table = scan.table();
        let field = |position: usize| Field {
            stored: StoredColumn::of(table.object.columns[position].ty),
            output: slots.binary_search(&(scan.source.slots.start + position)).ok(),
        };
        let mut in_value = Vec::from_iter((0..table.object.columns.len()).map(field));
        table.columns_in_key().for_each(|position| in_value[position].output = None);
        let mut in_key = Vec::from_iter(table.columns_in_key().map(field));
        while in_key.pop_if(|last| last.output.is_none()).is_some() {}
        Self { scan, slots, in_value, in_key }
    }

    /// Decodes the next rows: at most so many, and no more than fill a batch.
    ///
    /// # Errors
    ///
    /// `XX001` for damaged bytes.
    pub fn decode<'r>(
        &self,
        rows: &mut dyn Iterator<Item = (&'r [u8], &'r [u8])>,
        max_rows: usize,
    ) -> Result<Batch> {
        let mut vectors = vec![Vector::default(); self.slots.len()];
        let column_count = self.slots.partition_point(|slot| *slot < self.scan.source.key_slot());
        let (mut count, mut bytes, mut scratch) = (0, 0, Vec::new());
        while count < max_rows
            && bytes < MAX_BATCH_BYTES
            && let Some((key, value)) = rows.next()
        {
            let (columns, raw) = vectors.split_at_mut(column_count);
            if self.has_usual_form(value) {
                self.decode_usual(key, value, columns).ok_or_else(|| self.scan.table().damage())?;
            } else {
                bytes += self.decode_other(key, value, &mut scratch, columns)?;
            }
            for (vector, slot) in raw.iter_mut().zip(&self.slots[column_count..]) {
                vector.push(if *slot == self.scan.source.key_slot() { key } else { value }.into());
            }
            (count, bytes) = (count + 1, bytes + key.len() + value.len());
        }
        Ok(Batch::of_vectors(count, self.slots, vectors))
    }

    /// Returns false for an entry of an index, and for a row from before the last column was added.
    #[inline]
    fn has_usual_form(&self, mut value: &[u8]) -> bool {
        !self.scan.is_index_only && read_integer(&mut value) == Some(self.in_value.len() as i64)
    }

    #[inline]
    fn decode_usual(&self, key: &[u8], mut value: &[u8], vectors: &mut [Vector]) -> Option<()> {
        let table = self.scan.table();
        read_integer(&mut value)?;
        let bits = value.split_off(..self.in_value.len().div_ceil(8))?;
        for (position, Field { stored, output }) in self.in_value.iter().enumerate() {
            match (is_stored(bits, position), output) {
                (false, None) => {}
                (false, Some(output)) => vectors[*output].push_null(),
                (true, None) => stored.skip(&mut value)?,
                (true, Some(output)) => {
                    stored.read(&mut value, &*table.catalog, &mut vectors[*output])?;
                }
            }
        }
        let mut key = if self.in_key.is_empty() { key } else { table.row_key(key) };
        for Field { stored, output } in &self.in_key {
            match output {
                Some(output) => stored.read_key(&mut key, &mut vectors[*output])?,
                None => stored.skip_key(&mut key)?,
            }
        }
        value.is_empty().then_some(())
    }

    /// Returns the size of the values, which may stem from the descriptor.
    fn decode_other(
        &self,
        key: &[u8],
        value: &[u8],
        row: &mut Vec<Value>,
        vectors: &mut [Vector],
    ) -> Result<usize> {
        if vectors.is_empty() {
            return Ok(0);
        }
        row.resize(self.in_value.len(), Value::Null);
        self.scan.decode(key, value, row)?;
        let mut bytes = 0;
        for (vector, slot) in vectors.iter_mut().zip(self.slots) {
            let value = std::mem::take(&mut row[slot - self.scan.source.slots.start]);
            bytes += value.memory_bytes();
            vector.push(value);
        }
        Ok(bytes)
    }
}
