//! The version and options of every session.

use std::sync::Arc;

use rustls::{
    ClientConfig, ConnectionCommon, RootCertStore,
    client::Resumption,
    pki_types::ServerName,
    sign::{CertifiedKey, SingleCertAndKey},
    version::TLS13,
};

use crate::{algorithms::provider, error::TlsError};

/// Returns the configuration of the side that connects.
pub(crate) fn client_config(
    roots: Arc<RootCertStore>,
    own: Option<Arc<CertifiedKey>>,
) -> Arc<ClientConfig> {
    let builder = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])
        .expect("the provider has suites of TLS 1.3")
        .with_root_certificates(roots);
    let mut config = match own {
        Some(own) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(own))),
        None => builder.with_no_client_auth(),
    };
    config.resumption = Resumption::disabled();
    Arc::new(config)
}

/// Parses a DNS name, or an IP address with or without brackets.
///
/// # Errors
///
/// [`TlsError::InvalidHost`].
pub fn server_name(host: &str) -> Result<ServerName<'static>, TlsError> {
    let bare = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
    let bare = bare.or(host.strip_suffix('.')).unwrap_or(host);
    ServerName::try_from(bare.to_owned()).map_err(|_| TlsError::InvalidHost)
}

/// Returns the bytes that only the two ends of a session have (RFC 9266).
///
/// # Errors
///
/// [`TlsError`] if the handshake has not ended, or the session has failed.
pub fn channel_binding<Side>(session: &ConnectionCommon<Side>) -> Result<[u8; 32], TlsError> {
    Ok(session.export_keying_material([0; 32], b"EXPORTER-Channel-Binding", None)?)
}
