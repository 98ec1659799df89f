//! Why a login is refused.

use bytes::{BufMut, BytesMut};
use thiserror::Error;

use crate::{Decode, Encode, Reader, WireError};

/// Why a node refuses a login, or ends a connection whose credential is no longer valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("{}", self.message())]
#[non_exhaustive]
pub enum LoginRefusal {
    /// The port or the credential needs TLS.
    TlsNeeded = 1,
    /// No user has the token.
    UnknownToken = 2,
    /// The lifetime of the token has ended.
    TokenExpired = 3,
    /// The common name of the certificate is no user.
    UnknownUser = 4,
    /// The certificate was revoked.
    CertificateRevoked = 5,
    /// The certificate has expired while the connection was open.
    CertificateExpired = 6,
    /// The certificate of a peer is not valid for the host of its node.
    NotANode = 7,
    /// The node has no recent evidence that it knows the current users. Retryable.
    UsersUnknown = 8,
    /// The user has as many connections as it may. Retryable.
    UserLimit = 9,
    /// The source address has as many connections as it may. Retryable.
    AddressLimit = 10,
    /// The user may not log in with a certificate.
    CertificatesDisabled = 11,
    /// All certificates of the user were revoked after the validity of this one began.
    CertificateTooOld = 12,
}

impl LoginRefusal {
    /// Returns true if the same login may succeed later.
    pub fn is_retryable(self) -> bool {
        matches!(self, Self::UsersUnknown | Self::UserLimit | Self::AddressLimit)
    }

    /// Returns the cause, and what to do about it.
    pub fn message(self) -> &'static str {
        match self {
            Self::TlsNeeded => {
                "the node requires TLS: configure the authority of the cluster (`--ca-file`)"
            }
            Self::UnknownToken => "the token was revoked, or is not one of this cluster",
            Self::TokenExpired => {
                "the token has expired: create another with `palisade user token`"
            }
            Self::UnknownUser => {
                "the certificate names no user of this cluster: see `palisade user list`"
            }
            Self::CertificateRevoked => "the certificate was revoked",
            Self::CertificatesDisabled => "logins with a certificate are not enabled for the user",
            Self::CertificateTooOld => {
                "the certificate was revoked with all earlier ones of its user. If it is a new \
                 one that its issuer has backdated, run `palisade user accept-cert`"
            }
            Self::CertificateExpired => "the certificate has expired",
            Self::NotANode => {
                "the certificate is not valid for the host of the node that presents it"
            }
            Self::UsersUnknown => {
                "the node can't confirm the current users: it is starting or cut off, or range 0 \
                 has no majority. Keys still work"
            }
            Self::UserLimit => {
                "the user has reached its limit of connections: share clients, or raise \
                 `limits.connections_per_user`"
            }
            Self::AddressLimit => {
                "the source address has reached its limit of connections: share clients, or \
                 raise `limits.connections_per_address`"
            }
        }
    }

    /// Returns the name in metrics and in the audit log.
    pub fn name(self) -> &'static str {
        match self {
            Self::TlsNeeded => "tls_needed",
            Self::UnknownToken => "unknown_token",
            Self::TokenExpired => "token_expired",
            Self::UnknownUser => "unknown_user",
            Self::CertificateRevoked => "certificate_revoked",
            Self::CertificateExpired => "certificate_expired",
            Self::CertificatesDisabled => "certificates_disabled",
            Self::CertificateTooOld => "certificate_too_old",
            Self::NotANode => "not_a_node",
            Self::UsersUnknown => "users_unknown",
            Self::UserLimit => "user_limit",
            Self::AddressLimit => "address_limit",
        }
    }
}

impl Encode for LoginRefusal {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(*self as u8);
    }
}

impl Decode for LoginRefusal {
    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        Ok(match reader.u8()? {
            1 => Self::TlsNeeded,
            2 => Self::UnknownToken,
            3 => Self::TokenExpired,
            4 => Self::UnknownUser,
            5 => Self::CertificateRevoked,
            6 => Self::CertificateExpired,
            7 => Self::NotANode,
            8 => Self::UsersUnknown,
            9 => Self::UserLimit,
            10 => Self::AddressLimit,
            11 => Self::CertificatesDisabled,
            12 => Self::CertificateTooOld,
            tag => return Err(WireError::UnknownTag { what: "refusal of a login", tag }),
        })
    }
}
