//! The algorithms of every session, and the kinds of keys that can be used.

use std::sync::Arc;

use rustls::{
    crypto::{CryptoProvider, ring::cipher_suite},
    pki_types::alg_id,
};

/// Returns the algorithms, fastest first. The default of the process belongs to the application.
pub(crate) fn provider() -> Arc<CryptoProvider> {
    let mut cipher_suites = vec![
        cipher_suite::TLS13_AES_128_GCM_SHA256,
        cipher_suite::TLS13_AES_256_GCM_SHA384,
        cipher_suite::TLS13_CHACHA20_POLY1305_SHA256,
    ];
    if !has_aes_instructions() {
        cipher_suites.rotate_right(1);
    }
    #[allow(deprecated, reason = "ring has no post-quantum key exchange, as the manual states")]
    let defaults = rustls::crypto::ring::default_provider();
    Arc::new(CryptoProvider { cipher_suites, ..defaults })
}

/// Returns [`provider`] with the suites of TLS 1.2, which all have ECDHE and an AEAD cipher.
#[cfg(feature = "node")]
pub(crate) fn provider_with_tls12() -> Arc<CryptoProvider> {
    let mut provider = (*provider()).clone();
    let all = rustls::crypto::ring::ALL_CIPHER_SUITES.iter();
    provider.cipher_suites.extend(all.filter(|suite| suite.tls13().is_none()));
    Arc::new(provider)
}

pub(crate) fn has_aes_instructions() -> bool {
    cfg_select! {
        target_arch = "x86_64" => { std::arch::is_x86_feature_detected!("aes") }
        target_arch = "aarch64" => { std::arch::is_aarch64_feature_detected!("aes") }
        _ => { false }
    }
}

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
