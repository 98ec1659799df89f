//! The kinds of keys that can be used.

use rustls::pki_types::alg_id;

use crate::protocol::provider;

/// Returns true if signatures of a key with this `AlgorithmIdentifier` can be verified.
pub(crate) fn is_supported_key(algorithm_id: &[u8]) -> bool {
    let all = provider().signature_verification_algorithms.all;
    all.iter().any(|algorithm| *algorithm.public_key_alg_id() == *algorithm_id)
}

/// Returns true if a private key in DER names the curve P-256 or P-384.
pub(crate) fn names_supported_curve(der: &[u8]) -> bool {
    /// The identifier of the curve follows that of `ecPublicKey`.
    const CURVE_OFFSET: usize = 9;
    [alg_id::ECDSA_P256, alg_id::ECDSA_P384].iter().any(|id| {
        let curve = &id[CURVE_OFFSET..];
        der.windows(curve.len()).any(|window| window == curve)
    })
}
