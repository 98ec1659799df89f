//! Verifies chains of certificates against the authorities of a node.
//!
//! rustls builds and checks the path. This module adds which authority a path ends at, and that
//! authority's own validity, which rustls ignores.

use std::{
    cmp::Reverse,
    sync::Arc,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use rustls::{
    RootCertStore,
    client::verify_server_cert_signed_by_trust_anchor,
    crypto::WebPkiSupportedAlgorithms,
    pki_types::{CertificateDer, UnixTime},
    server::{ParsedCertificate, WebPkiClientVerifier, danger::ClientCertVerifier},
};

use super::facts::{CertificateFacts, sha256};
use crate::{
    algorithms::provider,
    credentials::root_store,
    error::CertificateFault,
    pem::{LoadError, PemText},
};

/// Limit on the certificates after the first. The search for a path may try them in every order,
/// on a shard's thread and before any login.
const MAX_INTERMEDIATES: usize = 4;

/// A certificate, followed by its intermediates.
pub type Chain = Vec<CertificateDer<'static>>;

/// What a certificate must be issued for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// `serverAuth`, also for the node that connects.
    Node,
    /// `clientAuth`.
    User,
}

/// The authorities that a node trusts.
#[derive(Debug)]
pub(super) struct Trust {
    /// The latest expiry first, so that a renewed authority counts before its older certificate.
    anchors: Vec<Anchor>,
    pub(super) algorithms: WebPkiSupportedAlgorithms,
}

#[derive(Debug)]
struct Anchor {
    sha256: [u8; 32],
    facts: CertificateFacts,
    /// A store with only this authority.
    store: Arc<RootCertStore>,
    users: Arc<dyn ClientCertVerifier>,
}

/// The conditions under which a verified chain stays valid.
#[derive(Clone, Copy, Debug)]
pub(super) struct TrustPath {
    authority_sha256: [u8; 32],
    /// The earliest expiry of the certificate, its intermediates and its authority.
    pub(super) expires_at: SystemTime,
}

impl Trust {
    pub(super) fn parse(text: &PemText) -> Result<Self, LoadError> {
        let anchors = text.certificates()?.into_iter().map(|der| Anchor::parse(text, der));
        let mut anchors = anchors.collect::<Result<Vec<_>, _>>()?;
        anchors.sort_by_key(|anchor| Reverse(anchor.facts.not_after));
        Ok(Self { anchors, algorithms: provider().signature_verification_algorithms })
    }

    /// Returns true if the authority of a path is among these.
    pub(super) fn includes(&self, path: &TrustPath) -> bool {
        self.anchors.iter().any(|anchor| anchor.sha256 == path.authority_sha256)
    }

    /// Verifies the signatures, dates and purpose of a chain, but no name.
    pub(super) fn verify(
        &self,
        chain: &[CertificateDer<'_>],
        purpose: Purpose,
        now: UnixTime,
    ) -> Result<TrustPath, CertificateFault> {
        let (leaf, rest) = chain.split_first().ok_or(CertificateFault::Missing)?;
        if rest.len() > MAX_INTERMEDIATES {
            return Err(CertificateFault::Unusable);
        }
        let parsed = ParsedCertificate::try_from(leaf).map_err(|_| CertificateFault::Unusable)?;
        let mut fault = CertificateFault::ForeignAuthority;
        for anchor in &self.anchors {
            let (store, algorithms) = (&anchor.store, self.algorithms.all);
            let signed = match purpose {
                Purpose::Node => {
                    verify_server_cert_signed_by_trust_anchor(&parsed, store, rest, now, algorithms)
                }
                Purpose::User => anchor.users.verify_client_cert(leaf, rest, now).map(drop),
            };
            let signed = signed.map_err(|error| CertificateFault::of(&error));
            match signed.and_then(|()| anchor.path(chain, now)) {
                Ok(path) => return Ok(path),
                Err(CertificateFault::ForeignAuthority) => {}
                Err(other) => fault = other,
            }
        }
        Err(fault)
    }
}

impl Anchor {
    fn parse(source: &PemText, der: CertificateDer<'static>) -> Result<Self, LoadError> {
        let facts = CertificateFacts::of_der(&der)
            .map_err(|_| source.error("has a malformed certificate"))?;
        let (sha256, store) = (sha256(&der), root_store(source, [der])?);
        let users = WebPkiClientVerifier::builder_with_provider(store.clone(), provider()).build();
        Ok(Self { sha256, facts, store, users: users.expect("the store has an authority") })
    }

    /// Returns the path of a chain that this authority has signed, if the authority is valid.
    fn path(
        &self,
        chain: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<TrustPath, CertificateFault> {
        let now = UNIX_EPOCH + Duration::from_secs(now.as_secs());
        if now < self.facts.not_before {
            return Err(CertificateFault::NotYetValid);
        }
        if now > self.facts.not_after {
            return Err(CertificateFault::Expired);
        }
        let ends =
            chain.iter().flat_map(|der| CertificateFacts::of_der(der)).map(|it| it.not_after);
        // A chain may carry an expired intermediate that the path does not use.
        let expires_at = ends.filter(|end| *end >= now).fold(self.facts.not_after, Ord::min);
        Ok(TrustPath { authority_sha256: self.sha256, expires_at })
    }
}
