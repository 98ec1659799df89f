//! The certificate and the authorities of a node, which are replaced while it runs.

use std::{
    fmt,
    sync::Arc,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use parking_lot::Mutex;
use rustls::{ClientConfig, ServerConfig, pki_types::UnixTime};

use super::{
    configs::{Configs, check_host},
    facts::CertificateFacts,
    trust::{Chain, Purpose, TrustPath},
};
use crate::{
    credentials::Credentials,
    error::CertificateFault,
    pem::{LoadError, Pem, PemText},
};

/// How long before the expiry of a certificate operators are warned.
pub const EXPIRY_WARNING: Duration = Duration::from_hours(30 * 24);

/// The current certificate and authorities of a node. Clones share them. No method reads a file,
/// and the lock is held only to copy a pointer or the status.
///
/// # Examples
///
/// ```
/// use palisade_tls::{Authority, Identity, Pem, Validity};
///
/// let authority = Authority::create("example", Validity::days(3650))?;
/// let node = authority.issue_node(&["db-1"], Validity::days(365))?;
/// let ca = Pem::bytes(authority.certificate_pem());
/// let (certificate, key) = (Pem::bytes(node.certificate_pem), Pem::bytes(node.key_pem));
/// assert!(Identity::load(&ca, (&certificate, &key), "db-1").is_ok());
/// assert!(Identity::load(&ca, (&certificate, &key), "db-2").is_err());
/// # Ok::<(), palisade_tls::IssueError>(())
/// ```
#[derive(Clone)]
pub struct Identity(Arc<Mutex<(Arc<Configs>, IdentityStatus)>>);

/// What operators monitor of an [`Identity`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IdentityStatus {
    /// The earliest expiry of the certificate in use, its intermediates and its authority.
    pub expires_at: SystemTime,
    /// The number of replacements that have taken effect.
    pub generation: u64,
    /// The number of replacements that were refused.
    pub failed_reloads: u64,
    /// True while the files are unusable, so that a restart would fail.
    pub is_reload_failing: bool,
}

impl Identity {
    /// Loads the authorities, and the certificate and key of the node at `host`. Returns the
    /// identity, and the reloader that keeps it up to date.
    ///
    /// # Errors
    ///
    /// [`LoadError`] if a source is unreadable or malformed, if the key is not the certificate's,
    /// or if a peer with the same authorities would refuse the certificate.
    pub fn load(
        authorities: &Pem,
        (chain, key): (&Pem, &Pem),
        host: &str,
    ) -> Result<(Self, Reloader), LoadError> {
        let texts = (authorities.read("CA")?, Credentials::read(chain, key)?);
        let configs = Configs::parse(&texts.0, &texts.1, host)?;
        let status = IdentityStatus {
            expires_at: configs.expires_at,
            generation: 0,
            failed_reloads: 0,
            is_reload_failing: false,
        };
        let identity = Self(Arc::new(Mutex::new((Arc::new(configs), status))));
        let reloader = Reloader {
            identity: identity.clone(),
            host: host.to_owned(),
            last_read: Ok(texts.clone()),
            in_use: texts,
            is_reported: false,
        };
        Ok((identity, reloader))
    }

    /// Returns the configuration for one connection to the client port. It asks for the certificate
    /// of a user, and accepts a client without one.
    pub fn client_port(&self) -> Arc<ServerConfig> {
        self.configs().client_port.clone()
    }

    /// Returns the configuration for one connection to the peer port. It requires the certificate
    /// of a node. The caller checks its name, with [`Verified::is_for_host`].
    pub fn peer_port(&self) -> Arc<ServerConfig> {
        self.configs().peer_port.clone()
    }

    /// Returns the configuration for one connection to the HTTP port. It asks for no certificate.
    pub fn http_port(&self) -> Arc<ServerConfig> {
        self.configs().http_port.clone()
    }

    /// Returns the configuration for one connection to the port of SQL. It asks for no certificate,
    /// and also accepts TLS 1.2, because some drivers have no later version.
    pub fn sql_port(&self) -> Arc<ServerConfig> {
        self.configs().sql_port.clone()
    }

    /// Returns the configuration for dialing a peer port. It presents the node's certificate.
    pub fn to_peer_port(&self) -> Arc<ClientConfig> {
        self.configs().to_peer_port.clone()
    }

    /// Returns the configuration for dialing a client port. It presents no certificate.
    pub fn to_client_port(&self) -> Arc<ClientConfig> {
        self.configs().to_client_port.clone()
    }

    /// Returns the facts of the certificate in use.
    pub fn facts(&self) -> CertificateFacts {
        self.configs().facts.clone()
    }

    /// Returns the expiry, and the counts of replacements.
    pub fn status(&self) -> IdentityStatus {
        self.0.lock().1
    }

    /// Verifies the chain that a user has presented in a session.
    ///
    /// # Errors
    ///
    /// The [`CertificateFault`].
    pub fn verify_user(&self, chain: Chain) -> Result<Verified, CertificateFault> {
        self.verify(chain, Purpose::User)
    }

    /// Verifies the chain that a node has presented in a session, but not its name.
    ///
    /// # Errors
    ///
    /// The [`CertificateFault`].
    pub fn verify_node(&self, chain: Chain) -> Result<Verified, CertificateFault> {
        self.verify(chain, Purpose::Node)
    }

    fn verify(&self, chain: Chain, purpose: Purpose) -> Result<Verified, CertificateFault> {
        let generation = self.status().generation;
        let path = self.configs().trust.verify(&chain, purpose, UnixTime::now())?;
        let facts = CertificateFacts::of_der(&chain[0])?;
        Ok(Verified { identity: self.clone(), generation, chain, purpose, path, facts })
    }

    fn configs(&self) -> Arc<Configs> {
        self.0.lock().0.clone()
    }
}

impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Identity").field(&self.status()).finish()
    }
}

/// The verified certificate of the other side of an open session.
#[derive(Clone, Debug)]
pub struct Verified {
    identity: Identity,
    generation: u64,
    /// Never empty.
    chain: Chain,
    purpose: Purpose,
    path: TrustPath,
    facts: CertificateFacts,
}

impl Verified {
    /// Returns what the certificate states.
    pub fn facts(&self) -> &CertificateFacts {
        &self.facts
    }

    /// Returns the earliest expiry of the certificate, its intermediates and its authority.
    pub fn expires_at(&self) -> SystemTime {
        self.path.expires_at
    }

    /// Returns true if the certificate lists a host, or a wildcard that covers it.
    pub fn is_for_host(&self, host: &str) -> bool {
        check_host(&self.chain[0], host).is_ok()
    }

    /// Returns true if this node's own files were replaced since the session began.
    pub fn predates_reload(&self) -> bool {
        self.identity.status().generation > self.generation
    }

    /// Checks that the node's current authorities accept the certificate at `now`. Verifies no
    /// signature unless the chain has expired or its authority was removed.
    ///
    /// # Errors
    ///
    /// The [`CertificateFault`]: end the session.
    pub fn recheck(&mut self, now: SystemTime) -> Result<(), CertificateFault> {
        let trust = &self.identity.configs().trust;
        if now > self.path.expires_at || !trust.includes(&self.path) {
            let now =
                UnixTime::since_unix_epoch(now.duration_since(UNIX_EPOCH).unwrap_or_default());
            self.path = trust.verify(&self.chain, self.purpose, now)?;
        }
        Ok(())
    }
}

/// The text of the authorities, and of the node's own certificate and key.
type Texts = (PemText, Credentials);

/// Updates an [`Identity`] when the contents of its files change.
#[derive(Debug)]
pub struct Reloader {
    identity: Identity,
    host: String,
    in_use: Texts,
    last_read: Result<Texts, LoadError>,
    /// True if the refusal of `last_read` was returned.
    is_reported: bool,
}

impl Reloader {
    /// Reads the files, which blocks. Returns true if the identity has changed.
    ///
    /// Contents count once two calls in a row have read them, because a list of authorities that is
    /// half written may be well-formed. Refused contents are tried again: they may become valid.
    ///
    /// # Errors
    ///
    /// As for [`Identity::load`], once for each replacement. The identity keeps its certificate.
    pub fn poll(&mut self) -> Result<bool, LoadError> {
        let (authorities, credentials) = &self.in_use;
        let read = authorities.read_again().and_then(|it| Ok((it, credentials.read_again()?)));
        if read != self.last_read {
            (self.last_read, self.is_reported) = (read, false);
            return Ok(false);
        }
        let result = read.and_then(|texts| self.install(texts));
        let status = &mut self.identity.0.lock().1;
        status.is_reload_failing = result.is_err();
        if result.is_err() {
            if self.is_reported {
                return Ok(false);
            }
            self.is_reported = true;
            status.failed_reloads += 1;
        }
        result
    }

    fn install(&mut self, texts: Texts) -> Result<bool, LoadError> {
        if texts == self.in_use {
            return Ok(false);
        }
        let new = Arc::new(Configs::parse(&texts.0, &texts.1, &self.host)?);
        self.in_use = texts;
        let (configs, status) = &mut *self.identity.0.lock();
        status.expires_at = new.expires_at;
        status.generation += 1;
        *configs = new;
        Ok(true)
    }
}
