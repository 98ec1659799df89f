//! Encrypts the content of a backup in parts, and decrypts it.
//!
//! Each part is a message of [`palisade_encryption`]. All but the last have 64 KiB of the content.
//! The context of a part is the header of the file and the part's number, so parts can't be moved.
//! The content has an end of its own, which shows if the last parts are missing.

use std::io::{self, BufRead, ErrorKind, Read, Write};

use palisade_encryption::{Cipher, EncryptionKey, Encryptor, TRAILER_BYTES};

const PART_BYTES: usize = 64 * 1024;

/// Writes the content of a backup.
pub(crate) struct PartWriter<W> {
    out: W,
    /// `None` if the content is written as it is.
    encryptor: Option<Encryptor>,
    contexts: Contexts,
    part: Vec<u8>,
}

/// Reads the content of a backup.
pub(crate) struct PartReader<R> {
    from: R,
    /// `None` if the content is read as it is.
    cipher: Option<Cipher>,
    contexts: Contexts,
    part: Vec<u8>,
    /// Bytes of the part that were read.
    taken: usize,
}

/// The contexts of the parts of a file.
struct Contexts {
    header: Vec<u8>,
    next_part: u64,
}

impl Contexts {
    fn new(header: &[u8]) -> Self {
        Self { header: header.to_vec(), next_part: 0 }
    }

    fn next(&mut self) -> Vec<u8> {
        self.next_part += 1;
        [&self.header[..], &(self.next_part - 1).to_le_bytes()].concat()
    }
}

impl<W: Write> PartWriter<W> {
    pub(crate) fn new(out: W, header: &[u8], key: Option<&EncryptionKey>) -> io::Result<Self> {
        let encryptor = key.map(|key| Cipher::new(key).encryptor()).transpose();
        let encryptor = encryptor.map_err(io::Error::other)?;
        Ok(Self { out, encryptor, contexts: Contexts::new(header), part: Vec::new() })
    }

    /// Writes the last part.
    pub(crate) fn finish(mut self) -> io::Result<W> {
        self.write_part()?;
        Ok(self.out)
    }

    fn write_part(&mut self) -> io::Result<()> {
        if let Some(encryptor) = &mut self.encryptor {
            self.part.extend_from_slice(&[0; TRAILER_BYTES]);
            encryptor.encrypt(&self.contexts.next(), &mut self.part);
        }
        self.out.write_all(&self.part)?;
        self.part.clear();
        Ok(())
    }
}

impl<W: Write> Write for PartWriter<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.part.len() == PART_BYTES {
            self.write_part()?;
        }
        let taken = bytes.len().min(PART_BYTES - self.part.len());
        self.part.extend_from_slice(&bytes[..taken]);
        Ok(taken)
    }

    /// Does nothing: only the last part may be short.
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl<R: Read> PartReader<R> {
    /// Returns a reader with the key that decrypts the first part, or `None` if none of the keys
    /// does. Without keys, the content is read as it is.
    pub(crate) fn new(from: R, header: &[u8], keys: &[EncryptionKey]) -> io::Result<Option<Self>> {
        let (cipher, contexts) = (keys.first().map(Cipher::new), Contexts::new(header));
        let mut reader = Self { from, cipher, contexts, part: Vec::new(), taken: 0 };
        if keys.is_empty() {
            return Ok(Some(reader));
        }
        reader.read_part()?;
        let context = reader.contexts.next();
        let found = keys.iter().map(Cipher::new).find_map(|cipher| {
            let part = cipher.decrypt(&context, &mut reader.part.clone())?.to_vec();
            Some((Some(cipher), part))
        });
        Ok(found.map(|(cipher, part)| Self { cipher, part, ..reader }))
    }

    /// Reads the next part as it is stored. It is empty at the end of the file.
    fn read_part(&mut self) -> io::Result<()> {
        let stored_bytes = PART_BYTES + self.cipher.as_ref().map_or(0, |_| TRAILER_BYTES);
        self.part.clear();
        self.taken = 0;
        self.from.by_ref().take(stored_bytes as u64).read_to_end(&mut self.part).map(drop)
    }
}

impl<R: Read> BufRead for PartReader<R> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        if self.taken == self.part.len() {
            self.read_part()?;
            if let Some(cipher) = self.cipher.as_ref().filter(|_| !self.part.is_empty()) {
                let content = cipher.decrypt(&self.contexts.next(), &mut self.part);
                let content_bytes = content.map(<[u8]>::len);
                self.part.truncate(content_bytes.unwrap_or(0));
                content_bytes.ok_or(ErrorKind::InvalidData)?;
            }
        }
        Ok(&self.part[self.taken..])
    }

    fn consume(&mut self, bytes: usize) {
        self.taken += bytes;
    }
}

impl<R: Read> Read for PartReader<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let bytes = self.fill_buf()?.read(into)?;
        self.consume(bytes);
        Ok(bytes)
    }
}
