//! What a certificate states.

use std::{
    net::IpAddr,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use ring::digest::{SHA256, digest};
use x509_parser::{extensions::GeneralName, time::ASN1Time, x509::X509Name};

use crate::{
    error::CertificateFault,
    pem::{LoadError, Pem},
};

/// The last second of the year 9999, which is the latest time in a certificate.
pub(super) const MAX_UNIX_SECONDS: u64 = 253_402_300_799;

/// The statements of a certificate, unverified. Its texts may contain any character, and its times
/// lie in the years 1970 to 9999.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateFacts {
    /// The subject's common name, which names a user. `None` unless there is exactly one.
    pub common_name: Option<String>,
    /// The subject's distinguished name.
    pub subject: String,
    /// The serial number, in hexadecimal digits with colons.
    pub serial: String,
    /// The issuer's distinguished name.
    pub issuer: String,
    /// The DNS names and IP addresses among the subject alternative names.
    pub hosts: Vec<String>,
    /// The beginning of the validity.
    pub not_before: SystemTime,
    /// The end of the validity.
    pub not_after: SystemTime,
    /// The SHA-256 of the `SubjectPublicKeyInfo` in DER.
    pub public_key_sha256: [u8; 32],
    /// True if it may sign certificates.
    pub is_authority: bool,
    /// True if it is no authority, and its purposes permit `serverAuth`.
    pub is_for_nodes: bool,
    /// True if it is no authority, and its purposes permit `clientAuth`.
    pub is_for_users: bool,
}

impl CertificateFacts {
    /// Returns the facts of all certificates of a source, in their order: at least one.
    ///
    /// # Errors
    ///
    /// [`LoadError`] if the source is unreadable, malformed, or has no certificate.
    pub fn load(source: &Pem) -> Result<Vec<Self>, LoadError> {
        let text = source.read("certificate")?;
        let all = text.certificates()?;
        all.iter().map(|der| Self::of_der(der).map_err(|fault| text.error(fault))).collect()
    }

    /// Returns the facts of a source's first certificate, if one of the `authorities` has signed it
    /// directly. Ignores all dates, so that an expired certificate can be renewed.
    ///
    /// # Errors
    ///
    /// As for [`CertificateFacts::load`].
    pub fn load_if_signed(source: &Pem, authorities: &Pem) -> Result<Option<Self>, LoadError> {
        let der = source.read("certificate")?.certificates()?.swap_remove(0);
        let is_signed = authorities.read("CA")?.certificates()?.iter().any(|authority| {
            match [&der, authority].map(|der| x509_parser::parse_x509_certificate(der)) {
                [Ok((_, own)), Ok((_, issuer))] => {
                    issuer.is_ca() && own.verify_signature(Some(issuer.public_key())).is_ok()
                }
                _ => false,
            }
        });
        Ok(Self::parse(&der).filter(|_| is_signed))
    }

    /// Returns the facts of a certificate in DER.
    ///
    /// # Errors
    ///
    /// [`CertificateFault::Unusable`].
    pub fn of_der(der: &[u8]) -> Result<Self, CertificateFault> {
        Self::parse(der).ok_or(CertificateFault::Unusable)
    }

    fn parse(der: &[u8]) -> Option<Self> {
        let (_, certificate) = x509_parser::parse_x509_certificate(der).ok()?;
        let names = certificate.subject_alternative_name().ok()?;
        let purposes = certificate.extended_key_usage().ok()?.map(|extension| extension.value);
        let is_authority = certificate.is_ca();
        Some(Self {
            common_name: only_common_name(certificate.subject()),
            subject: certificate.subject().to_string(),
            serial: certificate.raw_serial_as_string(),
            issuer: certificate.issuer().to_string(),
            hosts: names.iter().flat_map(|it| &it.value.general_names).filter_map(host).collect(),
            not_before: system_time(certificate.validity().not_before),
            not_after: system_time(certificate.validity().not_after),
            public_key_sha256: sha256(certificate.public_key().raw),
            is_authority,
            is_for_nodes: !is_authority && purposes.is_none_or(|it| it.server_auth),
            is_for_users: !is_authority && purposes.is_none_or(|it| it.client_auth),
        })
    }
}

pub(super) fn sha256(bytes: &[u8]) -> [u8; 32] {
    digest(&SHA256, bytes).as_ref().try_into().expect("the hash has 32 bytes")
}

fn only_common_name(subject: &X509Name<'_>) -> Option<String> {
    let mut names = subject.iter_common_name();
    let first = names.next()?.as_str().ok()?;
    names.next().is_none().then(|| first.to_owned())
}

fn host(name: &GeneralName<'_>) -> Option<String> {
    match *name {
        GeneralName::DNSName(name) => Some(name.to_owned()),
        GeneralName::IPAddress(octets) => {
            let v4 = <[u8; 4]>::try_from(octets).map(IpAddr::from);
            Some(v4.or(<[u8; 16]>::try_from(octets).map(IpAddr::from)).ok()?.to_string())
        }
        _ => None,
    }
}

fn system_time(time: ASN1Time) -> SystemTime {
    let seconds = u64::try_from(time.timestamp()).unwrap_or(0);
    UNIX_EPOCH + Duration::from_secs(seconds.min(MAX_UNIX_SECONDS))
}
