//! `palisade cert renew`.
//!
//! A renewal keeps the key, so it replaces one file with one rename: neither a running node nor a
//! crash can find a certificate beside the wrong key.

use std::{
    fs::{self, File},
    io::{self, Write},
    os::unix::fs::{MetadataExt, fchown},
    path::{Path, PathBuf},
    time::Duration,
};

use clap::Args;
use palisade_tls::{CertificateFacts, Pem, Validity};
use serde_json::json;
use tempfile::NamedTempFile;

use super::{
    issuer::{AUTHORITY_DIR, CA_CERT, Issuer, key_file_of},
    show::{first_certificate, holder},
};
use crate::{
    Failure,
    credential_file::Kind,
    failed,
    file_argument::no_stream,
    lifetime::{self, expiry, unix_us},
    output::Output,
    usage,
};

#[derive(Debug, Args)]
pub(super) struct Renew {
    /// Certificates of nodes or users. The key of NAME.crt must be in NAME.key
    #[arg(required = true, value_parser = no_stream())]
    files: Vec<PathBuf>,
    /// Directory of the authority
    #[arg(long, value_name = "DIR", default_value = AUTHORITY_DIR)]
    authority: PathBuf,
    /// How long they are valid, such as 90d [default: as long as the old ones]
    #[arg(long, value_name = "DURATION", value_parser = lifetime::parse)]
    lifetime: Option<Duration>,
    /// Also renew the certificates that an authority in this file has signed
    #[arg(long, value_name = "FILE")]
    old_ca_file: Option<PathBuf>,
}

impl Renew {
    /// Replaces no file unless all certificates can be renewed.
    pub(super) fn run(&self, output: Output) -> Result<(), Failure> {
        let issuer = Issuer::load(&self.authority)?;
        let texts = self.files.iter().map(|file| self.renewed(&issuer, file));
        let mut json = Vec::new();
        for (file, text) in self.files.iter().zip(texts.collect::<Result<Vec<_>, _>>()?) {
            let name = file.to_string_lossy();
            replace(file, &text)
                .map_err(|error| failed(format!("cannot replace {name}: {error}")))?;
            let new = first_certificate(file)?;
            let expires_us = Some(unix_us(new.not_after));
            output.step(format_args!(
                "renewed {name} for {}: it {}",
                holder(&new),
                expiry(expires_us)
            ))?;
            json.push(json!({ "cert_file": name, "expires_us": expires_us }));
        }
        output.json_result(&json)
    }

    /// Returns the new text of a certificate's file.
    fn renewed(&self, issuer: &Issuer, file: &Path) -> Result<String, Failure> {
        let old = self.verified(file)?;
        let obstacle = if old.is_authority {
            "it is an authority. Create its successor with `palisade cert authority`"
        } else if Kind::all_in(file).contains(&Kind::PrivateKey) {
            "it also holds a private key, which would be lost. Move that to a file of its own"
        } else if old.is_for_nodes && old.is_for_users && !old.hosts.is_empty() {
            "it is valid for both a node and a user. Use `palisade cert node` or `cert user`"
        } else {
            let lifetime = self.lifetime.unwrap_or_else(|| lifetime_of(&old));
            return Ok(issuer.renew(&old, &key_file_of(file), lifetime)?.certificate_pem);
        };
        Err(usage(format_args!("cannot renew {}: {obstacle}", file.display())))
    }

    /// Returns a certificate unless it is foreign: its names would become those of the new one.
    fn verified(&self, file: &Path) -> Result<CertificateFacts, Failure> {
        for ca_file in [self.authority.join(CA_CERT)].iter().chain(&self.old_ca_file) {
            let signed = CertificateFacts::load_if_signed(&Pem::file(file), &Pem::file(ca_file));
            if let Some(facts) = signed.map_err(usage)? {
                return Ok(facts);
            }
        }
        Err(usage(format_args!(
            "cannot renew {}: another authority has signed it. Name that one with --authority, or \
             with --old-ca-file to replace it",
            file.display()
        )))
    }
}

/// Returns a lifetime without the backdating, which each renewal would otherwise add to it.
fn lifetime_of(old: &CertificateFacts) -> Duration {
    let length = |it: Validity| it.not_after.duration_since(it.not_before).unwrap_or_default();
    let whole = length(Validity { not_before: old.not_before, not_after: old.not_after });
    let backdating = length(Validity::from_now(Duration::ZERO));
    if whole > backdating { whole - backdating } else { whole }
}

/// Replaces a file atomically and durably. Keeps its owner, its mode and symbolic links to it.
fn replace(path: &Path, text: &str) -> io::Result<()> {
    let path = fs::canonicalize(path)?;
    let (old, dir) = (path.metadata()?, path.with_file_name("."));
    let mut new = NamedTempFile::new_in(&dir)?;
    new.write_all(text.as_bytes())?;
    fchown(&new, Some(old.uid()), Some(old.gid()))?;
    new.as_file().set_permissions(old.permissions())?;
    new.as_file().sync_all()?;
    new.persist(&path)?;
    File::open(dir)?.sync_all()
}
