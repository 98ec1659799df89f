//! `palisade key`: the secret of a cluster, the keys of its clients, and encryption keys.

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand, ValueEnum};
use palisade_encryption::EncryptionKey;
use palisade_server::read_secrets;
use palisade_wire::{AccessRole, ClusterSecret};
use serde_json::json;

use crate::{
    Failure, failed,
    file_argument::is_stream,
    new_files::{NewFile, create_all},
    output::Output,
};

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    command: Command,
    #[command(flatten)]
    output: Output,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Create a file with a new secret, for `secret_file` in the config of all nodes
    Create {
        /// The file to create, or - for standard output
        file: PathBuf,
        /// Create a key for data at rest instead: for `encryption_key_file`, or for backups
        #[arg(long)]
        encryption: bool,
    },
    /// Create a file with a key that is derived from a secret
    Derive {
        /// What the holder of the key may do
        #[arg(long, value_enum)]
        role: RoleArgument,
        /// Which secret, from 1, if the file holds several
        #[arg(long)]
        secret: Option<usize>,
        /// The file with the secret
        secret_file: PathBuf,
        /// The file to create, or - for standard output
        key_file: PathBuf,
    },
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum RoleArgument {
    /// Read and write
    Client,
    /// Read and write, and change ranges, members and modes
    Admin,
}

/// The keys of files that are encrypted.
#[derive(Debug, Args)]
pub(crate) struct EncryptionKeys {
    /// File with the encryption key. Of several, the first one encrypts, and any decrypts
    #[arg(long, value_name = "FILE", global = true)]
    encryption_key_file: Option<PathBuf>,
}

impl EncryptionKeys {
    /// Returns the keys in the file, or none without a file.
    pub(crate) fn read(&self) -> Result<Vec<EncryptionKey>, Failure> {
        read_encryption_keys(self.encryption_key_file.as_deref())
    }
}

/// Returns the keys in a file, or none without a file.
pub(crate) fn read_encryption_keys(file: Option<&Path>) -> Result<Vec<EncryptionKey>, Failure> {
    file.map_or(Ok(Vec::new()), read_secrets).map_err(|error| Failure::Usage(error.to_string()))
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let (file, key) = match &arguments.command {
        Command::Create { file, encryption: true } => {
            (file, EncryptionKey::random().map_err(failed)?.expose())
        }
        Command::Create { file, encryption: false } => (file, new_secret()?.expose()),
        Command::Derive { role, secret, secret_file, key_file } => {
            let role = match role {
                RoleArgument::Client => AccessRole::Client,
                RoleArgument::Admin => AccessRole::Admin,
            };
            let secrets = read_secrets::<ClusterSecret>(secret_file).map_err(failed)?;
            let count = secrets.len();
            let number = secret.or((count == 1).then_some(1)).ok_or_else(|| {
                Failure::Usage(format!("the file holds {count} secrets: choose one with --secret"))
            })?;
            let chosen = number.checked_sub(1).and_then(|at| secrets.get(at)).ok_or_else(|| {
                Failure::Usage(format!("the file holds {count} secrets, and not {number}"))
            })?;
            (key_file, chosen.key(role).expose())
        }
    };
    if is_stream(file) {
        return arguments.output.result(&key, &json!({ "key": key }));
    }
    create_all(&[NewFile::with_key(file.clone(), &key)])?;
    arguments.output.json_result(&json!({ "file": file.to_string_lossy() }))
}

/// Returns a random secret for a cluster.
pub(crate) fn new_secret() -> Result<ClusterSecret, Failure> {
    let mut bytes = [0; ClusterSecret::BYTES];
    getrandom::fill(&mut bytes).map_err(failed)?;
    Ok(ClusterSecret::from_bytes(bytes))
}
