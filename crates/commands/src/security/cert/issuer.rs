//! An authority in its directory, and the files of the certificates that it issues.

use std::{
    fs::DirBuilder,
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use palisade_map::Host;
use palisade_tls::{Authority, CertificateFacts, IssueError, Issued, Pem, Validity};

use crate::{
    Failure,
    credential_file::Kind,
    failed,
    lifetime::{YEAR, date, unix_us},
    new_files::NewFile,
    output::print_error,
    usage,
};

pub(crate) const AUTHORITY_DIR: &str = "authority";
pub(crate) const CA_CERT: &str = "ca.crt";
const CA_KEY: &str = "ca.key";

pub(crate) const AUTHORITY_LIFETIME: Duration = YEAR.saturating_mul(10);
pub(crate) const NODE_LIFETIME: Duration = YEAR.saturating_mul(5);
pub(super) const USER_LIFETIME: Duration = YEAR;

pub(crate) struct Issuer {
    dir: PathBuf,
    authority: Authority,
}

impl Issuer {
    /// Returns a new authority, and writes nothing.
    pub(crate) fn new(dir: &Path, lifetime: Duration) -> Result<Self, Failure> {
        let authority = Authority::create("Palisade authority", Validity::from_now(lifetime));
        Ok(Self { dir: dir.to_owned(), authority: authority.map_err(failed)? })
    }

    /// Reads an authority that has not expired.
    pub(crate) fn load(dir: &Path) -> Result<Self, Failure> {
        if !dir.is_dir() {
            return Err(usage(format_args!(
                "{} is no directory: name the one with {CA_CERT} and {CA_KEY} with --authority, \
                 or create it with `palisade cert authority`",
                dir.display()
            )));
        }
        let (cert_file, key_file) = (dir.join(CA_CERT), dir.join(CA_KEY));
        Kind::PrivateKey.check(&key_file)?;
        let authority =
            Authority::load(&Pem::file(cert_file), &Pem::file(key_file)).map_err(usage)?;
        let issuer = Self { dir: dir.to_owned(), authority };
        if issuer.authority.facts().not_after <= SystemTime::now() {
            let (dir, end) = (dir.display(), issuer.end());
            return Err(failed(format!("the authority in {dir} expired at {end}: replace it")));
        }
        Ok(issuer)
    }

    pub(crate) fn dir(&self) -> &Path {
        &self.dir
    }

    /// Creates the directory unless it exists. Only its owner may enter a new one.
    pub(crate) fn create_dir(&self) -> Result<(), Failure> {
        let created = DirBuilder::new().recursive(true).mode(0o700).create(&self.dir);
        created.map_err(|error| failed(format!("cannot create {}: {error}", self.dir.display())))
    }

    /// Returns the authority's certificate and key, in its directory.
    pub(crate) fn own_files(&self) -> [NewFile; 2] {
        [self.ca_file(&self.dir), NewFile::private(self.dir.join(CA_KEY), self.authority.key_pem())]
    }

    /// Returns a copy of the authority's certificate for a directory.
    pub(crate) fn ca_file(&self, dir: &Path) -> NewFile {
        NewFile::public(dir.join(CA_CERT), self.authority.certificate_pem())
    }

    pub(crate) fn node(&self, hosts: &[String], lifetime: Duration) -> Result<Issued, Failure> {
        if let Some(host) =
            hosts.iter().find(|it| it.parse().is_ok_and(|it: Host| it.is_unspecified()))
        {
            return Err(usage(format_args!("{host} is no address that others can dial")));
        }
        self.issue(lifetime, |validity| self.authority.issue_node(hosts, validity))
    }

    pub(super) fn user(&self, name: &str, lifetime: Duration) -> Result<Issued, Failure> {
        self.issue(lifetime, |validity| self.authority.issue_user(name, validity))
    }

    pub(super) fn renew(
        &self,
        old: &CertificateFacts,
        key_file: &Path,
        lifetime: Duration,
    ) -> Result<Issued, Failure> {
        self.issue(lifetime, |validity| self.authority.renew(old, &Pem::file(key_file), validity))
    }

    fn issue(
        &self,
        lifetime: Duration,
        sign: impl FnOnce(Validity) -> Result<Issued, IssueError>,
    ) -> Result<Issued, Failure> {
        let (validity, own) = (Validity::from_now(lifetime), self.authority.facts());
        let issued = sign(validity).map_err(usage)?;
        if own.not_after < validity.not_after {
            let end = self.end();
            print_error(format_args!("warning: the certificate ends with its authority, at {end}"));
        }
        Ok(issued)
    }

    fn end(&self) -> String {
        date(unix_us(self.authority.facts().not_after))
    }
}

/// Returns the file of a certificate, and that of its key beside it.
pub(crate) fn files_of(issued: Issued, cert_file: PathBuf) -> [NewFile; 2] {
    let key = NewFile::private(key_file_of(&cert_file), issued.key_pem);
    [NewFile::public(cert_file, issued.certificate_pem), key]
}

pub(crate) fn key_file_of(cert_file: &Path) -> PathBuf {
    cert_file.with_extension("key")
}
