//! The sections `[tls]` and `[http]`.

use std::path::PathBuf;

use palisade_map::Host;
use palisade_tls::{Identity, LoadError, Pem, Reloader};
use serde::{Deserialize, Serialize};

/// The certificates of a node, in PEM files. A running node follows changes of their contents.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TlsConfig {
    /// The authorities that sign the certificates of nodes and users.
    pub ca_file: PathBuf,
    /// The certificate for the node's advertised host, followed by any intermediates.
    pub cert_file: PathBuf,
    /// The private key of that certificate, without a passphrase.
    pub key_file: PathBuf,
    /// Whether connections without TLS are permitted too.
    #[serde(default)]
    pub mode: TlsMode,
}

impl TlsConfig {
    /// Reads and checks the files for the node at `host`, as its start does.
    ///
    /// # Errors
    ///
    /// [`LoadError`], which names the file and the cause. Not retryable.
    pub fn load(&self, host: &Host) -> Result<(Identity, Reloader), LoadError> {
        let [ca, chain, key] = [&self.ca_file, &self.cert_file, &self.key_file].map(Pem::file);
        Identity::load(&ca, (&chain, &key), &host.to_string())
    }
}

/// Whether a node with a certificate also permits connections without TLS.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum TlsMode {
    /// Every connection of a client or a peer uses TLS.
    #[default]
    Required,
    /// Accepts both, and dials a peer without TLS if it speaks none. For a change-over.
    Optional,
}

/// Settings of the HTTP endpoint at `metrics_address`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct HttpConfig {
    /// Requests need the token of a user.
    pub require_token: bool,
    /// Whether the endpoint uses TLS. `None` follows the section `[tls]`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tls: Option<bool>,
}

impl HttpConfig {
    pub(super) fn is_default(&self) -> bool {
        *self == Self::default()
    }
}
