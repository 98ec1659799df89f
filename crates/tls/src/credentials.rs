//! Turns PEM text into the authorities and the signing key of one side.

use std::sync::Arc;

use rustls::{RootCertStore, pki_types::CertificateDer, sign::CertifiedKey};

use crate::{
    algorithms::{names_supported_curve, provider},
    error::CertificateFault,
    pem::{LoadError, Pem, PemText},
};

/// The text of a certificate with its intermediates, and of its private key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Credentials {
    pub(crate) chain: PemText,
    key: PemText,
}

impl Credentials {
    pub(crate) fn read(chain: &Pem, key: &Pem) -> Result<Self, LoadError> {
        Ok(Self { chain: chain.read("certificate")?, key: key.read("key")? })
    }

    pub(crate) fn read_again(&self) -> Result<Self, LoadError> {
        Ok(Self { chain: self.chain.read_again()?, key: self.key.read_again()? })
    }

    /// Parses both, and checks that the key belongs to the first certificate.
    pub(crate) fn parse(&self) -> Result<Arc<CertifiedKey>, LoadError> {
        let Self { chain, key } = self;
        match CertifiedKey::from_der(chain.certificates()?, key.private_key()?, &provider()) {
            Ok(certified) => Ok(Arc::new(certified)),
            Err(rustls::Error::InconsistentKeys(_)) => {
                Err(key.error(format!("does not belong to the first certificate in {chain}")))
            }
            Err(rustls::Error::InvalidCertificate(_)) => {
                Err(chain.error(CertificateFault::Unusable))
            }
            Err(_) if names_supported_curve(key.private_key()?.secret_der()) => Err(key.error(
                "is an ECDSA key whose public part is missing, compressed or damaged: rewrite it \
                 with `openssl ec -conv_form uncompressed`",
            )),
            Err(_) => Err(key.error(
                "is damaged or unsupported: use ECDSA with P-256 or P-384, Ed25519, or RSA with \
                 2048 to 4096 bits",
            )),
        }
    }
}

/// Returns a store that trusts `authorities`, which come from `source`.
pub(crate) fn root_store(
    source: &PemText,
    authorities: impl IntoIterator<Item = CertificateDer<'static>>,
) -> Result<Arc<RootCertStore>, LoadError> {
    let mut roots = RootCertStore::empty();
    for authority in authorities {
        roots.add(authority).map_err(|_| source.error("has a malformed certificate"))?;
    }
    Ok(Arc::new(roots))
}
