//! The lines of `scan`: the escaped key, a tab, and the escaped value.

use super::{
    lines::Lines,
    record::{InputError, Record},
};
use crate::escape::escape;

pub(crate) fn line(key: &[u8], value: &[u8]) -> String {
    format!("{}\t{}", escape(key), escape(value))
}

pub(super) fn read(lines: &mut Lines) -> Result<Option<Record>, InputError> {
    lines.skip_while(|line| line.content().is_empty())?;
    let Some(line) = lines.next()? else { return Ok(None) };
    match line.content().split_once('\t') {
        Some((key, value)) if !value.contains('\t') => {
            Record::new(line.number, key, value, true).map(Some)
        }
        _ => Err(InputError::new(line.number, "expected a key, one tab, and a value")),
    }
}
