//! The authority of a cluster, and the TLS files of its nodes.

use std::{
    io::{self, Write},
    path::{Path, PathBuf},
};

use palisade_server::{NodeConfig, TlsConfig, TlsMode};
use palisade_tls::{Authority, Issued, Validity};
use tempfile::NamedTempFile;

/// Long enough that no node warns of the expiry.
const LIFETIME_DAYS: u32 = 365;

/// The TLS files of a cluster. Running nodes follow their changes.
#[derive(Debug)]
pub struct Certificates {
    dir: PathBuf,
    authority: Authority,
}

impl Certificates {
    /// Creates an authority, and a certificate for each node.
    pub(crate) fn create(dir: &Path, nodes: &[NodeConfig]) -> io::Result<Self> {
        let authority = Authority::create("Local cluster", Validity::days(LIFETIME_DAYS));
        let created = Self { dir: dir.to_owned(), authority: authority.map_err(io::Error::other)? };
        created.trust(&[&created.authority])?;
        nodes.iter().try_for_each(|node| created.add(node))?;
        Ok(created)
    }

    /// Gives a node a certificate for its host.
    pub(crate) fn add(&self, node: &NodeConfig) -> io::Result<()> {
        let issued =
            self.authority.issue_node(&[node.host.to_string()], Validity::days(LIFETIME_DAYS));
        self.install(node.node.0, &issued.map_err(io::Error::other)?)
    }

    pub(crate) fn config(&self, node: u16, mode: TlsMode) -> TlsConfig {
        let (cert_file, key_file) = (self.cert_file(node), self.key_file(node));
        TlsConfig { ca_file: self.ca_file(), cert_file, key_file, mode }
    }

    /// Returns the authority that has issued the first certificate of each node.
    pub fn authority(&self) -> &Authority {
        &self.authority
    }

    /// Returns the file of the authorities that all nodes and clients trust.
    pub fn ca_file(&self) -> PathBuf {
        self.dir.join("ca.crt")
    }

    /// Returns the file of a node's certificate.
    pub fn cert_file(&self, node: u16) -> PathBuf {
        self.dir.join(format!("node-{node}.crt"))
    }

    /// Returns the file of a node's private key.
    pub fn key_file(&self, node: u16) -> PathBuf {
        self.dir.join(format!("node-{node}.key"))
    }

    /// Replaces the trusted authorities.
    ///
    /// # Errors
    ///
    /// Returns the kernel's error if the file cannot be written.
    pub fn trust(&self, authorities: &[&Authority]) -> io::Result<()> {
        let text: String = authorities.iter().map(|it| it.certificate_pem()).collect();
        replace_private(&self.ca_file(), &text)
    }

    /// Replaces the key of a node, and then its certificate.
    ///
    /// # Errors
    ///
    /// Returns the kernel's error if a file cannot be written.
    pub fn install(&self, node: u16, issued: &Issued) -> io::Result<()> {
        replace_private(&self.key_file(node), &issued.key_pem)?;
        replace_private(&self.cert_file(node), &issued.certificate_pem)
    }
}

/// Replaces a file atomically by one that only its owner can read.
pub(crate) fn replace_private(path: &Path, text: &str) -> io::Result<()> {
    let mut file = NamedTempFile::new_in(path.with_file_name(""))?;
    file.write_all(text.as_bytes())?;
    file.persist(path)?;
    Ok(())
}
