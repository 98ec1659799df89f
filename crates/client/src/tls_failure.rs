//! Why a client has no TLS session with a node.

use thiserror::Error;

/// Why TLS with a node fails. Not retryable: a certificate, a setting or a clock must change first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("{}", self.message())]
#[non_exhaustive]
pub enum TlsFailure {
    /// The port answers without TLS.
    NoTls,
    /// The other side has no TLS 1.3, or no algorithm in common with the client.
    Incompatible,
    /// The host is neither a valid DNS name nor an IP address.
    InvalidHost,
    /// The node's certificate, or one of its issuers, has expired.
    NodeExpired,
    /// The validity of the node's certificate has not begun.
    NodeNotYetValid,
    /// The node's certificate is from an authority that the client does not trust.
    NodeUntrusted,
    /// The node's certificate does not list the host by which the client has dialed it.
    NodeWrongName,
    /// The node's certificate is malformed, or is not one of a server.
    NodeUnusable,
    /// The client's certificate has expired, or is not valid yet. TLS has one alert for both.
    ClientExpired,
    /// The client's certificate is from an authority that the node does not trust.
    ClientUntrusted,
    /// The client's certificate is malformed, or is not one of a user.
    ClientUnusable,
}

impl TlsFailure {
    pub(crate) fn message(self) -> &'static str {
        match self {
            Self::NoTls => "the port does not speak TLS: check it, and the node's `[tls]` section",
            Self::Incompatible => "the other side has no TLS 1.3, or no algorithm in common",
            Self::InvalidHost => "TLS needs a host that is a valid DNS name or an IP address",
            Self::NodeExpired => "the node's certificate has expired: renew it",
            Self::NodeNotYetValid => "the node's certificate is not valid yet: check the clocks",
            Self::NodeUntrusted => {
                "the node's certificate is not from a trusted authority: check the client's CA file"
            }
            Self::NodeWrongName => {
                "the node's certificate is not valid for the host: connect by a host that it \
                 lists, or give that host as the server name"
            }
            Self::NodeUnusable => {
                "the node's certificate is malformed, unsupported, or lacks the purpose serverAuth"
            }
            Self::ClientExpired => {
                "the client's certificate has expired or is not valid yet: renew it, or check the \
                 clocks"
            }
            Self::ClientUntrusted => {
                "the client's certificate is not from an authority that the node trusts"
            }
            Self::ClientUnusable => {
                "the node can't use the client's certificate: it must be that of a user (X.509 \
                 version 3, clientAuth), and the port a `client_port`"
            }
        }
    }
}
