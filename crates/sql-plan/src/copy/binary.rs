//! The binary format of `COPY`.
//!
//! ```text
//! header   signature   flags: 4 bytes   length: 4 bytes   extension
//! row      fields: 2 bytes   length: 4 bytes, or -1 for NULL   value   length   value   …
//! end      -1: 2 bytes
//! ```

use bytes::{Buf, BufMut};
use palisade_sql_values::error::Result;

const SIGNATURE: &[u8] = b"PGCOPY\n\xff\r\n\0";
const END: i16 = -1;
const NULL: i32 = -1;

pub(super) fn write_header(out: &mut Vec<u8>) {
    out.extend_from_slice(SIGNATURE);
    out.put_bytes(0, 8);
}

pub(super) fn write_end(out: &mut Vec<u8>) {
    out.put_i16(END);
}

pub(super) fn is_end(record: &[u8]) -> bool {
    record == END.to_be_bytes()
}

pub(super) fn read_header(data: &mut &[u8]) -> Result<()> {
    if data.split_off(..SIGNATURE.len()) != Some(SIGNATURE) {
        fail!(BadCopyFormat, "COPY file signature not recognized");
    }
    // A reader may ignore the lower half of the flags.
    if data.try_get_u32().is_ok_and(|flags| flags >> 16 != 0) {
        fail!(BadCopyFormat, "unrecognized critical flags in COPY file header");
    }
    let extension = data.try_get_u32().ok().and_then(|bytes| data.split_off(..bytes as usize));
    extension.map(drop).ok_or_else(|| error!(BadCopyFormat, "invalid COPY file header"))
}

/// Takes the beginning of a row with so many fields. Returns false at the end of the data.
pub(super) fn begin_row(data: &mut &[u8], fields: usize) -> Result<bool> {
    match data.try_get_i16() {
        Err(_) => Ok(false),
        Ok(END) if data.is_empty() => Ok(false),
        Ok(END) => fail!(BadCopyFormat, "received copy data after EOF marker"),
        Ok(count) if usize::try_from(count) == Ok(fields) => Ok(true),
        Ok(count) => fail!(BadCopyFormat, "row field count is {count}, expected {fields}"),
    }
}

pub(super) fn read_field<'a>(data: &mut &'a [u8]) -> Result<Option<&'a [u8]>> {
    let cut_short = || error!(BadCopyFormat, "unexpected EOF in COPY data");
    match data.try_get_i32().map_err(|_| cut_short())? {
        NULL => Ok(None),
        ..NULL => fail!(BadCopyFormat, "invalid field size"),
        bytes => data.split_off(..bytes as usize).ok_or_else(cut_short).map(Some),
    }
}

/// Returns the size of the first record, or `None` if it has not arrived whole. One that is
/// malformed ends early, so that its reader reports it without a wait for more data.
pub(super) fn record_bytes(data: &[u8], is_header: bool) -> Option<usize> {
    let mut rest = data;
    let fields = if !is_header {
        rest.try_get_i16().ok()?
    } else if rest.split_off(..SIGNATURE.len() + 4)?.starts_with(SIGNATURE) {
        1
    } else {
        0
    };
    for _ in 0..fields {
        let bytes = rest.try_get_i32().ok()?;
        rest.split_off(..usize::try_from(bytes).unwrap_or(0))?;
    }
    Some(data.len() - rest.len())
}
