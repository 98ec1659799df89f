//! Why a TLS session fails.

use std::io;

use rustls::{AlertDescription, CertificateError, InvalidMessage};
use thiserror::Error;

use crate::algorithms::is_supported_key;

/// Why a TLS session does not begin, or ends. Only [`TlsError::Broken`] is retryable without a
/// change of a certificate, a setting or a clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum TlsError {
    /// This side refuses the certificate of the other side.
    #[error("the other side's certificate {0}")]
    TheirCertificate(CertificateFault),
    /// The other side refuses the certificate of this side.
    #[error("the other side refuses this side's certificate, which {0}")]
    OwnCertificate(CertificateFault),
    /// The other side has answered with another protocol.
    #[error("the other side does not speak TLS: check the port, and the node's `[tls]` section")]
    NoTls,
    /// The two sides have no version or algorithm in common.
    #[error("the two sides share no TLS version or algorithm: TLS 1.3 is required")]
    Incompatible,
    /// No certificate can be valid for the host.
    #[error("TLS needs a host that is a valid DNS name or an IP address")]
    InvalidHost,
    /// A record was damaged, or violates the protocol.
    #[error("a TLS record was damaged, or violates the protocol")]
    Broken,
}

/// What is wrong with a certificate. The text continues a sentence about the certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum CertificateFault {
    /// The certificate or one of its issuers has expired.
    #[error("has expired: renew it, and check the dates of its issuers")]
    Expired,
    /// The validity of the certificate or of one of its issuers has not begun.
    #[error("is not valid yet: check the clocks")]
    NotYetValid,
    /// The other side reports one of the two faults above. TLS has one alert for both.
    #[error("has expired or is not valid yet: renew it, or check the clocks")]
    OutsideValidity,
    /// No chain leads from the certificate to a trusted authority.
    #[error("is not from a trusted authority: check the CA file, and add any intermediates")]
    ForeignAuthority,
    /// The certificate does not list the host.
    #[error("is not valid for the host: its subject alternative names must include the host")]
    WrongName,
    /// A user's certificate stands for a node, or the reverse.
    #[error("has the wrong purpose: a node needs serverAuth, and a user clientAuth")]
    WrongPurpose,
    /// A certificate is required, and none was presented.
    #[error("is missing: the peer port admits only nodes, and clients need the `client_port`")]
    Missing,
    /// The certificate is malformed, or uses a feature that is not supported.
    #[error(
        "is malformed or unsupported: it must be X.509 version 3, not an authority's own, with at \
         most four intermediates. Each issuer must sign with RSA and SHA-2, with P-256 or P-384 \
         and SHA-256 or SHA-384, or with Ed25519"
    )]
    Unusable,
}

impl TlsError {
    /// Returns the TLS error within an error of a stream, or `None` if the transport has failed.
    pub fn of_io(error: &io::Error) -> Option<Self> {
        let inner = error.get_ref()?;
        let of_rustls = || inner.downcast_ref::<rustls::Error>().cloned().map(Self::from);
        inner.downcast_ref().copied().or_else(of_rustls)
    }

    /// Returns true if another attempt may succeed without any change.
    pub fn is_retryable(self) -> bool {
        self == Self::Broken
    }

    /// Returns the name in metrics and in the audit log.
    pub fn name(self) -> &'static str {
        match self {
            Self::TheirCertificate(fault) => fault.name(),
            Self::OwnCertificate(_) => "own_certificate",
            Self::NoTls => "no_tls",
            Self::Incompatible => "tls_version",
            Self::InvalidHost => CertificateFault::WrongName.name(),
            Self::Broken => "invalid_tls",
        }
    }

    fn of_alert(alert: AlertDescription) -> Self {
        use AlertDescription as Alert;
        Self::OwnCertificate(match alert {
            Alert::CertificateExpired => CertificateFault::OutsideValidity,
            // The second is a wrong signature, as by another authority of the same name.
            Alert::UnknownCA | Alert::DecryptError => CertificateFault::ForeignAuthority,
            Alert::BadCertificate => CertificateFault::WrongName,
            Alert::UnsupportedCertificate => CertificateFault::WrongPurpose,
            Alert::CertificateRequired => CertificateFault::Missing,
            Alert::CertificateUnknown => CertificateFault::Unusable,
            Alert::ProtocolVersion | Alert::HandshakeFailure | Alert::InsufficientSecurity => {
                return Self::Incompatible;
            }
            _ => return Self::Broken,
        })
    }
}

impl From<rustls::Error> for TlsError {
    fn from(error: rustls::Error) -> Self {
        use rustls::Error;
        match error {
            Error::InvalidCertificate(_) | Error::NoCertificatesPresented => {
                Self::TheirCertificate(CertificateFault::of(&error))
            }
            Error::AlertReceived(alert) => Self::of_alert(alert),
            Error::PeerIncompatible(_) => Self::Incompatible,
            Error::InvalidMessage(
                InvalidMessage::InvalidContentType | InvalidMessage::UnknownProtocolVersion,
            ) => Self::NoTls,
            _ => Self::Broken,
        }
    }
}

impl From<TlsError> for io::Error {
    fn from(error: TlsError) -> Self {
        Self::new(io::ErrorKind::InvalidData, error)
    }
}

impl CertificateFault {
    /// Returns the fault for an error of a verification.
    pub(crate) fn of(error: &rustls::Error) -> Self {
        use CertificateError as Cause;
        match error {
            rustls::Error::NoCertificatesPresented => Self::Missing,
            rustls::Error::InvalidCertificate(cause) => match cause {
                Cause::Expired | Cause::ExpiredContext { .. } => Self::Expired,
                Cause::NotValidYet | Cause::NotValidYetContext { .. } => Self::NotYetValid,
                Cause::UnsupportedSignatureAlgorithmForPublicKeyContext {
                    public_key_algorithm_id,
                    ..
                } if !is_supported_key(public_key_algorithm_id) => Self::Unusable,
                // The last is another authority with the same name.
                Cause::UnknownIssuer
                | Cause::BadSignature
                | Cause::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => {
                    Self::ForeignAuthority
                }
                Cause::NotValidForName | Cause::NotValidForNameContext { .. } => Self::WrongName,
                Cause::InvalidPurpose | Cause::InvalidPurposeContext { .. } => Self::WrongPurpose,
                _ => Self::Unusable,
            },
            _ => Self::Unusable,
        }
    }

    fn name(self) -> &'static str {
        match self {
            Self::Expired | Self::OutsideValidity => "certificate_expired",
            Self::NotYetValid => "certificate_not_yet_valid",
            Self::ForeignAuthority => "certificate_authority",
            Self::WrongName => "certificate_name",
            Self::WrongPurpose => "certificate_purpose",
            Self::Missing => "certificate_missing",
            Self::Unusable => "certificate_unusable",
        }
    }
}
