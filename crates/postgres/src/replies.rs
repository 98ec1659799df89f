//! The messages of the server.

use bytes::BufMut;
use palisade_sql::{CopyHeader, Description, Encoding, Error, Status};

/// Messages that are not written yet.
#[derive(Debug, Default)]
pub(crate) struct Replies {
    pub(crate) bytes: Vec<u8>,
    /// That of the client.
    pub(crate) encoding: Encoding,
}

/// The tags of the messages without a body.
#[derive(Clone, Copy, Debug)]
#[repr(u8)]
pub(crate) enum Signal {
    ParseComplete = b'1',
    BindComplete = b'2',
    CloseComplete = b'3',
    CopyDone = b'c',
    EmptyQuery = b'I',
    NoData = b'n',
    PortalSuspended = b's',
}

fn put_string(out: &mut Vec<u8>, text: &str, encoding: Encoding) {
    out.extend(encoding.encode_lossy(text).iter().filter(|byte| **byte != 0).chain(&[0]));
}

impl Replies {
    fn add(&mut self, tag: u8, write: impl FnOnce(&mut Vec<u8>)) {
        let start = self.bytes.len() + 1;
        self.bytes.extend([tag, 0, 0, 0, 0]);
        write(&mut self.bytes);
        let length = (self.bytes.len() - start) as u32;
        self.bytes[start..start + 4].copy_from_slice(&length.to_be_bytes());
    }

    pub(crate) fn signal(&mut self, signal: Signal) {
        self.add(signal as u8, |_| {});
    }

    pub(crate) fn request_password(&mut self) {
        self.add(b'R', |out| out.put_u32(3));
    }

    pub(crate) fn accept_login(&mut self) {
        self.add(b'R', |out| out.put_u32(0));
    }

    pub(crate) fn cancel_key(&mut self, process_id: u32, secret: u32) {
        self.add(b'K', |out| out.extend([process_id, secret].map(u32::to_be_bytes).as_flattened()));
    }

    /// Offers version 3.0, without these options.
    pub(crate) fn negotiate(&mut self, options: &[&str]) {
        let encoding = self.encoding;
        self.add(b'v', |out| {
            out.put_u32(3 << 16);
            out.put_u32(options.len() as u32);
            options.iter().for_each(|it| put_string(out, it, encoding));
        });
    }

    pub(crate) fn setting(&mut self, name: &str, value: &str) {
        let encoding = self.encoding;
        self.add(b'S', |out| {
            [name, value].into_iter().for_each(|it| put_string(out, it, encoding));
        });
    }

    pub(crate) fn ready(&mut self, status: Status) {
        self.add(b'Z', |out| out.push(status as u8));
    }

    pub(crate) fn complete(&mut self, tag: &str) {
        if tag.is_empty() {
            self.signal(Signal::EmptyQuery);
        } else {
            self.add(b'C', |out| put_string(out, tag, Encoding::default()));
        }
    }

    pub(crate) fn parameters(&mut self, type_oids: impl ExactSizeIterator<Item = u32>) {
        self.add(b't', |out| {
            out.put_u16(type_oids.len() as u16);
            type_oids.for_each(|oid| out.put_u32(oid));
        });
    }

    pub(crate) fn columns(
        &mut self,
        columns: Option<Vec<Description<'_>>>,
        binary_columns: &[bool],
    ) {
        let Some(columns) = columns else { return self.signal(Signal::NoData) };
        let encoding = self.encoding;
        self.add(b'T', |out| {
            out.put_u16(columns.len() as u16);
            for (at, column) in columns.iter().enumerate() {
                put_string(out, column.name, encoding);
                out.put_u32(column.table_oid);
                out.put_u16(column.column_number);
                out.put_u32(column.type_oid);
                out.put_i16(column.bytes);
                out.put_i32(column.modifier);
                out.put_u16((binary_columns.get(at) == Some(&true)).into());
            }
        });
    }

    pub(crate) fn begin_copy(&mut self, is_input: bool, header: CopyHeader) {
        self.add(if is_input { b'G' } else { b'H' }, |out| {
            out.push(header.is_binary.into());
            out.put_u16(header.columns as u16);
            (0..header.columns).for_each(|_| out.put_u16(header.is_binary.into()));
        });
    }

    pub(crate) fn report(&mut self, severity: &str, error: &Error) {
        let encoding = self.encoding;
        self.add(if matches!(severity, "ERROR" | "FATAL") { b'E' } else { b'N' }, |out| {
            let required = [
                (b'S', severity),
                (b'V', severity),
                (b'C', error.code.as_str()),
                (b'M', &error.message),
            ];
            for (field, text) in required
                .into_iter()
                .chain(error.fields.iter().map(|(field, text)| (*field as u8, &**text)))
            {
                out.push(field);
                put_string(out, &text[..text.floor_char_boundary(8192)], encoding);
            }
            out.push(0);
        });
    }
}
