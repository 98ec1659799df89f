//! The programs of scans, and their runs.
//!
//! An input is a program, followed by keys and values. A `u16` has the length of the program, and a
//! byte that of each key and each value.

use std::iter;

use bytes::BytesMut;
use palisade_wire::{
    decode_exact,
    program::{Output, Program, Run},
    put_bytes,
};

use crate::round_trip::message;

fn take_part<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = *bytes.split_off_first()?;
    bytes.split_off(..usize::from(length))
}

/// Decodes a program, and runs it over the rows. Returns true if it decodes.
pub fn check(data: &[u8]) -> bool {
    let Some((length, mut rest)) = data.split_first_chunk() else { return false };
    let Some(definition) = rest.split_off(..usize::from(u16::from_le_bytes(*length))) else {
        return false;
    };
    let mut encoded = BytesMut::new();
    put_bytes(&mut encoded, definition);
    if !message::<Program>(&encoded) {
        return false;
    }
    let program: Program = decode_exact(encoded.freeze()).expect("it has decoded before");
    let (mut whole, mut returned, mut counts) = (Run::new(&program), Vec::new(), Vec::new());
    counts.resize(program.totals().len(), 0);
    for (key, value) in iter::from_fn(|| Some((take_part(&mut rest)?, take_part(&mut rest)?))) {
        whole.add(key, value);
        let mut alone = Run::new(&program);
        alone.add(key, value);
        let rows = alone.take_rows();
        for (own_key, own_value) in rows.iter() {
            let is_projected = matches!(program.definition().output, Output::Columns(_));
            let is_cut = is_projected && own_value.len() <= value.len();
            assert!(own_key == key && (own_value == value || is_cut), "a row has changed");
            assert!(alone.totals().iter().all(|total| total.count == 0), "a row counts twice");
            returned.push((own_key.to_vec(), own_value.to_vec()));
        }
        for (count, total) in counts.iter_mut().zip(alone.totals()) {
            *count += total.count;
        }
    }
    let rows = whole.take_rows();
    let together = rows.iter().map(|(key, value)| (key.to_vec(), value.to_vec()));
    assert!(together.eq(returned), "a row depends on its page");
    assert!(whole.totals().iter().map(|total| total.count).eq(counts), "so does a total");
    true
}
