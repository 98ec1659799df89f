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
    loaded: Arc<Mutex<Loaded>>,
}

/// The latest texts that were usable, and their configuration.
#[derive(Clone)]
struct Loaded {
    texts: Texts,
    config: Arc<ClientConfig>,
    /// The errors of the last reload, which were logged.
    errors: Vec<LoadError>,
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
        Ok(Self { loaded: Arc::new(Mutex::new(Loaded { texts, config, errors: Vec::new() })) })
    }

    /// Returns the configuration for one new connection. Reads the files again, which blocks. While
    /// the authorities or the credentials are unusable, their last usable contents count, and the
    /// cause is logged once.
    pub fn config(&self) -> Arc<ClientConfig> {
        let mut loaded = self.loaded.lock().clone();
        loaded.reload();
        let config = loaded.config.clone();
        *self.loaded.lock() = loaded;
        config
    }
}

impl fmt::Debug for ClientTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ClientTls").field(&self.loaded.lock().texts).finish()
    }
}

// The shared value is replaced as a whole, so a panic can't leave it inconsistent.
impl UnwindSafe for ClientTls {}
impl RefUnwindSafe for ClientTls {}

impl Loaded {
    /// Reloads both parts separately, so that an unreadable key keeps no removed authority trusted.
    fn reload(&mut self) {
        let authorities = self.texts.authorities.read_again();
        let own = self.texts.own.as_ref().map(Credentials::read_again).transpose();
        let results = [
            authorities
                .and_then(|it| self.install(Texts { authorities: it, ..self.texts.clone() })),
            own.and_then(|own| self.install(Texts { own, ..self.texts.clone() })),
        ];
        let errors: Vec<_> = results.into_iter().filter_map(Result::err).collect();
        for error in errors.iter().filter(|error| !self.errors.contains(error)) {
            tracing::warn!("{error}; the client keeps the last usable contents");
        }
        self.errors = errors;
    }

    fn install(&mut self, texts: Texts) -> Result<(), LoadError> {
        if texts != self.texts {
            (self.config, self.texts) = (texts.parse()?, texts);
        }
        Ok(())
    }
}

impl Texts {
    fn parse(&self) -> Result<Arc<ClientConfig>, LoadError> {
        let roots = root_store(&self.authorities, self.authorities.certificates()?)?;
        Ok(client_config(roots, self.own.as_ref().map(Credentials::parse).transpose()?))
    }
}
