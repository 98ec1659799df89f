//! Why a connection to a shard does not open.

use std::{io, net::SocketAddr};

use palisade_map::{Endpoint, Host};
use palisade_tls::{CertificateFault, TlsError};
use palisade_wire::{Refusal, WireError};

use crate::{ClientError, TlsFailure};

/// The error numbers of a full table of files: `ENFILE` and `EMFILE`.
const NO_FILES: [i32; 2] = [23, 24];

/// Why a connection does not open, or ends before its first answer.
#[derive(Debug)]
pub(crate) enum ConnectError {
    /// Nothing listens, or the connection has ended.
    NoAnswer,
    /// The host name can't be resolved.
    NoName,
    Refused(Refusal),
    Tls(TlsFailure),
    Invalid(WireError),
    /// This process can't open a socket.
    NoSocket(io::Error),
    NoEntropy(getrandom::Error),
}

/// A [`ConnectError`] at an address.
#[derive(Debug)]
pub(crate) struct DialError {
    pub(crate) address: SocketAddr,
    /// The host for which the node was to be verified.
    pub(crate) host: Host,
    pub(crate) cause: ConnectError,
}

impl DialError {
    pub(crate) fn new(endpoint: &Endpoint, cause: ConnectError) -> Self {
        Self { address: endpoint.socket_address(), host: endpoint.host.clone(), cause }
    }

    /// Returns the failure that explains more, or this one if both explain as much.
    pub(crate) fn or(self, other: Self) -> Self {
        let rank = |cause: &ConnectError| {
            (!cause.is_of_address(), cause.is_of_tls(), cause.reason().is_some())
        };
        if rank(&other.cause) > rank(&self.cause) { other } else { self }
    }

    /// Returns the error for a caller, or `None` if nothing has answered.
    pub(crate) fn for_caller(self) -> Option<ClientError> {
        self.cause.at(self.address, &self.host)
    }
}

impl ConnectError {
    /// Returns true if the address does not lead to the shard, so that another way may.
    pub(crate) fn is_of_address(&self) -> bool {
        use Refusal::{OtherAddress, OtherCluster, PeerPort};
        use TlsFailure::{Incompatible, NoTls, NodeUntrusted, NodeWrongName};
        matches!(
            self,
            Self::NoAnswer
                | Self::NoName
                | Self::Invalid(_)
                | Self::Refused(OtherAddress | OtherCluster { .. } | PeerPort)
                | Self::Tls(Incompatible | NoTls | NodeUntrusted | NodeWrongName)
        )
    }

    pub(crate) fn is_of_tls(&self) -> bool {
        matches!(self, Self::Tls(_))
    }

    /// Returns the cause for a [`ClientError::Deadline`], or `None` if no cause is known.
    pub(crate) fn reason(&self) -> Option<&'static str> {
        Some(match self {
            Self::NoAnswer | Self::Invalid(WireError::Checksum) => return None,
            Self::NoName => "the node does not answer, and this client can't resolve its name",
            Self::Refused(Refusal::KeyNeeded) => "the node needs a key, and the client has none",
            Self::Refused(Refusal::UnknownKey | Refusal::WrongProof) => {
                "the node refuses the client's key"
            }
            Self::Refused(Refusal::NoProof) => "the client has a key, and the node has no secret",
            Self::Refused(Refusal::TooManyConnections { .. }) => {
                "the node has reached its limit of connections"
            }
            Self::Refused(Refusal::OtherCluster { .. }) => {
                "a node of another cluster has the node's address"
            }
            Self::Refused(Refusal::OtherAddress) => "another shard has the shard's address",
            Self::Refused(Refusal::Login(refusal)) => refusal.message(),
            Self::Refused(Refusal::Removed) => "the node was removed from the cluster",
            Self::Refused(Refusal::OtherVersion { .. })
            | Self::Invalid(WireError::Version { .. }) => {
                "the node speaks another protocol version"
            }
            Self::Refused(Refusal::PeerPort) | Self::Invalid(_) => {
                "the node's address is not a client port"
            }
            Self::Tls(failure) => failure.message(),
            Self::NoSocket(_) => "this process has reached its limit of open files",
            Self::NoEntropy(_) => "the operating system gives no randomness",
        })
    }

    /// Returns the error for a caller, or `None` if no cause is known.
    fn at(self, address: SocketAddr, host: &Host) -> Option<ClientError> {
        Some(match self {
            Self::NoAnswer | Self::NoName => return None,
            Self::Refused(refusal) => ClientError::refused(address, refusal),
            Self::Tls(failure) => ClientError::Tls {
                address,
                host: host.to_string(),
                failure,
                outcome_unknown: false,
            },
            Self::Invalid(WireError::OtherProtocol) => {
                let found = "it speaks another protocol, as a node's `metrics_address` does";
                ClientError::WrongPort { address, found }
            }
            Self::Invalid(WireError::Version { theirs, ours }) => {
                ClientError::refused(address, Refusal::OtherVersion { theirs, ours })
            }
            // The bytes were damaged on their way. Another connection may work.
            Self::Invalid(WireError::Checksum) => return None,
            Self::Invalid(error) => ClientError::Protocol(format!("{address}: {error}")),
            Self::NoSocket(error) => ClientError::NoResources(error.to_string()),
            Self::NoEntropy(error) => ClientError::NoEntropy(error.to_string()),
        })
    }
}

impl From<io::Error> for ConnectError {
    fn from(error: io::Error) -> Self {
        if let Some(error) = TlsError::of_io(&error) {
            return error.into();
        }
        let is_local = error.raw_os_error().is_some_and(|number| NO_FILES.contains(&number));
        if is_local { Self::NoSocket(error) } else { Self::NoAnswer }
    }
}

impl From<TlsError> for ConnectError {
    fn from(error: TlsError) -> Self {
        use CertificateFault as Fault;
        use TlsError::{OwnCertificate, TheirCertificate};
        Self::Tls(match error {
            TheirCertificate(Fault::Expired) => TlsFailure::NodeExpired,
            TheirCertificate(Fault::NotYetValid) => TlsFailure::NodeNotYetValid,
            TheirCertificate(Fault::ForeignAuthority) => TlsFailure::NodeUntrusted,
            TheirCertificate(Fault::WrongName) => TlsFailure::NodeWrongName,
            TheirCertificate(_) => TlsFailure::NodeUnusable,
            // Only the port for peers requires a certificate.
            OwnCertificate(Fault::Missing) => return Refusal::PeerPort.into(),
            OwnCertificate(Fault::OutsideValidity) => TlsFailure::ClientExpired,
            OwnCertificate(Fault::ForeignAuthority) => TlsFailure::ClientUntrusted,
            OwnCertificate(_) => TlsFailure::ClientUnusable,
            TlsError::NoTls => TlsFailure::NoTls,
            TlsError::Incompatible => TlsFailure::Incompatible,
            TlsError::InvalidHost => TlsFailure::InvalidHost,
            // A record was damaged on its way. Another connection may work.
            _ => return Self::NoAnswer,
        })
    }
}

impl From<Refusal> for ConnectError {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

impl From<WireError> for ConnectError {
    fn from(error: WireError) -> Self {
        Self::Invalid(error)
    }
}
