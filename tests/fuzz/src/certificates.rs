//! The certificate that the other side presents. Fuzzed records never reach it: it is encrypted.

use palisade_tls::CertificateFacts;

use crate::identity::IDENTITY;

/// Checks that `data` is refused as a certificate, also as its own issuer. Returns true if it is
/// well-formed DER.
pub fn check(data: &[u8]) -> bool {
    assert!(IDENTITY.verify_user(vec![data.to_vec().into()]).is_err());
    assert!(IDENTITY.verify_node(vec![data.to_vec().into(); 2]).is_err());
    CertificateFacts::of_der(data).is_ok()
}
