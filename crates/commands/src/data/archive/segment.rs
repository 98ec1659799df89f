//! A segment is a feed file, compressed with zstd, and encrypted as one message if there is a key.
//! Its name is the context of that message.

use std::io::{self, Write};

use palisade_encryption::{Cipher, EncryptionKey, TRAILER_BYTES};

pub(super) fn encode(name: &str, lines: &str, keys: &[EncryptionKey]) -> io::Result<Vec<u8>> {
    let mut bytes = zstd::encode_all(lines.as_bytes(), 0)?;
    if let Some(key) = keys.first() {
        bytes.extend([0; TRAILER_BYTES]);
        Cipher::new(key)
            .encryptor()
            .map_err(io::Error::other)?
            .encrypt(name.as_bytes(), &mut bytes);
    }
    Ok(bytes)
}

pub(super) fn decode(
    name: &str,
    bytes: &[u8],
    keys: &[EncryptionKey],
    to: impl Write,
) -> io::Result<()> {
    let decrypt =
        |key| Some(Cipher::new(key).decrypt(name.as_bytes(), &mut bytes.to_vec())?.to_vec());
    match keys.iter().find_map(decrypt) {
        Some(plain) => zstd::stream::copy_decode(&plain[..], to),
        None if keys.is_empty() => zstd::stream::copy_decode(bytes, to),
        None => Err(io::Error::other("it is damaged, or none of the keys has encrypted it")),
    }
}
