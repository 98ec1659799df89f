//! The TLS settings of a client, as a program states them.

use std::path::Path;

use palisade_tls::Pem;

/// The authorities that a client trusts, and its own certificate if it logs in with one.
///
/// The client then uses TLS 1.3 for every connection, and verifies each node for the host by which
/// it dials the node. It reads files again for each new connection, so they may be replaced while
/// it runs. Connecting fails with [`InvalidCredentials`](crate::ClientError::InvalidCredentials) if
/// they are unusable.
///
/// # Examples
///
/// ```
/// use palisade_client::{ClientBuilder, TlsOptions};
///
/// let tls = TlsOptions::ca_file("ca.crt").certificate_files("ann.crt", "ann.key");
/// let builder = ClientBuilder::new().tls(tls);
/// ```
#[derive(Clone, Debug)]
#[must_use]
pub struct TlsOptions {
    pub(super) authorities: Pem,
    /// The certificate, and its key.
    pub(super) certificate: Option<(Pem, Pem)>,
    pub(super) server_name: Option<String>,
}

impl TlsOptions {
    /// Trusts the authorities in a PEM file of at most 4 MiB, and no others.
    pub fn ca_file(path: impl AsRef<Path>) -> Self {
        Self { authorities: Pem::file(path), certificate: None, server_name: None }
    }

    /// Trusts the authorities in a PEM text, and no others.
    pub fn ca_pem(text: impl AsRef<[u8]>) -> Self {
        Self { authorities: Pem::bytes(text.as_ref()), certificate: None, server_name: None }
    }

    /// Logs in as the user in the common name of a certificate. Any intermediates follow the
    /// certificate in its PEM file. The private key has no passphrase.
    pub fn certificate_files(self, certificate: impl AsRef<Path>, key: impl AsRef<Path>) -> Self {
        Self { certificate: Some((Pem::file(certificate), Pem::file(key))), ..self }
    }

    /// Like [`TlsOptions::certificate_files`], with the contents of the files.
    pub fn certificate_pem(self, certificate: impl AsRef<[u8]>, key: impl AsRef<[u8]>) -> Self {
        let certificate = Some((Pem::bytes(certificate.as_ref()), Pem::bytes(key.as_ref())));
        Self { certificate, ..self }
    }

    /// Verifies the addresses with which the client is opened for this DNS name or IP address,
    /// instead of their own hosts. Use it for a forwarded port, whose host no certificate lists.
    ///
    /// The addresses that the cluster advertises are still verified for their own hosts.
    pub fn server_name(self, host: impl Into<String>) -> Self {
        Self { server_name: Some(host.into()), ..self }
    }
}
