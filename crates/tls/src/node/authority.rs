//! Issues certificates. New keys are ECDSA on P-256, which browsers accept too.

use std::{
    fmt,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, PublicKeyData, SanType, SerialNumber, date_time_ymd,
};
use ring::rand::SystemRandom;
use rustls::pki_types::{CertificateDer, ServerName};
use thiserror::Error;
use x509_parser::parse_x509_certificate;

use super::{
    facts::{CertificateFacts, MAX_UNIX_SECONDS, sha256},
    trust::Chain,
};
use crate::{
    pem::{LoadError, Pem, PemText},
    protocol::server_name,
};

/// Limit on a common name, in characters (RFC 5280).
const MAX_NAME_CHARS: usize = 64;

/// How long before its creation a certificate is valid, for machines whose clocks are behind.
const BACKDATING: Duration = Duration::from_hours(1);

/// Why a certificate is not issued. Not retryable.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum IssueError {
    /// The common name is empty, too long, or has a control character.
    #[error("the name {0:?} must have 1 to 64 characters, and no control character")]
    Name(String),
    /// A host can't be put in a certificate.
    #[error("the host {0:?} is not a DNS name, a wildcard such as *.example.org, or an IP address")]
    Host(String),
    /// The list of hosts is empty.
    #[error("the certificate of a node needs at least one host")]
    NoHost,
    /// The validity ends before it begins, or can't be encoded.
    #[error("a certificate's validity must not end before it begins, and must lie in 1970 to 9999")]
    Validity,
    /// The key of a renewal can't be used.
    #[error(transparent)]
    Key(#[from] LoadError),
    /// Creating the key or signing has failed.
    #[error("cannot sign the certificate: {0}")]
    Signing(String),
}

impl From<rcgen::Error> for IssueError {
    fn from(error: rcgen::Error) -> Self {
        Self::Signing(error.to_string())
    }
}

/// When a certificate is valid. Both ends are included, and rounded down to seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Validity {
    /// The beginning.
    pub not_before: SystemTime,
    /// The end.
    pub not_after: SystemTime,
}

impl Validity {
    /// Returns the validity from an hour ago until `lifetime` from now.
    pub fn from_now(lifetime: Duration) -> Self {
        let now = SystemTime::now();
        let lifetime = lifetime.min(Duration::from_secs(MAX_UNIX_SECONDS));
        Self { not_before: now - BACKDATING, not_after: now + lifetime }
    }

    /// Returns [`Validity::from_now`] for a number of days.
    pub fn days(days: u32) -> Self {
        Self::from_now(Duration::from_hours(24 * u64::from(days)))
    }
}

/// A new certificate with its key.
#[derive(Clone)]
pub struct Issued {
    /// The certificate, followed by any intermediates.
    pub certificate_pem: String,
    /// The private key, in PKCS#8.
    pub key_pem: String,
}

impl fmt::Debug for Issued {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Issued").finish_non_exhaustive()
    }
}

/// A certificate authority with its private key. See [`Identity`](crate::Identity) for an example.
pub struct Authority {
    certificate: CertificateDer<'static>,
    facts: CertificateFacts,
    issuer: Issuer<'static, KeyPair>,
    /// The intermediates from this authority up to its root, which follow each issued certificate.
    chain_pem: String,
}

impl Authority {
    /// Creates an authority with a common name.
    ///
    /// # Errors
    ///
    /// [`IssueError::Name`], [`IssueError::Validity`] or [`IssueError::Signing`].
    pub fn create(name: &str, validity: Validity) -> Result<Self, IssueError> {
        let (mut params, key) = (params(name, validity)?, KeyPair::generate()?);
        // Verifiers find an issuer by its subject, so a successor must have another one.
        let id = sha256(key.der_bytes()).map(|byte| format!("{byte:02x}"))[..8].concat();
        params.distinguished_name.push(DnType::OrganizationalUnitName, id);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let certificate = params.self_signed(&key)?.der().clone();
        let facts = CertificateFacts::of_der(&certificate).expect("it was encoded just now");
        Ok(Self { certificate, facts, issuer: Issuer::new(params, key), chain_pem: String::new() })
    }

    /// Loads the authority among `certificates` to which a key in PKCS#8 belongs.
    ///
    /// # Errors
    ///
    /// [`LoadError`] if a source is unreadable or malformed, or no authority has the key.
    pub fn load(certificates: &Pem, key: &Pem) -> Result<Self, LoadError> {
        let (certificates, key_text) = (certificates.read("CA")?, key.read("CA key")?);
        let key = key_pair(&key_text)?;
        let key_sha256 = sha256(&key.subject_public_key_info());
        let (facts, certificate) = (certificates.certificates()?.into_iter())
            .filter_map(|der| Some((CertificateFacts::of_der(&der).ok()?, der)))
            .filter(|(facts, _)| facts.is_authority && facts.public_key_sha256 == key_sha256)
            .max_by_key(|(facts, _)| facts.not_after)
            .ok_or_else(|| key_text.error(format!("belongs to no authority in {certificates}")))?;
        let issuer = Issuer::from_ca_cert_der(&certificate, key)
            .map_err(|error| certificates.error(format!("can't be used for signing: {error}")))?;
        let chain_pem = intermediates_pem(&certificate, certificates.certificates()?);
        Ok(Self { certificate, facts, issuer, chain_pem })
    }

    /// Returns the authority's own certificate.
    pub fn certificate_pem(&self) -> String {
        to_pem(&self.certificate)
    }

    /// Returns the authority's private key, in PKCS#8.
    pub fn key_pem(&self) -> String {
        self.issuer.key().serialize_pem()
    }

    /// Returns the facts of the authority's own certificate.
    pub fn facts(&self) -> &CertificateFacts {
        &self.facts
    }

    /// Issues the certificate of a node for DNS names, wildcards and IP addresses. Its only purpose
    /// is `serverAuth`, so it can't log in as a user.
    ///
    /// # Errors
    ///
    /// [`IssueError`] for an unusable host or validity, or if signing fails.
    pub fn issue_node(
        &self,
        hosts: &[impl AsRef<str>],
        validity: Validity,
    ) -> Result<Issued, IssueError> {
        self.issue(node_params(hosts, validity)?, &KeyPair::generate()?)
    }

    /// Issues the certificate of a user. Its only purpose is `clientAuth`.
    ///
    /// # Errors
    ///
    /// [`IssueError::Name`], [`IssueError::Validity`] or [`IssueError::Signing`].
    pub fn issue_user(&self, user: &str, validity: Validity) -> Result<Issued, IssueError> {
        self.issue(user_params(user, validity)?, &KeyPair::generate()?)
    }

    /// Issues another certificate for the hosts or the user of `old`, and for its key in PKCS#8.
    ///
    /// # Errors
    ///
    /// [`IssueError::Key`] if the key is unusable or not that of `old`, or any error of issuing.
    pub fn renew(
        &self,
        old: &CertificateFacts,
        key: &Pem,
        validity: Validity,
    ) -> Result<Issued, IssueError> {
        let key_text = key.read("key")?;
        let key = key_pair(&key_text)?;
        if sha256(&key.subject_public_key_info()) != old.public_key_sha256 {
            return Err(key_text.error("does not belong to the certificate").into());
        }
        if old.is_authority {
            return Err(key_text.error("belongs to an authority, not a node or a user").into());
        }
        let params = if old.is_for_users && (old.hosts.is_empty() || !old.is_for_nodes) {
            user_params(old.common_name.as_deref().unwrap_or_default(), validity)?
        } else {
            node_params(&old.hosts, validity)?
        };
        self.issue(params, &key)
    }

    fn issue(&self, mut params: CertificateParams, key: &KeyPair) -> Result<Issued, IssueError> {
        // rcgen derives the serial number from the key, which a renewal keeps.
        let serial = ring::rand::generate::<[u8; 16]>(&SystemRandom::new())
            .map_err(|_| IssueError::Signing("the system has no random bytes".to_owned()))?;
        params.serial_number = Some(SerialNumber::from_slice(&serial.expose()));
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.use_authority_key_identifier_extension = true;
        let certificate = params.signed_by(key, &self.issuer)?;
        // rcgen keeps one attribute of each type, so it changes a name such as "DC=a, DC=b".
        match [certificate.der(), &self.certificate].map(|der| parse_x509_certificate(der)) {
            [Ok((_, new)), Ok((_, own))] if new.issuer().as_raw() == own.subject().as_raw() => {
                let certificate_pem = certificate.pem() + &self.chain_pem;
                Ok(Issued { certificate_pem, key_pem: key.serialize_pem() })
            }
            _ => Err(IssueError::Signing(
                "the authority's name repeats an attribute: use its own tools".to_owned(),
            )),
        }
    }
}

impl fmt::Debug for Authority {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Authority").field(&self.facts).finish()
    }
}

/// Returns `first` and its issuers among `others`, without the root.
fn intermediates_pem(first: &CertificateDer<'static>, mut others: Chain) -> String {
    let facts = |der: &CertificateDer<'_>| CertificateFacts::of_der(der).ok();
    let (mut text, mut next) = (String::new(), Some(first.clone()));
    while let Some(der) = next
        && let Some(own) = facts(&der).filter(|it| it.issuer != it.subject)
    {
        text += &to_pem(&der);
        others.retain(|other| *other != der);
        next =
            others.iter().find(|it| facts(it).is_some_and(|it| it.subject == own.issuer)).cloned();
    }
    text
}

fn to_pem(certificate: &CertificateDer<'_>) -> String {
    let config = pem::EncodeConfig::new().set_line_ending(pem::LineEnding::LF);
    pem::encode_config(&pem::Pem::new("CERTIFICATE", certificate.to_vec()), config)
}

fn key_pair(text: &PemText) -> Result<KeyPair, LoadError> {
    KeyPair::try_from(&text.private_key()?).map_err(|_| {
        text.error("must be RSA, P-256, P-384 or Ed25519 in PKCS#8, which `openssl pkey` writes")
    })
}

fn node_params(
    hosts: &[impl AsRef<str>],
    validity: Validity,
) -> Result<CertificateParams, IssueError> {
    if hosts.is_empty() {
        return Err(IssueError::NoHost);
    }
    let mut params = params("Palisade node", validity)?;
    let names = hosts.iter().map(|host| alternative_name(host.as_ref()));
    params.subject_alt_names = names.collect::<Result<_, _>>()?;
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    Ok(params)
}

fn user_params(user: &str, validity: Validity) -> Result<CertificateParams, IssueError> {
    let mut params = params(user, validity)?;
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    Ok(params)
}

fn params(common_name: &str, validity: Validity) -> Result<CertificateParams, IssueError> {
    let chars = common_name.chars().count();
    if !(1..=MAX_NAME_CHARS).contains(&chars) || common_name.contains(char::is_control) {
        return Err(IssueError::Name(common_name.to_owned()));
    }
    if validity.not_after < validity.not_before {
        return Err(IssueError::Validity);
    }
    let date = |time: SystemTime| match time.duration_since(UNIX_EPOCH) {
        Ok(since) if since.as_secs() <= MAX_UNIX_SECONDS => Ok(date_time_ymd(1970, 1, 1) + since),
        _ => Err(IssueError::Validity),
    };
    let mut params = CertificateParams::default();
    (params.not_before, params.not_after) = (date(validity.not_before)?, date(validity.not_after)?);
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, common_name);
    Ok(params)
}

fn alternative_name(host: &str) -> Result<SanType, IssueError> {
    let domain = host.strip_prefix("*.");
    match (server_name(domain.unwrap_or(host)), domain) {
        (Ok(ServerName::IpAddress(ip)), None) => Ok(SanType::IpAddress(ip.into())),
        (Ok(ServerName::DnsName(name)), None) => Ok(SanType::DnsName(name.as_ref().try_into()?)),
        // Verifiers ignore a wildcard directly below a top-level domain.
        (Ok(ServerName::DnsName(name)), Some(_)) if name.as_ref().contains('.') => {
            Ok(SanType::DnsName(format!("*.{}", name.as_ref()).try_into()?))
        }
        _ => Err(IssueError::Host(host.to_owned())),
    }
}
