//! The checked credentials of a client.

use palisade_map::Host;
use palisade_tls::{ClientTls, server_name};
use palisade_wire::{AccessKey, Token};

use crate::{ClientBuilder, ClientError, own_node::OwnNode, tls_options::TlsOptions};

/// The cluster that a client expects, and how it logs in: by at most one of a key, a token and a
/// certificate.
#[derive(Debug, Default)]
pub(crate) struct Access {
    /// `None` accepts any cluster.
    pub(crate) cluster_id: Option<u64>,
    pub(crate) key: Option<AccessKey>,
    pub(crate) tls: Option<TlsAccess>,
    /// Each hello states it, so that leaders can move there.
    pub(crate) own_node: Option<OwnNode>,
}

/// The settings that exist only with TLS.
#[derive(Debug)]
pub(crate) struct TlsAccess {
    pub(crate) certificates: ClientTls,
    pub(crate) token: Option<Token>,
    /// Replaces the hosts of the seeds in the verification.
    pub(crate) seed_host: Option<Host>,
}

impl Access {
    /// Checks the credentials of a builder, and reads its files.
    pub(crate) fn load(builder: &ClientBuilder) -> Result<Self, ClientError> {
        let ClientBuilder { options, tls, token, own_node } = builder;
        let given = [
            options.key.map(|_| "a key"),
            token.as_ref().map(|_| "a token"),
            tls.as_ref().and_then(|tls| tls.certificate.as_ref()).map(|_| "a client certificate"),
        ];
        if let [one, other, ..] = Vec::from_iter(given.into_iter().flatten())[..] {
            return Err(invalid(format!("both {one} and {other} are given: log in with only one")));
        }
        if token.is_some() && tls.is_none() {
            return Err(invalid("a token is sent only over TLS: give the cluster's CA file too"));
        }
        let tls = tls.as_ref().map(|tls| TlsAccess::load(tls, token.clone())).transpose()?;
        Ok(Self {
            cluster_id: options.cluster_id,
            key: options.key,
            tls,
            own_node: own_node.clone(),
        })
    }
}

impl TlsAccess {
    fn load(options: &TlsOptions, token: Option<Token>) -> Result<Self, ClientError> {
        let seed_host = options.server_name.as_deref().map(parse_host).transpose()?;
        let own = options.certificate.as_ref().map(|(certificate, key)| (certificate, key));
        let certificates = ClientTls::load(&options.authorities, own)
            .map_err(|error| invalid(error.to_string()))?;
        Ok(Self { certificates, token, seed_host })
    }
}

fn parse_host(text: &str) -> Result<Host, ClientError> {
    server_name(text).ok().and(text.parse().ok()).ok_or_else(|| {
        invalid(format!("the server name {text:?} is no DNS name or IP address without a port"))
    })
}

fn invalid(cause: impl Into<String>) -> ClientError {
    ClientError::InvalidCredentials(cause.into())
}
