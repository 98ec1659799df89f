//! The commands that decide which certificates of users a cluster accepts.

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use palisade_access::{PolicyChange, PublicKeyHash};

use super::administrator::Administrator;
use crate::{Failure, lifetime::date, output::print_error, security::cert::show::certificates};

#[derive(Debug, Subcommand)]
pub(super) enum Command {
    /// Let a user log in with certificates that have its name as their common name
    EnableCerts {
        /// Name of the user
        user: String,
    },
    /// End a user's logins with certificates, and revoke those that it has
    DisableCerts {
        /// Name of the user
        user: String,
    },
    /// Revoke the certificates of one key, or all that a user has at present
    RevokeCert(Certificates),
    /// Accept a new certificate that is dated before the revocation of all of its user's
    AcceptCert {
        /// The certificate
        file: PathBuf,
    },
    /// Take back a revocation, such as one whose certificates have expired
    RestoreCert(Certificates),
}

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
pub(super) struct Certificates {
    /// A certificate. Its renewals have the same key, and are included
    file: Option<PathBuf>,
    /// The hash of a key, from `palisade cert show` or the audit log; not a fingerprint
    #[arg(long, value_name = "HASH", value_parser = parse_key_hash)]
    key_hash: Option<PublicKeyHash>,
    /// All certificates of this user
    #[arg(long)]
    user: Option<String>,
}

impl Certificates {
    fn key(&self) -> Result<PublicKeyHash, Failure> {
        match &self.file {
            Some(file) => Ok(user_and_key(file)?.1),
            None => {
                print_error(format_args!(
                    "warning: the cluster can't check a hash. It must be that of the key, and not \
                     the certificate's fingerprint"
                ));
                Ok(self.key_hash.expect("one of the arguments is required"))
            }
        }
    }
}

impl Command {
    pub(super) async fn run(self, admin: &Administrator) -> Result<(), Failure> {
        let change = match self {
            Self::EnableCerts { user } => return enable(admin, &user, Vec::new()).await,
            Self::DisableCerts { user } => PolicyChange::DisableCertificates { user },
            Self::RevokeCert(Certificates { user: Some(user), .. }) => {
                PolicyChange::RevokeCertificates { user }
            }
            Self::RevokeCert(chosen) => PolicyChange::RevokeCertificate { key: chosen.key()? },
            Self::RestoreCert(Certificates { user: Some(user), .. }) => {
                PolicyChange::RestoreCertificates { user }
            }
            Self::RestoreCert(chosen) => PolicyChange::RestoreCertificate { key: chosen.key()? },
            Self::AcceptCert { file } => {
                let (user, key) = user_and_key(&file)?;
                PolicyChange::AcceptCertificate { user, key }
            }
        };
        admin.change(vec![change]).await
    }
}

/// Enables the certificates of a user, in one update with the `changes` before it.
pub(super) async fn enable(
    admin: &Administrator,
    user: &str,
    mut changes: Vec<PolicyChange>,
) -> Result<(), Failure> {
    let cutoff_us = admin.policy().await?.certificate_cutoff_us(user);
    changes.push(PolicyChange::EnableCertificates { user: user.to_owned() });
    admin.change(changes).await?;
    if let Some(cutoff) = cutoff_us.map(date) {
        print_error(format_args!(
            "warning: the certificates of {user} that begin by {cutoff} stay revoked. For a new \
             one that is backdated, run `palisade user accept-cert FILE`"
        ));
    }
    Ok(())
}

pub(super) fn parse_key_hash(text: &str) -> Result<PublicKeyHash, String> {
    PublicKeyHash::from_hex(text)
        .ok_or_else(|| "the hash of a key has 64 hexadecimal digits".into())
}

fn user_and_key(file: &Path) -> Result<(String, PublicKeyHash), Failure> {
    let of_users = certificates(file)?.into_iter().filter(|it| it.is_for_users);
    let named =
        of_users.filter_map(|it| Some((it.common_name?, PublicKeyHash(it.public_key_sha256))));
    let [only] = Vec::from_iter(named).try_into().map_err(|all: Vec<_>| {
        let (file, count) = (file.display(), all.len());
        Failure::Usage(format!("{file} must hold one certificate of a user, and has {count}"))
    })?;
    Ok(only)
}
