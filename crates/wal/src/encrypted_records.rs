//! Encrypts the payloads of records, and decrypts them.

use palisade_encryption::{Cipher, Encryptor, TRAILER_BYTES};

use crate::{Position, Record, WalError};

/// Encrypts the records of a log.
#[derive(Debug)]
pub(crate) struct RecordEncryptor {
    encryptor: Encryptor,
    shard: u16,
    /// The last payload, with its trailer. Kept for its capacity.
    payload: Vec<u8>,
}

/// Decrypts the records of a shard's log.
#[derive(Debug)]
pub struct RecordDecryptor {
    cipher: Option<Cipher>,
    shard: u16,
    payload: Vec<u8>,
}

impl RecordEncryptor {
    pub(crate) fn new(cipher: &Cipher, shard: u16) -> Result<Self, WalError> {
        Ok(Self { encryptor: cipher.encryptor()?, shard, payload: Vec::new() })
    }

    /// Returns a record as it is stored at a position.
    pub(crate) fn encrypt(&mut self, record: &Record<'_>, position: Position) -> Record<'_> {
        self.payload.clear();
        self.payload.extend_from_slice(record.payload);
        self.payload.extend_from_slice(&[0; TRAILER_BYTES]);
        let context = record.context(self.shard, position);
        self.encryptor.encrypt(context.as_flattened(), &mut self.payload);
        Record { payload: &self.payload, ..*record }
    }
}

impl RecordDecryptor {
    /// Creates a decryptor. Without a cipher, it returns records as they are.
    pub fn new(cipher: Option<&Cipher>, shard: u16) -> Self {
        Self { cipher: cipher.cloned(), shard, payload: Vec::new() }
    }

    /// Returns the record that was appended, from the one that is stored at a position. Returns
    /// `None` if it was changed, moved, or encrypted with another key.
    pub fn decrypt<'a>(&'a mut self, stored: Record<'a>, position: Position) -> Option<Record<'a>> {
        let Some(cipher) = &self.cipher else { return Some(stored) };
        self.payload.clear();
        self.payload.extend_from_slice(stored.payload);
        let context = stored.context(self.shard, position);
        let payload = cipher.decrypt(context.as_flattened(), &mut self.payload)?;
        Some(Record { payload, ..stored })
    }
}
