//! The configurations of rustls that follow from one state of a node's files.

use std::{net::IpAddr, slice, sync::Arc, time::SystemTime};

use humantime::format_rfc3339_seconds;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName, OtherError,
    PeerIncompatible, ServerConfig, SignatureScheme, SupportedProtocolVersion,
    client::{danger::HandshakeSignatureValid, verify_server_name},
    crypto::verify_tls13_signature,
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::{
        NoClientAuth, NoServerSessionStorage, ParsedCertificate,
        danger::{ClientCertVerified, ClientCertVerifier},
    },
    sign::{CertifiedKey, SingleCertAndKey},
    version::{TLS12, TLS13},
};

use super::{
    facts::CertificateFacts,
    trust::{Purpose, Trust},
};
use crate::{
    algorithms::{has_aes_instructions, provider, provider_with_tls12},
    credentials::{Credentials, root_store},
    error::CertificateFault,
    pem::{LoadError, PemText},
    protocol::{client_config, server_name},
};

/// The authorities and the verified certificate of a node, prepared for each use.
pub(super) struct Configs {
    pub(super) trust: Arc<Trust>,
    pub(super) facts: CertificateFacts,
    pub(super) expires_at: SystemTime,
    pub(super) client_port: Arc<ServerConfig>,
    pub(super) peer_port: Arc<ServerConfig>,
    pub(super) http_port: Arc<ServerConfig>,
    pub(super) sql_port: Arc<ServerConfig>,
    pub(super) to_peer_port: Arc<ClientConfig>,
    pub(super) to_client_port: Arc<ClientConfig>,
}

impl Configs {
    /// Parses the texts, and checks the certificate as a peer that dials `host` would.
    pub(super) fn parse(
        authorities: &PemText,
        credentials: &Credentials,
        host: &str,
    ) -> Result<Self, LoadError> {
        let (trust, own) = (Arc::new(Trust::parse(authorities)?), credentials.parse()?);
        let source = &credentials.chain;
        let facts = CertificateFacts::of_der(&own.cert[0]).map_err(|fault| source.error(fault))?;
        let explained = |fault| source.error(explain(fault, &facts, host));
        let path = trust.verify(&own.cert, Purpose::Node, UnixTime::now()).map_err(explained)?;
        check_host(&own.cert[0], host).map_err(explained)?;

        let port = |purpose| {
            server_config(&own, &[&TLS13], PortVerifier { trust: trust.clone(), purpose })
        };
        let sql_port = server_config(&own, &[&TLS13, &TLS12], NoClientAuth);
        let mut http_port = server_config(&own, &[&TLS13], NoClientAuth);
        http_port.alpn_protocols = vec![b"http/1.1".to_vec(), b"http/1.0".to_vec()];
        let roots = root_store(authorities, authorities.certificates()?)?;
        Ok(Self {
            facts,
            expires_at: path.expires_at,
            client_port: Arc::new(port(Purpose::User)),
            peer_port: Arc::new(port(Purpose::Node)),
            http_port: Arc::new(http_port),
            sql_port: Arc::new(sql_port),
            to_peer_port: client_config(roots.clone(), Some(own)),
            to_client_port: client_config(roots, None),
            trust,
        })
    }
}

/// Fails unless a certificate lists the host, or a wildcard that covers it.
pub(super) fn check_host(leaf: &CertificateDer<'_>, host: &str) -> Result<(), CertificateFault> {
    let name = server_name(host).map_err(|_| CertificateFault::WrongName)?;
    let checked = ParsedCertificate::try_from(leaf).and_then(|it| verify_server_name(&it, &name));
    checked.map_err(|error| CertificateFault::of(&error))
}

/// Returns the text of a fault with the facts that show it.
fn explain(fault: CertificateFault, facts: &CertificateFacts, host: &str) -> String {
    let [from, until] = [facts.not_before, facts.not_after].map(format_rfc3339_seconds);
    match fault {
        CertificateFault::Expired | CertificateFault::NotYetValid => {
            format!("{fault} (its own dates are {from} to {until})")
        }
        CertificateFault::WrongName => format!("{fault} ({})", explain_name(&facts.hosts, host)),
        CertificateFault::ForeignAuthority => format!("{fault} (its issuer is {:?})", facts.issuer),
        _ => fault.to_string(),
    }
}

fn explain_name(listed: &[String], host: &str) -> String {
    let lists = |name: &str| listed.iter().any(|it| it.eq_ignore_ascii_case(name));
    match (server_name(host), host.split_once('.')) {
        (Ok(ServerName::IpAddress(ip)), _) if lists(&IpAddr::from(ip).to_string()) => {
            format!("{host:?} is listed as a DNS name, and must be listed as an IP address")
        }
        (_, Some((_, domain))) if !domain.contains('.') && lists(&format!("*.{domain}")) => {
            format!("a wildcard needs two labels after it, so \"*.{domain}\" covers no host")
        }
        _ => format!("{host:?} is not in {listed:?}"),
    }
}

fn server_config(
    own: &Arc<CertifiedKey>,
    versions: &[&'static SupportedProtocolVersion],
    verifier: impl ClientCertVerifier + 'static,
) -> ServerConfig {
    let provider = if versions.contains(&&TLS12) { provider_with_tls12() } else { provider() };
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(versions)
        .expect("the provider has suites of these versions")
        .with_client_cert_verifier(Arc::new(verifier))
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(own.clone())));
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    // AES is the fastest choice only if both sides have instructions for it.
    config.ignore_client_order = !has_aes_instructions();
    config
}

/// Verifies the side that connects to a port. A user may omit its certificate, and a node may not.
#[derive(Debug)]
struct PortVerifier {
    trust: Arc<Trust>,
    purpose: Purpose,
}

impl ClientCertVerifier for PortVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.purpose == Purpose::Node
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        let chain = [slice::from_ref(leaf), intermediates].concat();
        // The error selects the alert from which the other side learns the fault.
        self.trust.verify(&chain, self.purpose, now).map_err(|fault| match fault {
            CertificateFault::Expired => CertificateError::Expired,
            CertificateFault::NotYetValid => CertificateError::NotValidYet,
            CertificateFault::ForeignAuthority => CertificateError::UnknownIssuer,
            CertificateFault::WrongPurpose => CertificateError::InvalidPurpose,
            other => CertificateError::Other(OtherError(Arc::new(other))),
        })?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _leaf: &CertificateDer<'_>,
        _signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Err(PeerIncompatible::Tls12NotOfferedOrEnabled.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, leaf, signature, &self.trust.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.trust.algorithms.supported_schemes()
    }
}
