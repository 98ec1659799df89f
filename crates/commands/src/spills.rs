//! The disks to which the statements of this program spill.

use std::io;

use palisade_encryption::{Cipher, EncryptionKey, Encryptor};
use palisade_server::Config;
use palisade_sql::{NewSpillCipher, SpillCipher, SpillDirectory, SpillDisk};

/// By default, SSTables take up to 7/8 of a node's disk. Spills share the rest with the logs.
const DEFAULT_PART: u64 = 16;

/// Returns the disk of a command that is no node.
pub(crate) fn temporary_disk() -> SpillDisk {
    SpillDisk::temporary(new_cipher)
}

/// Returns the place of a node's spills, which are encrypted if its data is.
pub(crate) fn node_directory(config: &Config) -> SpillDirectory {
    let is_encrypted = config.encryption_key_file.is_some();
    let new_cipher = is_encrypted.then_some::<NewSpillCipher>(new_cipher);
    SpillDirectory { path: config.data_dir.clone(), new_cipher }
}

/// Returns the default of `sql.spill_limit_bytes`. The directory must exist.
pub(crate) fn default_limit_bytes(directory: &SpillDirectory) -> u64 {
    directory.file_system_bytes() / DEFAULT_PART
}

/// A key that encrypts one file of spilled rows, and lives only in memory.
struct RandomCipher {
    cipher: Cipher,
    encryptor: Encryptor,
}

impl SpillCipher for RandomCipher {
    fn encrypt(&mut self, context: &[u8], message: &mut [u8]) {
        self.encryptor.encrypt(context, message);
    }

    fn decrypt(&self, context: &[u8], message: &mut [u8]) -> bool {
        self.cipher.decrypt(context, message).is_some()
    }
}

fn new_cipher() -> io::Result<Box<dyn SpillCipher>> {
    let cipher = Cipher::new(&EncryptionKey::random().map_err(io::Error::other)?);
    let encryptor = cipher.encryptor().map_err(io::Error::other)?;
    Ok(Box::new(RandomCipher { cipher, encryptor }))
}
