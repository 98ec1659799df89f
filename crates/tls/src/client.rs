//! The TLS settings of a client.

use std::{
    fmt,
    panic::{RefUnwindSafe, UnwindSafe},
    sync::Arc,
};

use parking_lot::Mutex;
use rustls::ClientConfig;

use crate::{
    credentials::{Credentials, root_store},
    pem::{LoadError, Pem, PemText},
    protocol::client_config,
};

/// The authorities that a client trusts, and its certificate if it has one. Clones share both.
///
/// # Examples
///
/// ```no_run
/// use palisade_tls::{ClientTls, Pem, server_name};
///
/// let (certificate, key) = (Pem::file("alice.crt"), Pem::file("alice.key"));
/// let tls = ClientTls::load(&Pem::file("ca.crt"), Some((&certificate, &key)))?;
/// let session = rustls::ClientConnection::new(tls.config(), server_name("db-1")?)?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone)]
pub struct ClientTls {
    /// The latest texts that were usable, and their configuration.
    loaded: Arc<Mutex<(Texts, Arc<ClientConfig>)>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Texts {
    authorities: PemText,
    own: Option<Credentials>,
}

impl ClientTls {
    /// Loads one or more authorities, and the client's own certificate and key. Intermediates
    /// follow the certificate.
    ///
    /// # Errors
    ///
    /// [`LoadError`] if a source is unreadable or malformed, or the key is not the certificate's.
    pub fn load(authorities: &Pem, own: Option<(&Pem, &Pem)>) -> Result<Self, LoadError> {
        let authorities = authorities.read("CA")?;
        let own = own.map(|(chain, key)| Credentials::read(chain, key)).transpose()?;
        let texts = Texts { authorities, own };
        let config = texts.parse()?;
        Ok(Self { loaded: Arc::new(Mutex::new((texts, config))) })
    }

    /// Returns the configuration for one new connection. Reads the files again, which blocks. While
    /// they are unusable, as in the middle of a replacement, the last usable contents count.
    pub fn config(&self) -> Arc<ClientConfig> {
        let (old, config) = self.loaded.lock().clone();
        if let Ok(texts) = old.read_again()
            && texts != old
            && let Ok(config) = texts.parse()
        {
            *self.loaded.lock() = (texts, config.clone());
            return config;
        }
        config
    }
}

impl fmt::Debug for ClientTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ClientTls").field(&self.loaded.lock().0).finish()
    }
}

// The shared value is replaced as a whole, so a panic can't leave it inconsistent.
impl UnwindSafe for ClientTls {}
impl RefUnwindSafe for ClientTls {}

impl Texts {
    fn read_again(&self) -> Result<Self, LoadError> {
        let own = self.own.as_ref().map(Credentials::read_again).transpose()?;
        Ok(Self { authorities: self.authorities.read_again()?, own })
    }

    fn parse(&self) -> Result<Arc<ClientConfig>, LoadError> {
        let roots = root_store(&self.authorities, self.authorities.certificates()?)?;
        Ok(client_config(roots, self.own.as_ref().map(Credentials::parse).transpose()?))
    }
}
